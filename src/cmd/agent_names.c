/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/agent_names.h"

#include "api/handlers/convert.h"
#include "base/id.h"
#include "cli/listing.h"
#include "cmd/caller_roles.h"
#include "cmd/find.h"
#include "store/codec.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { LOOKUP_COST = 200 }; /* a call for one agent takes about as long as listing so many entries */
enum { LISTED_AGENTS = 8 }; /* so many fit into an error */

struct row {
	const char *id, **name;
	const Pb__Agent *agent;
};

struct rows {
	struct row *items;
	size_t n;
};

static int by_id(const void *a, const void *b)
{
	return strcmp(((const struct row *)a)->id, ((const struct row *)b)->id);
}

static bool has_token(const struct row *row)
{
	return row->agent->id != NULL && strcmp(row->agent->attestation_type, "join_token") == 0;
}

static void note_alias(const struct rows *rows, const Pb__Entry *entry, struct arena *arena)
{
	const char *name = agent_name_in_alias(entry);
	struct row *row;

	if (name == NULL)
		return;
	row = bsearch(&(struct row){ entry->selectors[0]->value }, rows->items, rows->n, sizeof *row, by_id);
	if (row != NULL && has_token(row) && (*row->name)[0] == '\0')
		*row->name = arena_strdup(arena, name);
}

/* Only one page is in memory at a time. */
static enum code read_aliases(struct cli *cli, const struct rows *rows, struct rpc rpc, struct err *err)
{
	Pb__ListEntriesResponse *page;
	struct list_reader list = { cli, rpc_with(rpc, rpc.request, &page) };

	while (listing_next(&list, err))
		note_alias(rows, page->entries[list.index], cli_replies(cli));
	return listing_end(&list);
}

/* Searches the entries of `parent`, or with NULL all entries. */
static enum code search_aliases(struct cli *cli, const struct rows *rows, Pb__SPIFFEID *parent, struct err *err)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;

	mask.spiffe_id = mask.parent_id = mask.selectors = true;
	filter.by_parent_id = parent;
	request.filter = &filter;
	request.output_mask = &mask;
	return read_aliases(cli, rows, RPC(ListEntries, &request, NULL), err);
}

/* Without FindEntries: looks up each agent, or scans all entries, whichever is cheaper. */
static enum code list_aliases(struct cli *cli, const struct rows *rows, struct err *err)
{
	Pb__CountEntriesRequest request = PB__COUNT_ENTRIES_REQUEST__INIT;
	Pb__CountEntriesResponse *entries;
	size_t n = 0;

	for (size_t i = 0; i < rows->n; i++)
		n += has_token(&rows->items[i]);
	TRY(cli_call(cli, RPC(CountEntries, &request, &entries), err));
	if (n * LOOKUP_COST > (size_t)entries->count)
		return search_aliases(cli, rows, NULL, err);
	for (size_t i = 0; i < rows->n; i++)
		if (has_token(&rows->items[i]))
			TRY(search_aliases(cli, rows, rows->items[i].agent->id, err));
	return CODE_OK;
}

static void add_alias_query(Pb__FindEntriesRequest *request, Pb__SPIFFEID *parent, Pb__Selector **selectors, size_t n,
			    struct arena *arena)
{
	Pb__ListEntriesRequest__Filter *filter = find_add_entry_query(request, arena)->filter;

	filter->by_parent_id = parent;
	filter->by_selectors = pb_new(&pb__selector_match__descriptor, arena);
	filter->by_selectors->match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET;
	filter->by_selectors->selectors = selectors;
	filter->by_selectors->n_selectors = n;
}

/* An alias has the agent's ID as its only selector. Its parent is the agent, or with `in_node_entries` the server. */
static enum code find_aliases(struct cli *cli, const struct rows *rows, bool in_node_entries, struct err *err)
{
	Pb__FindEntriesRequest request = PB__FIND_ENTRIES_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Selector **ids = arena_alloc(arena, rows->n * sizeof *ids);
	Pb__SPIFFEID server = PB__SPIFFEID__INIT;
	size_t n = 0;

	for (const struct row *row = rows->items; row < rows->items + rows->n; row++) {
		if (!has_token(row) || (*row->name)[0] != '\0')
			continue;
		ids[n] = pb_new(&pb__selector__descriptor, arena);
		ids[n]->type = "spiffe_id";
		ids[n]->value = row->id;
		if (!in_node_entries)
			add_alias_query(&request, row->agent->id, &ids[n], 1, arena);
		server.trust_domain = row->agent->id->trust_domain;
		n++;
	}
	server.path = "/spire/server";
	if (in_node_entries)
		add_alias_query(&request, &server, ids, n, arena);
	return n > 0 ? read_aliases(cli, rows, RPC(FindEntries, &request, NULL), err) : CODE_OK;
}

