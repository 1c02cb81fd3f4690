/* SPDX-License-Identifier: Apache-2.0 */
/* `agent list -output table`. An agent's name is the alias of its join token, or comes from its attestor. */
#include "backup/summary.h"
#include "base/clock.h"
#include "base/gotime.h"
#include "cli/listing.h"
#include "cli/table.h"
#include "cmd/admin/record_tables.h"
#include "cmd/agent_contacts.h"

#include "entry.pb-c.h"

#include <stdlib.h>
#include <string.h>

#define HOST_PREFIX "/host/" /* of `agent token -name` */

enum { LOOKUP_COST = 200 }; /* a call for one agent takes about as long as listing so many entries */

struct row {
	const char *id, *name; /* "": it has no name */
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

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct row *)a)->name, ((const struct row *)b)->name) ?: by_id(a, b);
}

/* --- names --- */

static const char *name_from_selectors(const Pb__Agent *agent)
{
	static const char *const prefixes[] = { "agent_node_name:", "subject:cn:", "hostname:", "instance-name:" };

	for (size_t k = 0; k < sizeof prefixes / sizeof *prefixes; k++)
		for (size_t i = 0; i < agent->n_selectors; i++)
			if (strncmp(agent->selectors[i]->value, prefixes[k], strlen(prefixes[k])) == 0)
				return agent->selectors[i]->value + strlen(prefixes[k]);
	return "";
}

static bool has_token(const struct row *row)
{
	return row->agent->id != NULL && strcmp(row->agent->attestation_type, "join_token") == 0;
}

/* The only selector of an alias names its agent. The oldest alias counts. */
static void note_alias(const struct rows *rows, const Pb__Entry *entry, struct arena *arena)
{
	const char *path;
	struct row *row;

	if (entry->n_selectors != 1 || strcmp(entry->selectors[0]->type, "spiffe_id") != 0 || entry->spiffe_id == NULL)
		return;
	row = bsearch(&(struct row){ entry->selectors[0]->value }, rows->items, rows->n, sizeof *row, by_id);
	if (row == NULL || !has_token(row) || row->name[0] != '\0')
		return;
	path = entry->spiffe_id->path;
	if (strncmp(path, HOST_PREFIX, strlen(HOST_PREFIX)) == 0)
		path += strlen(HOST_PREFIX);
	row->name = arena_strdup(arena, path);
}

/* Searches the entries of `parent`, or with NULL all entries. Only one page is in memory at a time. */
static enum code search_aliases(struct cli *cli, const struct rows *rows, Pb__SPIFFEID *parent, struct err *err)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	Pb__ListEntriesResponse *page;
	struct list_reader list = { cli, RPC(ListEntries, &request, &page) };

	mask.spiffe_id = mask.selectors = true;
	filter.by_parent_id = parent;
	request.filter = &filter;
	request.output_mask = &mask;
	while (listing_next(&list, err))
		note_alias(rows, page->entries[list.index], cli->arena);
	return listing_end(&list);
}

/* Looks up each agent, or scans all entries, whichever is cheaper. */
static enum code find_aliases(struct cli *cli, const struct rows *rows, struct err *err)
{
	Pb__CountEntriesRequest request = PB__COUNT_ENTRIES_REQUEST__INIT;
	Pb__CountEntriesResponse *entries;
	size_t n = 0;

	for (size_t i = 0; i < rows->n; i++)
		n += has_token(&rows->items[i]);
	if (n == 0)
		return CODE_OK;
	TRY(cli_call(cli, RPC(CountEntries, &request, &entries), err));
	if (n * LOOKUP_COST > (size_t)entries->count)
		return search_aliases(cli, rows, NULL, err);
	for (size_t i = 0; i < rows->n; i++)
		if (has_token(&rows->items[i]))
			TRY(search_aliases(cli, rows, rows->items[i].agent->id, err));
	return CODE_OK;
}

/* --- the table --- */

/* Returns NULL after a warning, because the table is useful without contacts. */
static const Pb__AgentContacts *fetch_contacts(struct cli *cli)
{
	Pb__AgentContacts *contacts;
	struct err why = { 0 };
	enum code rc = agent_contacts_fetch(cli, &contacts, &why);

	if (rc != CODE_OK) {
		terminal_say("Warning: the agents' addresses and last contacts are unknown: %s",
			     rc == CODE_UNIMPLEMENTED ? "the server's version does not record them" : cli_reason(&why));
		return NULL;
	}
	for (size_t i = 0; i < contacts->n_silent; i++)
		terminal_say("Warning: %s did not report its agents, so their contacts may be missing or outdated",
			     printable(contacts->silent[i]));
	return contacts;
}

static void add_state(struct text_table *table, const Pb__Agent *agent, const Pb__AgentContact *contact)
{
	if (agent->banned || agent->x509svid_expires_at <= clock_wall_s()) {
		table_cell(table, agent->banned ? "banned" : "expired");
		table_style(table, STYLE_BAD);
	} else if (contact == NULL) {
		table_cell(table, "unknown");
	} else {
		table_cell(table, contact->connected ? "connected" : "disconnected");
		table_style(table, contact->connected ? STYLE_GOOD : STYLE_WARNING);
	}
}

static void add_row(struct text_table *table, const struct row *row, const Pb__AgentContacts *contacts,
		    struct arena *arena)
{
	const Pb__AgentContact *contact = agent_contacts_find(contacts, row->id);
	int64_t age_ms = contact != NULL ? contacts->now_ms - contact->last_call_ms : 0;
	char expiry[GO_TIME_MAX];

	table_cell(table, row->name);
	add_state(table, row->agent, contact);
	table_cell(table, contact != NULL ? contact->address : "");
	table_cell(table, contact != NULL ? contact->node : "");
	table_cell(table, contact != NULL ? backup_duration_text(age_ms > 0 ? age_ms / 1000 : 0, arena) : "");
	table_cell(table, row->agent->attestation_type);
	table_cell(table, go_time_rfc3339(row->agent->x509svid_expires_at, expiry));
	table_cell(table, row->id);
}

enum code print_agent_table(struct cli *cli, Pb__Agent *const *agents, size_t n, struct err *err)
{
	OWN_STRUCT(text_table)
	table = TABLE_NEW("NAME", "STATE", "ADDRESS", "NODE", ">LAST CONTACT", "ATTESTATION", "EXPIRES", "SPIFFE ID");
	struct rows rows = { arena_alloc(cli->arena, n * sizeof *rows.items), n };
	const Pb__AgentContacts *contacts;
	enum code rc;

	for (size_t i = 0; i < n; i++) {
		const Pb__SPIFFEID *id = agents[i]->id;

		rows.items[i] =
			(struct row){ id != NULL ? arena_printf(cli->arena, "spiffe://%s%s", id->trust_domain, id->path)
						 : "",
				      name_from_selectors(agents[i]), agents[i] };
	}
	qsort(rows.items, n, sizeof *rows.items, by_id);
	rc = find_aliases(cli, &rows, err);
	if (rc == CODE_PERMISSION_DENIED)
		terminal_say("Warning: the agents' names are unknown, because they are stored in entries: %s",
			     cli_reason(err));
	else if (rc != CODE_OK)
		return err_wrap(err, err->code, "cannot fetch the agents' aliases");
	qsort(rows.items, n, sizeof *rows.items, by_name);
	contacts = n > 0 ? fetch_contacts(cli) : NULL;
	for (size_t i = 0; i < n; i++)
		add_row(table, &rows.items[i], contacts, cli->arena);
	table_print(table, stdout);
	return CODE_OK;
}
