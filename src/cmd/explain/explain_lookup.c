/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/explain/explain_lookup.h"

#include "base/clock.h"
#include "base/id.h"
#include "base/string_list.h"
#include "cli/guess.h"
#include "cli/listing.h"
#include "cmd/agent_contacts.h"
#include "cmd/agent_names.h"
#include "cmd/find.h"
#include "cmd/input/entry_set.h"
#include "federation/health.h"
#include "proto/pb.h"
#include "store/codec.h"

#include "bundle.pb-c.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
	AGENTS_MAX = 200,
	FIRST_ENTRIES = 20,
	SOME_MIN = 500,         /* one page */
	GUESS_MS = 100,         /* a suggestion must not hold up a command at an overloaded server */
	GUESSES_MAX = 1000000,  /* comparisons for all suggestions together */
	CONTACT_CALLS_MAX = 20, /* for single agents, before all contacts are fetched */
};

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

enum code lookups_check_budget(const struct lookups *lookups, struct err *err)
{
	if (lookups->deadline_ms != 0 && clock_mono_ms() > lookups->deadline_ms)
		return err_set(err, CODE_ABORTED, LOOKUP_OVER_BUDGET);
	return CODE_OK;
}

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
		struct err why = lookups->failure;

		TRY(lookups_check_budget(lookups, err));
		if (lookups->deadline_ms != 0 && lookups->calls_left-- == 0) {
			lookups->deadline_ms = -1; /* some callers ignore an error, so the next check must fail too */
			return lookups_check_budget(lookups, err);
		}
		*slot = answer = arena_zalloc(arena, sizeof *answer);
		answer->rc = why.code ?: cli_call(lookups->cli, rpc_with(rpc, rpc.request, &answer->reply), &why);
		if (answer->rc == CODE_UNAVAILABLE || answer->rc == CODE_DEADLINE_EXCEEDED)
			lookups->failure = why;
		answer->error = arena_strdup(arena, why.text);
	}
	if (answer->rc != CODE_OK)
		return err_set(err, answer->rc, "%s", answer->error);
	rpc_set_reply(rpc, answer->reply);
	return CODE_OK;
}

enum code lookups_open(struct lookups *lookups, struct err *err)
{
	if (lookups->td != NULL)
		return CODE_OK;
	TRY(caller_roles_fetch(lookups->cli, &lookups->roles, err));
	return cli_trust_domain(lookups->cli, &lookups->td, err);
}

/* --- objects that the caller provides --- */

struct group {
	const void **items;
	size_t n;
};

static struct group *group_of(struct lookups *lookups, const char *index, const char *first, const char *second)
{
	OWN_BUF key = { 0 };
	void **slot;

	buf_printf(&key, "%s %s:%s", index, first, second);
	slot = lookup_slot(lookups, buf_text(&key));
	if (*slot == NULL)
		*slot = arena_zalloc(lookups->cli->arena, sizeof(struct group));
	return *slot;
}

static void group_add(const struct lookups *lookups, struct group *group, const void *item)
{
	ARENA_PUSH(lookups->cli->arena, group->items, group->n, item);
}

static void note_parent(struct lookups *lookups, const Pb__Entry *entry)
{
	struct strings *paths = &lookups->parents;

	if (!entry_is_for_nodes(entry) && !entry_is_token_alias(entry))
		return;
	ARENA_PUSH(lookups->cli->arena, paths->items, paths->n, entry->spiffe_id->path);
}

void lookups_plan(struct lookups *lookups, const Pb__Entry *before, const Pb__Entry *after)
{
	if (before != NULL)
		group_add(lookups, group_of(lookups, "replaced", before->id, ""), before);
	if (before != NULL)
		ARENA_PUSH(lookups->cli->arena, lookups->replaced.items, lookups->replaced.n, before->id);
	if (after == NULL)
		return;
	group_add(lookups, group_of(lookups, "added", after->spiffe_id->path, ""), after);
	note_parent(lookups, after);
}

void lookups_set_entries(struct lookups *lookups, Pb__Entry *const *entries, size_t n)
{
	lookups->has_all_entries = lookups->has_parents = true;
	for (size_t i = 0; i < n; i++)
		lookups_plan(lookups, NULL, entries[i]);
}

