/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/explain_lookup.h"

#include "base/clock.h"
#include "cli/listing.h"
#include "proto/pb.h"

#include <search.h>
#include <string.h>

enum { AGENTS_MAX = 200 };

/* --- the cache --- */

struct slot {
	const char *key;
	void *value;
};

static int by_key(const void *a, const void *b)
{
	return strcmp(((const struct slot *)a)->key, ((const struct slot *)b)->key);
}

void **lookup_slot(struct lookups *lookups, const char *key)
{
	struct slot wanted = { key }, **found = tfind(&wanted, &lookups->cache, by_key);

	if (found == NULL) {
		wanted.key = arena_strdup(lookups->cli->arena, key);
		found = tsearch(arena_memdup(lookups->cli->arena, &wanted, sizeof wanted), &lookups->cache, by_key);
	}
	if (found == NULL)
		out_of_memory(0);
	return &(*found)->value;
}

static void leave_to_arena(void *slot __attribute__((unused)))
{
}

void lookups_done(struct lookups *lookups)
{
	tdestroy(TAKE(lookups->cache), leave_to_arena);
}

struct answer {
	enum code rc;
	void *reply;
	const char *error;
};

enum code lookup_call(struct lookups *lookups, struct rpc rpc, struct err *err)
{
	struct arena *arena = lookups->cli->arena;
	OWN_BUF encoded = { 0 }, key = { 0 };
	struct answer *answer;
	void **slot;

	pb_encode(rpc.request, &encoded);
	buf_printf(&key, "%s ", rpc.method);
	buf_hex(&key, encoded.data, encoded.len);
	slot = lookup_slot(lookups, buf_text(&key));
	answer = *slot;
	if (answer == NULL) {
		struct err why = { 0 };

		*slot = answer = arena_zalloc(arena, sizeof *answer);
		answer->rc = cli_call(lookups->cli, rpc_with(rpc, rpc.request, &answer->reply), &why);
		answer->error = arena_strdup(arena, why.text);
	}
	if (answer->rc != CODE_OK)
		return err_set(err, answer->rc, "%s", answer->error);
	rpc_set_reply(rpc, answer->reply);
	return CODE_OK;
}

/* --- entries and agents --- */

/* The page stays in the cache, so its items outlive the reader. */
static enum code fetch_cached(struct list_reader *list, struct arena *arena __attribute__((unused)), struct err *err)
{
	return lookup_call(list->ctx, list->rpc, err);
}

enum code lookup_entries(struct lookups *lookups, const Pb__SPIFFEID *id, const Pb__ListEntriesResponse **out,
			 struct err *err)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesResponse *all;
	struct list_reader list = { lookups->cli, RPC(ListEntries, &request, &all), NULL, fetch_cached, lookups };
	Pb__SPIFFEID by = *id;
	OWN_BUF key = { 0 };
	void **slot;

	buf_printf(&key, "entries %s%s", id->trust_domain, id->path);
	slot = lookup_slot(lookups, buf_text(&key));
	if (*slot != NULL) {
		*out = *slot;
		return CODE_OK;
	}
	filter.by_spiffe_id = &by;
	request.filter = &filter;
	TRY(listing_collect(&list, err));
	lookups->n_entries += all->n_entries;
	*out = *slot = all;
	return CODE_OK;
}

enum code lookup_agent(struct lookups *lookups, const Pb__SPIFFEID *id, const Pb__Agent **out, struct err *err)
{
	Pb__GetAgentRequest request = PB__GET_AGENT_REQUEST__INIT;
	Pb__SPIFFEID asked = *id;
	enum code rc;

	*out = NULL;
	request.id = &asked;
	rc = lookup_call(lookups, RPC(GetAgent, &request, out), err);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

enum code lookup_matching_agents(struct lookups *lookups, const Pb__Entry *alias, Pb__ListAgentsResponse *out,
				 struct err *err)
{
	Pb__ListAgentsRequest__Filter filter = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	Pb__ListAgentsResponse found = PB__LIST_AGENTS_RESPONSE__INIT, *page;
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__SelectorMatch match = PB__SELECTOR_MATCH__INIT;
	struct list_reader list = { lookups->cli, RPC(ListAgents, &request, &page), NULL, fetch_cached, lookups };
	Pb__Agent **absent = NULL;

	match.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET;
	match.selectors = alias->selectors;
	match.n_selectors = alias->n_selectors;
	filter.by_selector_match = &match;
	request.filter = &filter;
	request.page_size = AGENTS_MAX;
	while (list.n_kept < AGENTS_MAX && listing_next(&list, err)) {
		Pb__Agent **agent = &page->agents[list.index];

		if (!(*agent)->banned && (*agent)->x509svid_expires_at > clock_wall_s())
			listing_keep(&list, *agent);
		else if (absent == NULL)
			absent = agent;
	}
	TRY(listing_end(&list));
	found.agents = (Pb__Agent **)list.kept;
	found.n_agents = list.n_kept;
	found.next_page_token = request.page_token;
	if (found.n_agents == 0 && absent != NULL) {
		found.agents = absent;
		found.n_agents = 1;
	}
	*out = found;
	return CODE_OK;
}
