/* SPDX-License-Identifier: Apache-2.0 */
/* The names, states and contacts of agents, as a table and in JSON. */
#include "backup/summary.h"
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/gotime.h"
#include "cli/print.h"
#include "cli/print_json.h"
#include "cli/table.h"
#include "cmd/admin/record_tables.h"
#include "cmd/agent_contacts.h"
#include "cmd/agent_names.h"
#include "store/codec.h"

#include <stdlib.h>
#include <string.h>

struct row {
	const char *id, *name; /* "": it has no name */
	const Pb__Agent *agent;
};

static int by_name(const void *left, const void *right)
{
	const struct row *a = left, *b = right;

	return strcmp(a->name, b->name) ?: strcmp(a->id, b->id);
}

/* Returns NULL after a warning, because the table is useful without contacts. */
static const Pb__AgentContacts *fetch_contacts(struct cli *cli)
{
	Pb__AgentContacts *contacts;
	struct err why = { 0 };
	enum code rc = agent_contacts_fetch(cli, &contacts, &why);

	if (rc != CODE_OK) {
		terminal_say("Warning: the agents' addresses and last contacts are unknown: %s",
			     rc == CODE_UNIMPLEMENTED ? "SPIRE's server does not record them" : cli_reason(&why));
		return NULL;
	}
	for (size_t i = 0; i < contacts->n_silent; i++)
		terminal_say("Warning: %s did not report its agents, so their contacts may be missing or outdated",
			     printable(contacts->silent[i]));
	return contacts;
}

static bool is_locked_out(const Pb__Agent *agent)
{
	return agent->banned || agent->x509svid_expires_at <= clock_wall_s();
}

static const char *state_of(const Pb__Agent *agent, const Pb__AgentContact *contact)
{
	if (is_locked_out(agent))
		return agent->banned ? "banned" : "expired";
	return contact == NULL ? "unknown" : contact->connected ? "connected" : "disconnected";
}

static enum code fetch_names(struct cli *cli, Pb__Agent *const *agents, size_t n, const char ***names, struct err *err)
{
	enum code rc = agent_names_fetch(cli, agents, n, names, err);

	if (rc != CODE_OK && rc != CODE_PERMISSION_DENIED)
		return err_wrap(err, rc, "cannot fetch the agents' aliases");
	if (rc != CODE_OK)
		terminal_say("Warning: the agents' names are unknown, because they are stored in entries: %s",
			     cli_reason(err));
	return CODE_OK;
}

/* --- JSON --- */

void write_agent_facts(struct buf *out, const Pb__Agent *agent, const char *name, const Pb__AgentContacts *contacts)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *id = spiffe_id_text(agent->id, arena);
	const Pb__AgentContact *contact = agent_contacts_find(contacts, id);

	json_write(out, J_BEGIN_OBJECT(NAME), J_STR("spiffe_id", id), J_STR("name", name),
		   J_STR("state", state_of(agent, contact)), J_STR("address", contact != NULL ? contact->address : ""),
		   J_STR("node", contact != NULL ? contact->node : ""),
		   J_NUM("last_contact_at", contact != NULL ? contact->last_call_ms / 1000 : 0));
	if (contacts != NULL && contacts->return_until_s != 0)
		json_write(out, J_NUM("can_return_until", contacts->return_until_s));
	if (contact != NULL && contact->facts != NULL)
		json_write(out, J_STR("version", contact->facts->version),
			   J_STRINGS("workload_attestors", contact->facts->attestors, contact->facts->n_attestors),
			   J_NUM("refused_workloads", contact->facts->refused));
	json_write(out, J_END_OBJECT);
}

enum code print_agent_list_json(struct cli *cli, Pb__Agent *const *agents, size_t n, struct err *err)
{
	const Pb__AgentContacts *contacts;
	OWN_BUF list = { 0 }, facts = { 0 }, agent = { 0 };
	const char **names;

	TRY(fetch_names(cli, agents, n, &names, err));
	contacts = n > 0 ? fetch_contacts(cli) : NULL;
	for (size_t i = 0; i < n; i++) {
		facts.len = agent.len = 0;
		write_agent_facts(&facts, agents[i], names[i], contacts);
		print_json_with(&agent, &agents[i]->base, &facts);
		json_write(&list, J_FROM(&agent));
	}
	print_object(stdout, J_ARRAY("agents", J_FROM(&list)), J_STR("next_page_token", ""));
	return CODE_OK;
}

/* --- the table --- */

static void add_row(struct text_table *table, const struct row *row, const Pb__AgentContacts *contacts,
		    struct arena *arena)
{
	const Pb__AgentContact *contact = agent_contacts_find(contacts, row->id);
	int64_t age_ms = contact != NULL ? contacts->now_ms - contact->last_call_ms : 0;
	char expiry[GO_TIME_MAX];

	table_cell(table, row->name);
	table_cell(table, state_of(row->agent, contact));
	if (is_locked_out(row->agent))
		table_style(table, STYLE_BAD);
	else if (contact != NULL)
		table_style(table, contact->connected ? STYLE_GOOD : STYLE_WARNING);
	table_cell(table, contact != NULL ? contact->address : "");
	table_cell(table, contact != NULL ? contact->node : "");
	table_cell(table, contact != NULL ? duration_rounded(age_ms > 0 ? age_ms / 1000 : 0, arena) : "");
	table_cell(table, row->agent->attestation_type);
	table_cell(table, go_time_rfc3339(row->agent->x509svid_expires_at, expiry));
	table_cell(table, row->id);
}

enum code print_agent_table(struct cli *cli, Pb__Agent *const *agents, size_t n, struct err *err)
{
	OWN_STRUCT(text_table)
	table = TABLE_NEW("NAME", "STATE", "ADDRESS", "NODE", ">LAST CONTACT", "ATTESTATION", "EXPIRES", "SPIFFE ID");
	struct row *rows = arena_alloc(cli->arena, n * sizeof *rows);
	const Pb__AgentContacts *contacts;
	const char **names;

	TRY(fetch_names(cli, agents, n, &names, err));
	for (size_t i = 0; i < n; i++)
		rows[i] = (struct row){ spiffe_id_text(agents[i]->id, cli->arena), names[i], agents[i] };
	qsort(rows, n, sizeof *rows, by_name);
	contacts = n > 0 ? fetch_contacts(cli) : NULL;
	for (size_t i = 0; i < n; i++)
		add_row(table, &rows[i], contacts, cli->arena);
	table_print(table, stdout);
	return CODE_OK;
}