static void index_agents(struct lookups *lookups, Pb__Agent *const *agents, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		const Pb__Agent *agent = agents[i];
		struct group *same_id = group_of(lookups, "agent", agent->id->path, agent->id->trust_domain);

		if (same_id->n > 0)
			continue;
		group_add(lookups, same_id, agent);
		for (size_t k = 0; k < agent->n_selectors; k++)
			group_add(lookups,
				  group_of(lookups, "selector", agent->selectors[k]->type, agent->selectors[k]->value),
				  agent);
	}
}

void lookups_set_agents(struct lookups *lookups, Pb__Agent *const *agents, size_t n)
{
	lookups->has_all_agents = lookups->lacks_contacts = true;
	index_agents(lookups, agents, n);
}

/* --- entries and agents --- */

bool selectors_have(Pb__Selector *const *selectors, size_t n, const Pb__Selector *wanted)
{
	for (size_t i = 0; i < n; i++)
		if (strcmp(wanted->type, selectors[i]->type) == 0 && strcmp(wanted->value, selectors[i]->value) == 0)
			return true;
	return false;
}

static int by_selector(const void *a, const void *b)
{
	return selector_compare(*(Pb__Selector *const *)a, *(Pb__Selector *const *)b);
}

/* An entry can have many thousands of selectors, so one list is sorted. */
bool selectors_have_all(Pb__Selector *const *selectors, size_t n, Pb__Selector *const *wanted, size_t n_wanted)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Selector **sorted;
	size_t n_sorted = selectors_set(selectors, n, arena, &sorted);

	for (size_t i = 0; i < n_wanted; i++)
		if (bsearch(&wanted[i], sorted, n_sorted, sizeof(Pb__Selector *), by_selector) == NULL)
			return false;
	return true;
}

/* The page stays in the cache, so its items outlive the reader. */
static enum code fetch_cached(struct list_reader *list, struct arena *arena __attribute__((unused)), struct err *err)
{
	return lookup_call(list->ctx, list->rpc, err);
}

static enum code preload_agents(struct lookups *lookups, size_t max, struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__AgentContactsRequest filter = PB__AGENT_CONTACTS_REQUEST__INIT;
	Pb__ListAgentsResponse *page;
	struct list_reader list = { lookups->cli, RPC(ListAgents, &request, &page), NULL, fetch_cached, lookups };
	Pb__AgentContacts *contacts;

	while (list.n_kept < max && listing_next(&list, err))
		listing_keep(&list, page->agents[list.index]);
	TRY(listing_end(&list));
	if (list.n_kept >= max)
		return CODE_OK;
	lookups_set_agents(lookups, (Pb__Agent **)list.kept, list.n_kept);
	filter.skip = lookups->silent.items;
	filter.n_skip = lookups->silent.n;
	if (agent_contacts_query(lookups->cli, &filter, &contacts, &(struct err){ 0 }) == CODE_OK)
		lookups->contacts = contacts;
	return CODE_OK;
}

enum code lookups_preload(struct lookups *lookups, size_t max, size_t max_agents, Pb__ListEntriesResponse *out,
			  struct err *err)
{
	Pb__ListEntriesResponse found = PB__LIST_ENTRIES_RESPONSE__INIT, *page;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	struct list_reader list = { lookups->cli, RPC(ListEntries, &request, &page), NULL, fetch_cached, lookups };
	int64_t until_ms;

	if (caller_may(lookups->roles, PERMIT_AGENTS_READ))
		TRY(preload_agents(lookups, max_agents, err));
	until_ms = (clock_mono_ms() + lookups->deadline_ms) / 2; /* leaves time for the checks */
	while (found.next_page_token[0] == '\0' && listing_next(&list, err)) {
		if (list.n_kept < max && (list.n_kept < SOME_MIN || clock_mono_ms() < until_ms))
			listing_keep(&list, page->entries[list.index]);
		else
			found.next_page_token = "more";
	}
	TRY(listing_end(&list));
	found.entries = (Pb__Entry **)list.kept;
	found.n_entries = list.n_kept;
	if (found.next_page_token[0] == '\0')
		lookups_set_entries(lookups, found.entries, found.n_entries);
	*out = found;
	return CODE_OK;
}