enum code agent_names_fetch(struct cli *cli, Pb__Agent *const *agents, size_t n, const char ***names, struct err *err)
{
	struct arena *arena = cli_replies(cli);
	struct rows rows = { arena_alloc(arena, n * sizeof *rows.items), n };
	enum code rc = CODE_OK;

	*names = arena_alloc(arena, n * sizeof **names);
	for (size_t i = 0; i < n; i++) {
		(*names)[i] = agent_name_in_selectors(agents[i]);
		rows.items[i] = (struct row){ spiffe_id_text(agents[i]->id, arena), &(*names)[i], agents[i] };
	}
	qsort(rows.items, n, sizeof *rows.items, by_id);
	for (size_t i = 0; i < n && rc == CODE_OK; i += AGENT_NAMES_MAX) {
		const struct rows some = { rows.items + i, MIN(n - i, AGENT_NAMES_MAX) };

		rc = find_aliases(cli, &some, false, err) ?: find_aliases(cli, &some, true, err);
	}
	return find_is_refused(rc) ? list_aliases(cli, &rows, err) : rc;
}

const char *agent_name(struct cli *cli, Pb__Agent *agent)
{
	struct err ignored = { 0 };
	const char **names;

	return agent_names_fetch(cli, &agent, 1, &names, &ignored) == CODE_OK ? names[0] : "";
}

/* --- from a name to the agents --- */

enum code entries_with_spiffe_id(struct cli *cli, const char *id, Pb__ListEntriesResponse **out, struct err *err)
{
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;

	request.filter = &(Pb__ListEntriesRequest__Filter)PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	request.filter->by_spiffe_id = id_to_proto(cli_replies(cli), id);
	return listing_read(cli, RPC(ListEntries, &request, out), err);
}

/* Whether the entry is the alias of the agent's join token, or a node entry that selects the agent. */
static bool is_alias_of(const Pb__Entry *entry, const Pb__Agent *agent, const char *id)
{
	size_t matches = 0;

	if (agent_name_in_alias(entry) != NULL)
		return strcmp(entry->selectors[0]->value, id) == 0;
	if (!entry_is_for_nodes(entry))
		return false;
	for (size_t i = 0; i < entry->n_selectors; i++)
		for (size_t k = 0; k < agent->n_selectors && matches == i; k++)
			matches += selector_compare(entry->selectors[i], agent->selectors[k]) == 0;
	return matches == entry->n_selectors;
}

static bool is_attestor_name(const char *name)
{
	return name[0] != '\0' && name[0] != '/';
}

static enum code keep_named(struct cli *cli, struct rpc rpc, const char *name, const Pb__ListEntriesResponse *aliases,
			    struct named_agents *out, struct err *err)
{
	Pb__ListAgentsResponse *page;
	struct list_reader list = { cli, rpc_with(rpc, rpc.request, &page) };

	while (listing_next(&list, err)) {
		const Pb__Agent *agent = page->agents[list.index];
		const char *agent_id = spiffe_id_text(agent->id, list.scratch);
		bool matches = is_attestor_name(name) && strcmp(agent_name_in_selectors(agent), name) == 0;

		for (size_t i = 0; i < aliases->n_entries && !matches; i++)
			matches = is_alias_of(aliases->entries[i], agent, agent_id);
		if (matches)
			listing_keep(&list, message_copy(agent, cli_replies(cli)));
	}
	TRY(listing_end(&list));
	*out = (struct named_agents){ (Pb__Agent **)list.kept, list.n_kept };
	return CODE_OK;
}

/* The agents that have the name from their attestor, or one of the aliases. GetAgent for each alias would put unused
 * tokens into the server's log. */
static enum code find_named(struct cli *cli, const char *name, const Pb__ListEntriesResponse *aliases,
			    struct named_agents *out, struct err *err)
{
	Pb__FindAgentsRequest request = PB__FIND_AGENTS_REQUEST__INIT;
	Pb__ListAgentsRequest all = PB__LIST_AGENTS_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();

	if (is_attestor_name(name))
		find_add_agent_query(&request, arena)->name = name;
	for (size_t i = 0; i < aliases->n_entries; i++)
		if (agent_name_in_alias(aliases->entries[i]) != NULL)
			find_add_agent_query(&request, arena)->id = aliases->entries[i]->selectors[0]->value;
		else if (entry_is_for_nodes(aliases->entries[i]))
			find_add_agents_of(&request, aliases->entries[i], arena);
	if (request.n_queries <= FIND_MAX) {
		enum code rc = keep_named(cli, RPC(FindAgents, &request, NULL), name, aliases, out, err);

		if (!find_is_refused(rc))
			return rc;
	}
	return keep_named(cli, RPC(ListAgents, &all, NULL), name, aliases, out, err);
}

static enum code sees_token_agent(struct cli *cli, bool *out, struct err *err)
{
	Pb__ListAgentsRequest__Filter filter = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsResponse *page;
	struct list_reader list = { cli, RPC(ListAgents, &request, &page) };

