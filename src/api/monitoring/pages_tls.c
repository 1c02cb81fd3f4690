/* SPDX-License-Identifier: Apache-2.0 */
/* The server's part of TLS on the metrics endpoint: its own SVID, and the verification of clients' SVIDs. */
#include "api/monitoring/pages_tls.h"

#include "api/auth/auth.h"
#include "net/metrics_tls.h"
#include "server/server_identity.h"

#include <stdlib.h>

struct pages_tls {
	struct api_loop api; /* as much of one as auth_verify_client needs */
	struct shown shown;
	struct metrics_tls *endpoint;
};

static struct identity *own_identity(void *ctx)
{
	return shown_identity(&((struct pages_tls *)ctx)->shown);
}

static enum code check_reader(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	struct pages_tls *tls = peer;
	const struct strings *ids = &tls->api.server->config->metrics_tls.authorized_ids;
	OWN_STRUCT(arena) arena = arena_new();
	struct auth_peer who;

	TRY(auth_verify_client(&tls->api, ids, leaf, chain, NULL, arena, &who, err));
	auth_peer_done(&who);
	if (!strings_have(ids, who.id))
		return err_set(err, CODE_PERMISSION_DENIED, "unexpected ID \"%s\"", who.id);
	return CODE_OK;
}

OWNABLE_STRUCT(pages_tls, pages_tls_free)

enum code pages_tls_new(struct server *server, struct reader *reader, struct http_options *options,
			struct pages_tls **out, struct err *err)
{
	OWN_STRUCT(pages_tls) tls = xcalloc(1, sizeof *tls);

	tls->api = (struct api_loop){ .server = server, .reader = reader, .trust = trust_cache_new() };
	tls->shown.slot = server->keyring;
	TRY(metrics_tls_new(server->config, &(struct metrics_tls_svids){ own_identity, check_reader, tls }, options,
			    &tls->endpoint, err));
	*out = TAKE(tls);
	return CODE_OK;
}

void pages_tls_free(struct pages_tls *tls)
{
	if (tls == NULL)
		return;
	metrics_tls_free(tls->endpoint);
	shown_done(&tls->shown);
	trust_cache_free(tls->api.trust);
	free(tls);
}