/* --- many objects in one call --- */

/* Whether the indexes have the entries or the agent with a SPIFFE ID, or the agents with some selectors. */
static bool is_prefetched(struct lookups *lookups, const char *kind, const char *key)
{
	return group_of(lookups, "prefetched", kind, key)->n > 0;
}

static void set_prefetched(struct lookups *lookups, const char *kind, struct strings keys)
{
	for (size_t i = 0; i < keys.n; i++)
		group_add(lookups, group_of(lookups, "prefetched", kind, keys.items[i]), keys.items[i]);
}

static const char *selectors_key(const Pb__Entry *entry, struct arena *arena)
{
	OWN_BUF key = { 0 };

	for (size_t i = 0; i < entry->n_selectors; i++)
		buf_printf(&key, "%s:%zu:%s", entry->selectors[i]->type, strlen(entry->selectors[i]->value),
			   entry->selectors[i]->value);
	return arena_strdup(arena, buf_text(&key));
}

static bool prefetch(struct lookups *lookups, struct rpc rpc, size_t n_queries)
{
	struct list_reader list = { lookups->cli, rpc, NULL, fetch_cached, lookups };

	return n_queries >= LOOKUP_MANY && listing_collect(&list, &(struct err){ 0 }) == CODE_OK;
}

void lookups_prefetch_agents(struct lookups *lookups, Pb__Entry *const *entries, size_t n)
{
	Pb__FindAgentsRequest request = PB__FIND_AGENTS_REQUEST__INIT;
	struct arena *arena = lookups->cli->arena;
	struct strings ids = { 0 }, selectors = { 0 };
	Pb__ListAgentsResponse *found;

	if (lookups->has_all_agents || !caller_may(lookups->roles, PERMIT_AGENTS_READ))
		return;
	for (size_t i = 0; i < n && ids.n + selectors.n < FIND_MAX; i++) {
		if (entry_is_for_nodes(entries[i])) {
			find_add_agents_of(&request, entries[i], arena);
			ARENA_PUSH(arena, selectors.items, selectors.n, selectors_key(entries[i], arena));
		} else if (id_path_is_reserved(entries[i]->parent_id->path)) {
			ARENA_PUSH(arena, ids.items, ids.n, spiffe_id_text(entries[i]->parent_id, arena));
		}
	}
	ids.n = strings_sort_unique(ids.items, ids.n);
	for (size_t i = 0; i < ids.n; i++)
		find_add_agent_query(&request, arena)->id = ids.items[i];
	if (!prefetch(lookups, RPC(FindAgents, &request, &found), request.n_queries))
		return;
	index_agents(lookups, found->agents, found->n_agents);
	set_prefetched(lookups, "agent", ids);
	set_prefetched(lookups, "selectors", selectors);
}

void lookups_prefetch_parents(struct lookups *lookups, Pb__Entry *const *entries, size_t n)
{
	Pb__FindEntriesRequest request = PB__FIND_ENTRIES_REQUEST__INIT;
	struct arena *arena = lookups->cli->arena;
	Pb__ListEntriesResponse *found = &(Pb__ListEntriesResponse)PB__LIST_ENTRIES_RESPONSE__INIT, *reply;
	struct strings paths = { 0 };
	struct group all = { 0 };

	for (size_t i = 0; i < n; i++) {
		group_add(lookups, &all, entries[i]);
		if (entries[i]->parent_id->path[0] != '\0' && !id_path_is_reserved(entries[i]->parent_id->path))
			ARENA_PUSH(arena, paths.items, paths.n, entries[i]->parent_id->path);
	}
	paths.n = strings_sort_unique(paths.items, paths.n);
	paths.n = MIN(paths.n, FIND_MAX);
	for (size_t i = 0; i < paths.n; i++) {
		Pb__SPIFFEID *id = pb_new(&pb__spiffeid__descriptor, arena);

		id->trust_domain = lookups->td;
		id->path = paths.items[i];
		find_add_entry_query(&request, arena)->filter->by_spiffe_id = id;
	}
	if (prefetch(lookups, RPC(FindEntries, &request, &reply), request.n_queries)) {
		found = reply;
		set_prefetched(lookups, "entries", paths);
	}
	for (size_t i = 0; i < found->n_entries; i++) {
		struct group *same_id = group_of(lookups, "added", found->entries[i]->spiffe_id->path, "");

		group_add(lookups, same_id, found->entries[i]);
		if (same_id->n <= LOOKUP_MANY) /* an alias can have thousands of agents, and one of them is enough */
			group_add(lookups, &all, found->entries[i]);
	}
	lookups_prefetch_agents(lookups, (Pb__Entry *const *)all.items, all.n);
}