	filter.by_attestation_type = "join_token";
	request.filter = &filter;
	request.page_size = 1;
	*out = listing_next(&list, err);
	return listing_end(&list);
}

enum code agents_named(struct cli *cli, const char *name, struct named_agents *out, struct err *err)
{
	Pb__ListEntriesResponse *aliases = &(Pb__ListEntriesResponse)PB__LIST_ENTRIES_RESPONSE__INIT;
	struct arena *arena = cli_replies(cli);
	const char *td, *path = name[0] == '/' ? name : arena_printf(arena, AGENT_NAME_PREFIX "%s", name);
	const struct roles *roles;
	bool is_path, hidden;
	struct spiffe_id id;

	TRY(cli_trust_domain(cli, &td, err));
	TRY(caller_roles_fetch(cli, &roles, err));
	is_path = id_from_parts(td, path, arena, &id, NULL) == CODE_OK; /* a CN can have spaces */
	hidden = is_path && !roles_see(roles, PERMIT_ENTRIES_READ, id.text);
	if (is_path && !hidden)
		TRY(entries_with_spiffe_id(cli, id.text, &aliases, err));
	TRY(find_named(cli, name, aliases, out, err));
	for (size_t i = 0; i < aliases->n_entries; i++)
		out->incomplete |= agent_name_in_alias(aliases->entries[i]) != NULL &&
				   !roles_see(roles, PERMIT_AGENTS_READ, aliases->entries[i]->selectors[0]->value);
	return hidden ? sees_token_agent(cli, &out->incomplete, err) : CODE_OK; /* any of them may have the alias */
}

enum code agent_id_of_name(struct cli *cli, const char *name, const char **id, struct err *err)
{
	struct named_agents found;
	OWN_BUF list = { 0 };

	TRY(agents_named(cli, name, &found, err));
	if (found.incomplete)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "your role cannot read all aliases and agents with this name; pass the agent's own ID");
	if (found.n == 0)
		return err_set(err, CODE_NOT_FOUND, "no agent has this name; see `" NAME " agent list -output table`");
	if (found.n == 1) {
		*id = spiffe_id_text(found.items[0]->id, cli_replies(cli));
		return CODE_OK;
	}
	for (size_t i = 0; i < found.n && i < LISTED_AGENTS; i++)
		buf_printf(&list, "\n  %s", printable(spiffe_id_text(found.items[i]->id, cli_replies(cli))));
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "%zu agents have this name, so pass an ID; `" NAME
		       " agent list -output table` shows their states and addresses:%s",
		       found.n, buf_text(&list));
}

/* Fails if an attestor gives the name to an agent that the alias does not include. */
static enum code check_alias_is_unique(struct cli *cli, const char *name, const Pb__ListEntriesResponse *aliases,
				       struct err *err)
{
	static const Pb__ListEntriesResponse none = PB__LIST_ENTRIES_RESPONSE__INIT;
	struct named_agents found;

	TRY(find_named(cli, name, &none, &found, err));
	for (size_t i = 0; i < found.n; i++) {
		const char *id = spiffe_id_text(found.items[i]->id, cli_replies(cli));
		bool is_excused = found.items[i]->banned;

		for (size_t k = 0; aliases != NULL && k < aliases->n_entries; k++)
			is_excused |= is_alias_of(aliases->entries[k], found.items[i], id);
		if (!is_excused)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "the name is ambiguous, so pass " AGENT_NAME_PREFIX "%s or %s; `" NAME
				       " agent list -output table` shows the agents' addresses",
				       name, printable(id));
	}
	return CODE_OK;
}

enum code agent_parent_of_name(struct cli *cli, const char *name, const char **id, struct err *err)
{
	Pb__ListEntriesResponse *aliases = NULL;
	struct named_agents found = { 0 };
	const struct roles *roles;
	const char *td, *alias;

	TRY(cli_trust_domain(cli, &td, err));
	TRY(caller_roles_fetch(cli, &roles, err));
	alias = arena_printf(cli_replies(cli), "spiffe://%s" AGENT_NAME_PREFIX "%s", td, name);
	if (id_check_segment(name, NULL) == CODE_OK && roles_see(roles, PERMIT_ENTRIES_READ, alias))
		TRY(entries_with_spiffe_id(cli, alias, &aliases, err));
	if ((aliases == NULL || aliases->n_entries == 0) && caller_may(roles, PERMIT_AGENTS_READ))
		TRY(agents_named(cli, name, &found, err));
	else if (caller_may(roles, PERMIT_AGENTS_READ))
		TRY(check_alias_is_unique(cli, name, aliases, err));
	if (found.n > 0)
		return agent_id_of_name(cli, name, id, err);
	*id = alias;
	return id_check_segment(name, err);
}
