/* SPDX-License-Identifier: Apache-2.0 */
/* `agent refusals`: prints the list of cmd/explain/refusals.h. */
#include "base/duration_text.h"
#include "cli/terminal.h"
#include "cmd/agent_contacts.h"
#include "cmd/agent_names.h"
#include "cmd/commands.h"
#include "cmd/explain/refusals.h"
#include "cmd/input/convert.h"

#include <stdio.h>
#include <stdlib.h>

enum { OFFLINE_NAMED = 5 };

struct options {
	struct cli_flags cli;
	const char *name;
	int64_t limit;
};

static void print_refusal(const struct refused_workload *w, struct arena *arena)
{
	const Pb__Refusal *report = w->report;

	printf("\nAgent         : %s\n", printable(w->agent_name[0] != '\0' ? w->agent_name : w->agent_id));
	printf("Refused       : %s ago (%u %s)\n", duration_rounded(report->age_s, arena), report->count,
	       cli_plural(report->count, "call", "calls"));
	for (size_t i = 0; i < report->n_selectors; i++)
		printf("Selector      : %s\n", printable(report->selectors[i]));
	if (report->selectors_omitted > 0)
		printf("Not reported  : %u %s\n", report->selectors_omitted,
		       cli_plural(report->selectors_omitted, "selector", "selectors"));
	if (w->nearest != NULL)
		printf("Nearest entry : %s (%s)\n", printable(w->nearest->spiffe_id->path), printable(w->nearest->id));
	printf("Likely cause  : %s\n", printable(w->finding));
	if (w->remedy != NULL)
		printf("Remedy        : %s\n", printable(w->remedy));
}

/* Offline agents come first, the most recently seen at the top. */
static int by_absence(const void *a, const void *b)
{
	const Pb__AgentContact *left = *(Pb__AgentContact *const *)a, *right = *(Pb__AgentContact *const *)b;

	return left->connected - right->connected
		       ?: (left->last_call_ms < right->last_call_ms) - (left->last_call_ms > right->last_call_ms);
}

static void warn_of_offline_agents(struct cli *cli, const char *agent_id)
{
	Pb__AgentContactsRequest filter = PB__AGENT_CONTACTS_REQUEST__INIT;
	Pb__GetAgentRequest request = PB__GET_AGENT_REQUEST__INIT;
	Pb__AgentContacts *all;
	struct err ignored;
	Pb__Agent *agent;

	filter.id = agent_id ?: "";
	if (agent_contacts_query(cli, &filter, &all, &ignored) != CODE_OK || all->n_contacts == 0)
		return;
	qsort(all->contacts, all->n_contacts, sizeof *all->contacts, by_absence);
	for (size_t i = 0; i < all->n_contacts && i <= OFFLINE_NAMED && !all->contacts[i]->connected; i++) {
		const char *id = all->contacts[i]->id, *name;

		if (i == OFFLINE_NAMED) {
			terminal_say("Warning: further agents may be offline; see `" NAME " agent list -output table`");
		} else if (convert_id(id, cli->arena, &request.id, &ignored) == CODE_OK &&
			   cli_call(cli, RPC(GetAgent, &request, &agent), &ignored) == CODE_OK && !agent->banned) {
			name = agent_name(cli, agent);
			terminal_say("Warning: agent %s is not connected, so it cannot report; check that it runs",
				     printable(name[0] != '\0' ? name : id));
		}
	}
}

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	const char *agent_id = NULL;
	struct refusals refusals;
	OWN_BUF members = { 0 };

	if (o->limit < 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "-limit must be at least 1");
	if (o->name[0] != '\0')
		TRY(agent_id_of_name(cli, o->name, &agent_id, err));
	TRY(BUSY(CLI_WAITING, refusals_fetch(cli, agent_id, (size_t)o->limit, &refusals, err)));
	for (size_t i = 0; i < refusals.contacts->n_silent; i++)
		terminal_say("Warning: %s did not report its agents, so their refusals may be missing",
			     printable(refusals.contacts->silent[i]));
	if (cli_json(cli)) {
		refusals_put_json(&members, &refusals, cli->arena);
		print_object(stdout, J_FROM(&members));
		return CODE_OK;
	}
	printf("Found %zu refused %s\n", refusals.total, cli_plural(refusals.total, "workload", "workloads"));
	for (size_t i = 0; i < refusals.n; i++)
		print_refusal(&refusals.items[i], cli->arena);
	fflush(stdout);
	if (refusals.contacts->n_silent == 0)
		warn_of_offline_agents(cli, agent_id);
	if (refusals.n < refusals.total)
		terminal_say("These are the newest %zu. To see others, pass -name or a higher -limit.", refusals.n);
	if (refusals.total == 0)
		terminal_say("A stopped agent and SPIRE's agent report none. To check an entry "
			     "and its agent, run `" NAME " explain /PATH`.");
	return CODE_OK;
}

static const struct flag flags[] = {
	CLI_FLAGS(struct options),
	FLAG_STRING(struct options, name, "name", "", "Name of the agent; all agents if omitted"),
	FLAG_INT(struct options, limit, "limit", 20, "Show at most this many workloads, the newest first"),
	FLAG_END,
};

const struct cli_command cmd_agent_refusals = {
	{ "agent refusals", flags, "[AGENT]", .argument = "name", .only_reads = true }, sizeof(struct options), run
};