/* --- single objects --- */

static bool replaces_any(struct lookups *lookups, const Pb__ListEntriesResponse *page)
{
	bool replaces = false;

	for (size_t i = 0; i < page->n_entries; i++)
		replaces |= group_of(lookups, "replaced", page->entries[i]->id, "")->n > 0;
	return replaces;
}

enum code lookup_entries(struct lookups *lookups, const Pb__SPIFFEID *id, bool wants_all,
			 const Pb__ListEntriesResponse **out, struct err *err)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesResponse *all = NULL;
	struct group *found;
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
	if (!lookups->has_all_entries && !is_prefetched(lookups, "entries", id->path)) {
		request.page_size = FIRST_ENTRIES;
		TRY(lookup_call(lookups, RPC(ListEntries, &request, out), err));
		if ((*out)->n_entries == FIRST_ENTRIES && (*out)->next_page_token[0] != '\0' && !wants_all &&
		    !replaces_any(lookups, *out))
			return CODE_OK;
		request.page_size = (*out)->n_entries == FIRST_ENTRIES ? 0 : FIRST_ENTRIES; /* the call is cached */
		TRY(listing_collect(&list, err));
	}
	found = group_of(lookups, "added", id->path, "");
	for (size_t i = 0; all != NULL && i < all->n_entries; i++)
		if (group_of(lookups, "replaced", all->entries[i]->id, "")->n == 0)
			group_add(lookups, found, all->entries[i]);
	all = pb_new(&pb__list_entries_response__descriptor, lookups->cli->arena);
	all->entries = (Pb__Entry **)found->items;
	all->n_entries = found->n;
	lookups->n_entries += all->n_entries;
	*out = *slot = all;
	return CODE_OK;
}

enum token_state { TOKEN_NOT_SECRET, TOKEN_WITHOUT_AGENT, TOKEN_UNKNOWN };

/* GetAgent would put an unused token into the audit log. SPIRE does not report the record. */
static enum token_state token_state_of(struct lookups *lookups, const Pb__SPIFFEID *id)
{
	const char *text = spiffe_id_text(id, lookups->cli->arena);
	const Pb__AgentContacts *contacts;

	if (strncmp(id->path, JOIN_TOKEN_PATH, strlen(JOIN_TOKEN_PATH)) != 0)
		return TOKEN_NOT_SECRET;
	contacts = lookups->has_token_agents ? NULL : lookup_contacts(lookups, text);
	if (contacts == NULL)
		return TOKEN_UNKNOWN;
	if (contacts->lacks_record)
		return TOKEN_WITHOUT_AGENT;
	return contacts->has_record || agent_contacts_find(contacts, text) != NULL ? TOKEN_NOT_SECRET : TOKEN_UNKNOWN;
}

static enum code list_token_agents(struct lookups *lookups, struct err *err)
{
	Pb__ListAgentsRequest__Filter filter = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsResponse *page;
	struct list_reader list = { lookups->cli, RPC(ListAgents, &request, &page), NULL, fetch_cached, lookups };

	filter.by_attestation_type = "join_token";
	request.filter = &filter;
	while (listing_next(&list, err))
		index_agents(lookups, &page->agents[list.index], 1);
	TRY(listing_end(&list));
	lookups->has_token_agents = true;
	return CODE_OK;
}

