/* SPDX-License-Identifier: Apache-2.0 */
/* A connected agent renews at half of its SVID's lifetime, so no SVID fits the record of such an agent. The tag is not
 * a secret: auth_late.c decides whether the issuer can have made such a renewal. */
#include "api/auth/leaderless_svid.h"

#include "api/auth/auth_late.h"
#include "ca/serial.h"
#include "ca/x509.h"
#include "server/server.h"

#include <openssl/err.h>
#include <sys/param.h>

OWNABLE(X509, X509_free)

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
	       peer->not_before_s + X509_BACKDATE_S >= due_s &&
	       peer->not_after_s <= last_s + server->config->agent_ttl_s;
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
	    !leaderless_svid_fits(api->server, &record, peer) || !auth_has_recorded_key(&record, peer) ||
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
