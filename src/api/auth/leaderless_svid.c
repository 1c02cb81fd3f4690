/* SPDX-License-Identifier: Apache-2.0 */
/* A connected agent renews at half of its SVID's lifetime. So no SVID fits the record of such an agent, and a stolen CA
 * key cannot take over its identity. */
#include "api/auth/leaderless_svid.h"

#include "ca/serial.h"
#include "server/server.h"

#include <openssl/err.h>
#include <sys/param.h>

OWNABLE(X509, X509_free)

enum { BACKDATED_S = 10 }; /* see x509_request */

uint16_t leaderless_tag(const struct agent_record *record)
{
	return (uint16_t)(1 + (record->seq * 251 + record->incarnation) % UINT16_MAX);
}

bool leaderless_svid_fits(const struct server *server, const struct agent_record *record, const struct auth_peer *peer)
{
	int64_t due_s = record->not_after - (record->not_after - record->not_before) / LEADERLESS_SHARE;
	int64_t last_s = MAX(record->not_after, record->new_not_after) + server->config->cluster.max_staleness_s;

	return peer->bound && !agent_is_banned(record) && !record->can_reattest &&
	       serial_has_tag(peer->serial, leaderless_tag(record)) && peer->not_before_s > record->not_before &&
	       peer->not_before_s + BACKDATED_S >= due_s && peer->not_after_s <= last_s + server->config->agent_ttl_s;
}

static bool has_recorded_key(const struct agent_record *record, X509 *leaf)
{
	uint8_t *der = NULL;
	int len = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(leaf), &der);
	struct span key = { der, (size_t)len };
	bool has = len > 0 && (serial_is_for(record->serial, record->not_before, key) ||
			       serial_is_for(record->new_serial, record->new_not_before, key));

	OPENSSL_free(der);
	return has;
}

static bool is_signed_by(X509 *leaf, const Pb__Journal__X509Authority *authority)
{
	const uint8_t *at = authority->certificate.data;
	OWN(X509) ca = d2i_X509(NULL, &at, (long)authority->certificate.len);
	bool is_signed = ca != NULL && X509_verify(leaf, X509_get0_pubkey(ca)) == 1;

	ERR_clear_error();
	return is_signed;
}

bool leaderless_svid_has_recorded_key(struct api_loop *api, const char *id, X509 *leaf, const struct auth_peer *peer)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;
	Pb__Member **members;
	Pb__Journal *journal;
	size_t n;

	if (auth_is_over(api->server, peer->not_after_s) || view_open(api->reader, &view, NULL) != CODE_OK ||
	    view_agent(view, id, arena, &record, NULL) != CODE_OK ||
	    !leaderless_svid_fits(api->server, &record, peer) || !has_recorded_key(&record, leaf) ||
	    view_members(view, arena, &members, &n, NULL) != CODE_OK)
		return false;
	for (size_t i = 0; i < n; i++) {
		if (view_journal(view, members[i]->node_id, arena, &journal, NULL) != CODE_OK)
			continue;
		for (size_t k = 0; k < journal->n_x509; k++)
			if (serial_is_by(peer->serial, journal->x509[k]->authority_id) &&
			    is_signed_by(leaf, journal->x509[k]))
				return true;
	}
	return false;
}