enum code lookup_agent(struct lookups *lookups, const Pb__SPIFFEID *id, const Pb__Agent **out, struct err *err)
{
	Pb__GetAgentRequest request = PB__GET_AGENT_REQUEST__INIT;
	bool is_known =
		lookups->has_all_agents || is_prefetched(lookups, "agent", spiffe_id_text(id, lookups->cli->arena));
	enum token_state state = is_known ? TOKEN_UNKNOWN : token_state_of(lookups, id);
	Pb__SPIFFEID asked = *id;
	enum code rc;

	*out = NULL;
	if (state == TOKEN_WITHOUT_AGENT)
		return CODE_OK;
	if (state == TOKEN_UNKNOWN) {
		const struct group *found = group_of(lookups, "agent", id->path, id->trust_domain);

		if (!is_known && !lookups->has_token_agents)
			TRY(list_token_agents(lookups, err));
		*out = found->n > 0 ? found->items[0] : NULL;
		return CODE_OK;
	}
	request.id = &asked;
	rc = lookup_call(lookups, RPC(GetAgent, &request, out), err);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

/* Serves a request of lookup_matching_agents from the agents with its rarest selector. */
static enum code fetch_matching(struct list_reader *list, struct arena *arena __attribute__((unused)),
				struct err *err __attribute__((unused)))
{
	const Pb__SelectorMatch *match = ((const Pb__ListAgentsRequest *)list->rpc.request)->filter->by_selector_match;
	Pb__ListAgentsResponse *page = pb_new(&pb__list_agents_response__descriptor, list->cli->arena);
	struct group rarest = { 0 }, found = { 0 };

	for (size_t k = 0; k < match->n_selectors; k++) {
		const struct group *with =
			group_of(list->ctx, "selector", match->selectors[k]->type, match->selectors[k]->value);

		if (k == 0 || with->n < rarest.n)
			rarest = *with;
	}
	for (size_t i = 0; i < rarest.n; i++) {
		const Pb__Agent *agent = rarest.items[i];

		if (selectors_have_all(agent->selectors, agent->n_selectors, match->selectors, match->n_selectors))
			group_add(list->ctx, &found, agent);
	}
	page->agents = (Pb__Agent **)found.items;
	page->n_agents = found.n;
	rpc_set_reply(list->rpc, page);
	return CODE_OK;
}

enum code lookup_matching_agents(struct lookups *lookups, const Pb__Entry *alias, Pb__ListAgentsResponse *out,
				 struct err *err)
{
	Pb__ListAgentsRequest__Filter filter = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	Pb__ListAgentsResponse found = PB__LIST_AGENTS_RESPONSE__INIT, *page;
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__SelectorMatch match = PB__SELECTOR_MATCH__INIT;
	struct list_reader list = { lookups->cli, RPC(ListAgents, &request, &page), NULL, fetch_cached, lookups };
	bool is_known = lookups->has_all_agents ||
			is_prefetched(lookups, "selectors", selectors_key(alias, lookups->cli->arena));
	Pb__Agent **absent = NULL;

	if (is_known)
		list.fetch = fetch_matching;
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
	found.next_page_token = is_known && list.n_kept == AGENTS_MAX ? "more" : request.page_token;
	if (found.n_agents == 0 && absent != NULL) {
		found.agents = absent;
		found.n_agents = 1;
	}
	*out = found;
	return CODE_OK;
}

const Pb__ListEntriesResponse *lookup_some(struct lookups *lookups, Pb__ListEntriesRequest__Filter *filter)
{
	Pb__ListEntriesResponse *found = pb_new(&pb__list_entries_response__descriptor, lookups->cli->arena), *page;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	struct list_reader list = { lookups->cli, RPC(ListEntries, &request, &page), NULL, fetch_cached, lookups };
	int64_t until_ms = filter == NULL ? clock_mono_ms() + GUESS_MS : INT64_MAX;
	struct err ignored;

	request.filter = filter;
	while (caller_may(lookups->roles, PERMIT_ENTRIES_READ) && list.n_kept < LOOKUP_SOME_MAX &&
	       (list.n_kept < SOME_MIN || clock_mono_ms() < until_ms) && listing_next(&list, &ignored))
		listing_keep(&list, page->entries[list.index]);
	if (listing_end(&list) == CODE_OK) {
		found->entries = (Pb__Entry **)list.kept;
		found->n_entries = list.n_kept;
	}
	return found;
}

const Pb__AgentContacts *lookup_contacts(struct lookups *lookups, const char *agent_id)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;
	Pb__AgentContacts *found;
	struct group *known;
	struct err ignored;

