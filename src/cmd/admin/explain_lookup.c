/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/explain_lookup.h"

#include "base/clock.h"
#include "proto/pb.h"

#include <search.h>
#include <string.h>

enum { PAGE = 200 };

#define SPIRE "/spire.api.server."
static const struct rpc entries_rpc = { SPIRE "entry.v1.Entry/ListEntries", &pb__list_entries_response__descriptor },
			agents_rpc = { SPIRE "agent.v1.Agent/ListAgents", &pb__list_agents_response__descriptor },
			agent_rpc = { SPIRE "agent.v1.Agent/GetAgent", &pb__agent__descriptor };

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

enum code lookup_call(struct lookups *lookups, const struct rpc *rpc, const void *request, void *reply, struct err *err)
{
	struct arena *arena = lookups->cli->arena;
	OWN_BUF encoded = { 0 }, key = { 0 };
	struct answer *answer;
	void **slot;

	pb_encode(request, &encoded);
	buf_printf(&key, "%s ", rpc->method);
	buf_hex(&key, encoded.data, encoded.len);
	slot = lookup_slot(lookups, buf_text(&key));
	answer = *slot;
	if (answer == NULL) {
		struct err why = { 0 };

		*slot = answer = arena_zalloc(arena, sizeof *answer);
		answer->rc = cli_call(lookups->cli, rpc, request, &answer->reply, &why);
		answer->error = arena_strdup(arena, why.text);
	}
	if (answer->rc != CODE_OK)
		return err_set(err, answer->rc, "%s", answer->error);
	memcpy(reply, &answer->reply, sizeof answer->reply);
	return CODE_OK;
}

/* --- entries and agents --- */

enum code lookup_entries(struct lookups *lookups, const Pb__SPIFFEID *id, const Pb__ListEntriesResponse **out,
			 struct err *err)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	struct arena *arena = lookups->cli->arena;
	Pb__ListEntriesResponse *all, *page;
	Pb__SPIFFEID by = *id;
	OWN_BUF key = { 0 };
	void **slot;

	buf_printf(&key, "entries %s%s", id->trust_domain, id->path);
	slot = lookup_slot(lookups, buf_text(&key));
	if (*slot != NULL) {
		*out = *slot;
		return CODE_OK;
	}
	all = pb_new(&pb__list_entries_response__descriptor, arena);
	filter.by_spiffe_id = &by;
	request.filter = &filter;
	request.page_size = PAGE;
	do {
		TRY(lookup_call(lookups, &entries_rpc, &request, &page, err));
		for (size_t i = 0; i < page->n_entries; i++) {
			all->entries = arena_grow(arena, all->entries, all->n_entries, sizeof *all->entries);
			all->entries[all->n_entries++] = page->entries[i];
		}
		request.page_token = page->next_page_token;
	} while (request.page_token[0] != '\0');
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
	rc = lookup_call(lookups, &agent_rpc, &request, out, err);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

enum code lookup_matching_agents(struct lookups *lookups, const Pb__Entry *alias, Pb__ListAgentsResponse *out,
				 struct err *err)
{
	Pb__ListAgentsRequest__Filter filter = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	Pb__ListAgentsResponse found = PB__LIST_AGENTS_RESPONSE__INIT, *page;
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__SelectorMatch match = PB__SELECTOR_MATCH__INIT;
	Pb__Agent **absent = NULL;

	match.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET;
	match.selectors = alias->selectors;
	match.n_selectors = alias->n_selectors;
	filter.by_selector_match = &match;
	request.filter = &filter;
	request.page_size = PAGE;
	do {
		TRY(lookup_call(lookups, &agents_rpc, &request, &page, err));
		found.agents = arena_alloc(lookups->cli->arena, page->n_agents * sizeof *found.agents);
		for (size_t i = 0; i < page->n_agents; i++) {
			if (!page->agents[i]->banned && page->agents[i]->x509svid_expires_at > clock_wall_s())
				found.agents[found.n_agents++] = page->agents[i];
			else if (absent == NULL)
				absent = &page->agents[i];
		}
		request.page_token = found.next_page_token = page->next_page_token;
	} while (found.n_agents == 0 && request.page_token[0] != '\0');
	if (found.n_agents == 0 && absent != NULL) {
		found.agents = absent;
		found.n_agents = 1;
	}
	*out = found;
	return CODE_OK;
}
