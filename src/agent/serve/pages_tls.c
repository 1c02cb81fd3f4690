/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's part of TLS on the metrics endpoint: its own SVID, and the verification of clients' SVIDs. */
#include "agent/serve/pages_tls.h"

#include "base/id.h"
#include "ca/svid.h"
#include "net/metrics_tls.h"

#include <stdlib.h>

struct agent_pages_tls {
	const struct agent *agent;
	struct metrics_tls *endpoint;
};

static struct identity *own_identity(void *ctx)
{
	const struct agent *agent = ((struct agent_pages_tls *)ctx)->agent;
	struct identity *identity = NULL;

	for (size_t i = 0; agent->own.arena != NULL && i < agent->keys.n; i++)
		if (strcmp(agent->keys.entries[i].id, agent->own.key_id) == 0)
			identity_new(agent->keys.entries[i].key, agent->own.chain, agent->own.n_chain, &identity, NULL);
	return identity;
}

/* The client's ID may belong to a federated trust domain, if the agent has that bundle. */
static enum code check_client(void *ctx, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	const struct agent *agent = ((struct agent_pages_tls *)ctx)->agent;
	const struct strings *ids = &agent->config->metrics_tls.authorized_ids;
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < ids->n; i++) {
		const struct bundle *bundle;
		struct svid_trust trust;
		struct spiffe_id id;

		TRY(id_parse(ids->items[i], arena, &id, err));
		bundle = cache_bundle(agent->cache, id.td);
		trust = (struct svid_trust){ .id = id.text, .bundle = bundle != NULL ? bundle->message : NULL };
		if (svid_verify(&trust, leaf, chain, err) == CODE_OK)
			return CODE_OK;
	}
	return err_set(err, CODE_PERMISSION_DENIED, "the client has no valid SVID for any of authorized_spiffe_ids");
}

OWNABLE_STRUCT(agent_pages_tls, agent_pages_tls_free)

enum code agent_pages_tls_new(const struct agent *agent, struct http_options *options, struct agent_pages_tls **out,
			      struct err *err)
{
	OWN_STRUCT(agent_pages_tls) tls = xcalloc(1, sizeof *tls);

	tls->agent = agent;
	TRY(metrics_tls_new(agent->config, &(struct metrics_tls_svids){ own_identity, check_client, tls }, options,
			    &tls->endpoint, err));
	*out = TAKE(tls);
	return CODE_OK;
}

void agent_pages_tls_free(struct agent_pages_tls *tls)
{
	if (tls != NULL)
		metrics_tls_free(tls->endpoint);
	free(tls);
}