	if (lookups->contacts != NULL || lookups->lacks_contacts)
		return lookups->contacts;
	known = group_of(lookups, "contacts", agent_id, "");
	if (known->n > 0)
		return known->items[0];
	/* The contacts of a large fleet would exceed a budget. */
	request.id = lookups->n_contact_calls++ < CONTACT_CALLS_MAX || lookups->deadline_ms != 0 ? agent_id : "";
	request.skip = lookups->silent.items;
	request.n_skip = lookups->silent.n;
	lookups->lacks_contacts = agent_contacts_query(lookups->cli, &request, &found, &ignored) != CODE_OK;
	if (lookups->lacks_contacts)
		return NULL;
	lookups->silent = (struct strings){ found->silent, found->n_silent };
	if (request.id[0] == '\0')
		lookups->contacts = found;
	group_add(lookups, known, found);
	return found;
}

enum code lookup_bundle(struct lookups *lookups, const char *td, bool is_one_of_many, const Pb__Bundle **out,
			struct err *err)
{
	Pb__ListFederatedBundlesRequest all = PB__LIST_FEDERATED_BUNDLES_REQUEST__INIT;
	Pb__GetFederatedBundleRequest one = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	Pb__ListFederatedBundlesResponse *page;
	struct list_reader list = { lookups->cli, RPC(ListFederatedBundles, &all, &page), NULL, fetch_cached, lookups };

	for (*out = NULL; is_one_of_many && *out == NULL && listing_next(&list, err);)
		if (strcmp(page->bundles[list.index]->trust_domain, td) == 0)
			*out = page->bundles[list.index];
	TRY(listing_end(&list));
	one.trust_domain = td;
	return *out != NULL ? CODE_OK : lookup_call(lookups, RPC(GetFederatedBundle, &one, out), err);
}

enum code lookup_federation(struct lookups *lookups, const char *td, bool is_one_of_many,
			    const Pb__ClusterFederation **out, struct err *err)
{
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	Pb__ClusterFederation *all, *found = NULL;

	request.all = true;
	if (is_one_of_many && lookup_call(lookups, RPC(Federation, &request, &all), &(struct err){ 0 }) == CODE_OK)
		found = federation_find(all, td);
	if (found != NULL) {
		found->silent = all->silent;
		found->n_silent = all->n_silent;
		*out = found;
		return CODE_OK;
	}
	request.all = false;
	request.trust_domain = td;
	return lookup_call(lookups, RPC(Federation, &request, out), err);
}

/* --- suggestions --- */

/* No filter selects the aliases of join tokens, so only the oldest entries are searched. */
static void fetch_parents(struct lookups *lookups)
{
	const Pb__ListEntriesResponse *oldest = lookup_some(lookups, NULL);

	for (size_t i = 0; i < oldest->n_entries; i++)
		note_parent(lookups, oldest->entries[i]);
	lookups->has_parents = true;
}

/* Compares the last segments, because all names of agents begin alike. */
const char *lookup_similar_parent(struct lookups *lookups, const char *path)
{
	size_t best_distance = SIZE_MAX;
	const char *best = NULL;

	if (!lookups->has_parents)
		fetch_parents(lookups);
	for (size_t i = 0; i < lookups->parents.n; i++) {
		const char *other = lookups->parents.items[i];
		struct guess guess = { basename(path) };

		if (++lookups->n_guesses > GUESSES_MAX)
			return NULL;
		guess_offer(&guess, basename(other));
		if (guess.best[0] == '\0' || guess.distance > best_distance || strcmp(other, path) == 0)
			continue;
		if (guess.distance < best_distance)
			best = other;
		else if (best != NULL && strcmp(best, other) != 0)
			best = NULL;
		best_distance = guess.distance;
	}
	return best;
}
