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

static enum code keep_named(struct cli *cli, const Pb__ResolveNameRequest *in, const Pb__ListEntriesResponse *aliases,
			    bool hides_aliases, Pb__NamedAgents *out, struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsResponse *page;
	struct list_reader list = { cli, RPC(ListAgents, &request, &page) };

	while (listing_next(&list, err)) {
		const Pb__Agent *agent = page->agents[list.index];
		Pb__NamedAgent named = PB__NAMED_AGENT__INIT;

		named.id = spiffe_id_text(agent->id, list.scratch);
		named.banned = agent->banned;
		named.valid_until = agent->x509svid_expires_at;
		for (size_t i = 0; i < aliases->n_entries && !named.has_alias; i++)
			named.has_alias = entry_is_alias_of(aliases->entries[i], agent, named.id);
		out->is_incomplete |= hides_aliases && strcmp(agent->attestation_type, "join_token") == 0;
		if ((named.has_alias && !in->as_parent) ||
		    (agent_is_attestor_name(in->name) && strcmp(agent_name_in_selectors(agent), in->name) == 0))
			listing_keep(&list, message_copy(&named, cli_replies(cli)));
	}
	TRY(listing_end(&list));
	out->agents = (Pb__NamedAgent **)list.kept;
	out->n_agents = list.n_kept;
	return CODE_OK;
}

/* For a server without ResolveName. GetAgent for each alias would put unused tokens into the server's log. */
static enum code resolve_by_lists(struct cli *cli, const Pb__ResolveNameRequest *in, Pb__NamedAgents *out,
				  struct err *err)
{
	Pb__ListEntriesResponse *aliases = &(Pb__ListEntriesResponse)PB__LIST_ENTRIES_RESPONSE__INIT;
	const struct roles *roles;
	const char *id;
	bool is_hidden;

	TRY(cli_trust_domain(cli, &out->trust_domain, err));
	TRY(caller_roles_fetch(cli, &roles, err));
	id = agent_alias_id(out->trust_domain, in->name, cli_replies(cli));
	is_hidden = id != NULL && !roles_see(roles, PERMIT_ENTRIES_READ, id);
	if (id != NULL && !is_hidden)
		TRY(entries_with_spiffe_id(cli, id, &aliases, err));
	out->has_alias = aliases->n_entries > 0;
	for (size_t i = 0; i < aliases->n_entries; i++)
		out->is_incomplete |= agent_name_in_alias(aliases->entries[i]) != NULL &&
				      !roles_see(roles, PERMIT_AGENTS_READ, aliases->entries[i]->selectors[0]->value);
	if (in->as_parent && !caller_may(roles, PERMIT_AGENTS_READ))
		return CODE_OK;
	return keep_named(cli, in, aliases, is_hidden, out, err);
}

static enum code resolve(struct cli *cli, const char *name, bool as_parent, Pb__NamedAgents **out, struct err *err)
{
	Pb__ResolveNameRequest request = PB__RESOLVE_NAME_REQUEST__INIT;
	enum code rc;

	request.name = name;
	request.as_parent = as_parent;
	rc = cli_call(cli, RPC(ResolveName, &request, out), err);
	if (rc != CODE_UNIMPLEMENTED)
		return rc;
	*out = pb_new(&pb__named_agents__descriptor, cli_replies(cli));
	return resolve_by_lists(cli, &request, *out, err);
}

enum code agents_named(struct cli *cli, const char *name, Pb__NamedAgents **out, struct err *err)
{
	return resolve(cli, name, false, out, err);
}

static enum code only_agent(const Pb__NamedAgents *found, const char **id, struct err *err)
{
	OWN_BUF list = { 0 };

	if (found->is_incomplete)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "your role cannot read all aliases and agents with this name; pass the agent's own ID");
	if (found->n_agents == 0)
		return err_set(err, CODE_NOT_FOUND, "no agent has this name; see `" NAME " agent list -output table`");
	if (found->n_agents == 1) {
		*id = found->agents[0]->id;
		return CODE_OK;
	}
	for (size_t i = 0; i < found->n_agents && i < LISTED_AGENTS; i++)
		buf_printf(&list, "\n  %s", printable(found->agents[i]->id));
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "%s%zu agents have this name, so pass an ID; `" NAME
		       " agent list -output table` shows their states and addresses:%s",
		       found->has_more ? "over " : "", found->n_agents, buf_text(&list));
}

enum code agent_id_of_name(struct cli *cli, const char *name, const char **id, struct err *err)
{
	Pb__NamedAgents *found;

	TRY(agents_named(cli, name, &found, err));
	return only_agent(found, id, err);
}

enum code agent_parent_of_name(struct cli *cli, const char *name, const char **id, struct err *err)
{
	Pb__NamedAgents *found;

	TRY(resolve(cli, name, true, &found, err));
	if (!found->has_alias && found->n_agents > 0)
		return only_agent(found, id, err);
	for (size_t i = 0; i < found->n_agents; i++)
		if (!found->agents[i]->banned && !found->agents[i]->has_alias)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "the name is ambiguous, so pass " AGENT_NAME_PREFIX "%s or %s; `" NAME
				       " agent list -output table` shows the agents' addresses",
				       name, printable(found->agents[i]->id));
	*id = arena_printf(cli_replies(cli), "spiffe://%s" AGENT_NAME_PREFIX "%s", found->trust_domain, name);
	return id_check_segment(name, err);
}
