/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the caller's verified chain with the chains in the CA journals. Keys are compared by their digests, because
 * a key ID is only what a certificate claims. A subject counts only where a trusted key has signed it. */
#include "api/auth/auth_upstream.h"

#include "api/auth/signers.h"
#include "authority/upstream.h"
#include "authority/upstream_chain.h"
#include "ca/chain.h"
#include "ca/crypto.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "server/server.h"

#include <string.h>

OWNABLE(X509, X509_free)

struct comparison {
	const struct auth_peer *peer;
	int64_t record_s; /* when the record's SVID was issued */
	bool same_upstream, excluded;
};

/* Whether the certificate has the key at this position of the caller's chain. The signing CA is at position 0. */
static bool has_key_at(const struct auth_peer *peer, size_t position, ProtobufCBinaryData cert)
{
	uint8_t key[AUTH_KEY_LEN];

	return position < peer->n_signers && signer_key(pb_span(cert), key) &&
	       memcmp(key, peer->signers[position], sizeof key) == 0;
}

/* upstream_chain begins with the node's CA itself, so its positions are those of the caller's chain. */
static bool has_same_upstream(const struct auth_peer *peer, const Pb__Journal__X509Authority *ca, X509 *cert)
{
	size_t n = ca->n_upstream_chain;
	uint8_t issuer[AUTH_KEY_LEN];

	if (n == 0 || upstream_is_nested(ca) ||
	    X509_NAME_digest(X509_get_issuer_name(cert), digest_md(DIGEST_SHA256), issuer, NULL) != 1 ||
	    memcmp(issuer, peer->signer_issuer, sizeof issuer) != 0)
		return false;
	if (n > 1 && has_key_at(peer, 1, ca->upstream_chain[1]))
		return true;
	if (n > 2)
		return has_key_at(peer, 2, ca->upstream_chain[2]);
	return peer->n_signers == n + 1; /* a root of the bundle, or an intermediate CA directly below one */
}

static void compare_ca(struct comparison *c, const Pb__Journal__X509Authority *ca)
{
	const struct auth_peer *peer = c->peer;
	OWN(X509) cert = NULL;

	if (cert_parse(pb_span(ca->certificate), &cert, NULL) != CODE_OK)
		return;
	/* An upstream CA may backdate its certificates, so one notBefore is compared only with another. */
	c->excluded |= ca->issued_at <= c->record_s && peer->signer_not_before_s < cert_time(X509_get0_notBefore(cert));
	for (size_t i = 1; i < peer->n_signers; i++)
		c->excluded |= has_key_at(peer, i, ca->certificate);
	c->same_upstream |= has_same_upstream(peer, ca, cert);
}

static enum code compare_journal(struct call *call, struct view *view, const char *node, struct comparison *c)
{
	Pb__Journal *journal;
	enum code rc = view_journal(view, node, call->arena, &journal, call->err);

	if (rc == CODE_NOT_FOUND)
		return CODE_OK;
	TRY(rc);
	for (size_t i = 0; i < journal->n_x509 && !c->excluded; i++)
		compare_ca(c, journal->x509[i]);
	return CODE_OK;
}

enum code auth_is_from_lost_ca(struct call *call, struct view *view, const struct agent_record *record, bool *out)
{
	const struct upstream *upstream = call->server->config->upstream;
	struct comparison c = { .peer = call->caller->peer, .record_s = record->not_before + X509_BACKDATE_S };
	Pb__Member **members;
	size_t n;

	*out = false;
	if (c.peer->n_signers < 2 || (upstream != NULL && upstream->is_server))
		return CODE_OK;
	TRY(compare_journal(call, view, call->server->node, &c));
	TRY(compare_journal(call, view, JOURNAL_OF_SPIRE, &c));
	TRY(view_members(view, call->arena, &members, &n, call->err));
	for (size_t i = 0; i < n; i++)
		if (members[i]->node_id[0] != '\0' && strcmp(members[i]->node_id, call->server->node) != 0)
			TRY(compare_journal(call, view, members[i]->node_id, &c));
	*out = c.same_upstream && !c.excluded;
	return CODE_OK;
}
