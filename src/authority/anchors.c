/* SPDX-License-Identifier: Apache-2.0 */
/* Finds an authority, or the root of a chain, in a trust bundle. The time plays no part in that. */
#include "authority/anchors.h"

#include "ca/chain.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>

OWNABLE(X509, X509_free)

static int by_id(const void *a, const void *b)
{
	return strcmp(((const struct anchor *)a)->id, ((const struct anchor *)b)->id);
}

static int by_id_and_taint(const void *a, const void *b)
{
	return by_id(a, b) ?: (int)((const struct anchor *)b)->trust - (int)((const struct anchor *)a)->trust;
}

struct anchors anchors_of(const Pb__Bundle *bundle, struct arena *arena)
{
	struct anchors out = { .n = { bundle->n_x509_authorities, bundle->n_jwt_authorities } };

	for (int kind = 0; kind < 2; kind++)
		out.items[kind] = arena_alloc(arena, (out.n[kind] + 1) * sizeof(struct anchor));
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		Pb__X509Certificate *cert = bundle->x509_authorities[i];
		struct x509_facts facts = { .not_after_s = INT64_MAX };

		x509_read(pb_span(cert->asn1), arena, &facts, NULL);
		out.items[AUTHORITY_X509][i] =
			(struct anchor){ arena_strdup(arena, facts.subject_key_id), cert, NULL, facts.not_after_s,
					 cert->tainted ? TRUST_TAINTED : TRUST_GOOD };
	}
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++) {
		Pb__JWTKey *key = bundle->jwt_authorities[i];

		out.items[AUTHORITY_JWT][i] = (struct anchor){ key->key_id, NULL, key, key->expires_at ?: INT64_MAX,
							       key->tainted ? TRUST_TAINTED : TRUST_GOOD };
	}
	for (int kind = 0; kind < 2; kind++)
		qsort(out.items[kind], out.n[kind], sizeof(struct anchor), by_id_and_taint);
	return out;
}

/* Of several with the same ID, a tainted one counts. */
const struct anchor *anchors_find(const struct anchors *anchors, enum authority_kind kind, const char *id)
{
	const struct anchor wanted = { id }, *found = NULL;

	if (id[0] != '\0' && anchors->n[kind] > 0)
		found = bsearch(&wanted, anchors->items[kind], anchors->n[kind], sizeof wanted, by_id);
	while (found != NULL && found > anchors->items[kind] && by_id(found - 1, found) == 0)
		found--;
	return found;
}

static const struct anchor *find_by_signature(const struct anchors *anchors, struct span der)
{
	OWN(X509) cert = NULL;

	if (cert_parse(der, &cert, NULL) != CODE_OK)
		return NULL;
	for (size_t i = 0; i < anchors->n[AUTHORITY_X509]; i++) {
		const struct anchor *anchor = &anchors->items[AUTHORITY_X509][i];
		OWN(X509) root = NULL;

		if (cert_parse(pb_span(anchor->cert->asn1), &root, NULL) == CODE_OK &&
		    X509_NAME_cmp(X509_get_issuer_name(cert), X509_get_subject_name(root)) == 0 &&
		    X509_verify(cert, X509_get0_pubkey(root)) == 1)
			return anchor;
		ERR_clear_error();
	}
	return NULL;
}

/* The lowest anchor counts. Only some foreign CAs have no key IDs. */
const struct anchor *anchors_of_chain(const struct anchors *anchors, const struct span *chain, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct anchor *found = NULL;
	struct x509_facts facts;

	for (size_t i = 0; i < n && found == NULL; i++)
		if (x509_read(chain[i], arena, &facts, NULL) == CODE_OK)
			found = anchors_find(anchors, AUTHORITY_X509, facts.subject_key_id)
					?: anchors_find(anchors, AUTHORITY_X509, facts.authority_key_id);
	for (size_t i = 0; i < n && found == NULL; i++)
		found = find_by_signature(anchors, chain[i]);
	return found;
}
