/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/upstream_chain.h"

#include "authority/upstream.h"
#include "ca/chain.h"
#include "ca/crypto.h"
#include "proto/pb.h"

#include <string.h>

enum { DAY_S = 24 * 3600, WARN_S = 30 * DAY_S, URGENT_S = 7 * DAY_S };

OWNABLE(X509, X509_free)

const char *upstream_root_id(const Pb__Journal__X509Authority *ca, struct arena *arena)
{
	const char *id = ca->upstream_authority_id;
	struct x509_facts facts;

	/* The chain may end with the root itself, which needs no authority key ID. */
	for (size_t i = 1; i < ca->n_upstream_chain; i++)
		if (x509_read(pb_span(ca->upstream_chain[i]), arena, &facts, NULL) == CODE_OK &&
		    facts.authority_key_id[0] != '\0')
			id = arena_strdup(arena, facts.authority_key_id);
	return id;
}

bool upstream_is_nested(const Pb__Journal__X509Authority *ca)
{
	static const char mark[] = "DOWNSTREAM-";
	OWN(X509) cert = NULL;
	char unit[sizeof mark];

	return cert_parse(pb_span(ca->certificate), &cert, NULL) == CODE_OK &&
	       cert_subject_text(cert, NID_organizationalUnitName, unit, sizeof unit) && strcmp(unit, mark) == 0;
}

const Pb__Journal__X509Authority *upstream_newest_ca(const struct config *config, const Pb__Journal *journal)
{
	if (journal->n_x509 == 0 || (config->upstream != NULL && config->upstream->is_server))
		return NULL;
	return journal->x509[journal->n_x509 - 1]->n_upstream_chain > 0 ? journal->x509[journal->n_x509 - 1] : NULL;
}

static bool has_less_left(const struct x509_facts *facts, int64_t now_s, int64_t left_s, int64_t part)
{
	return facts->not_after_s - now_s < left_s &&
	       facts->not_after_s - now_s < (facts->not_after_s - facts->not_before_s) / part;
}

/* A root that was issued again for the same key is in the bundle twice, and the later certificate counts. */
static bool find_root(const Pb__Bundle *bundle, const char *id, struct arena *arena, struct x509_facts *out)
{
	struct x509_facts facts;
	bool found = false;

	for (size_t i = 0; id[0] != '\0' && i < bundle->n_x509_authorities; i++)
		if (x509_read(pb_span(bundle->x509_authorities[i]->asn1), arena, &facts, NULL) == CODE_OK &&
		    strcmp(facts.subject_key_id, id) == 0 && (!found || facts.not_after_s > out->not_after_s)) {
			*out = facts;
			found = true;
		}
	return found;
}

bool upstream_expires_soon(const Pb__Journal__X509Authority *ca, const Pb__Bundle *bundle, int64_t now_s,
			   struct arena *arena, struct upstream_expiry *out)
{
	struct upstream_expiry first = { 0 };
	struct x509_facts facts;
	bool found = find_root(bundle, upstream_root_id(ca, arena), arena, &first.facts) &&
		     has_less_left(&first.facts, now_s, WARN_S, 2);

	first.is_root = found;
	for (size_t i = 1; i < ca->n_upstream_chain; i++)
		if (x509_read(pb_span(ca->upstream_chain[i]), arena, &facts, NULL) == CODE_OK &&
		    has_less_left(&facts, now_s, WARN_S, 2) &&
		    (!found || facts.not_after_s < first.facts.not_after_s)) {
			first = (struct upstream_expiry){ .facts = facts };
			found = true;
		}
	if (!found)
		return false;
	first.is_urgent = has_less_left(&first.facts, now_s, URGENT_S, 6);
	*out = first;
	return true;
}

const char *upstream_expiry_remedy(const struct upstream_expiry *expiry)
{
	return expiry->is_root ? "Rotate the upstream CA (docs/deploy/upstream-ca.md)."
			       : "Renew the intermediate CA, for example with `" NAME " upstreamauthority renew`. Then "
				 "run `" NAME
				 " localauthority x509 prepare` on each node (docs/deploy/upstream-ca.md).";
}
