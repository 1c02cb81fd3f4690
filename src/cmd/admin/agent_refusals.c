/* SPDX-License-Identifier: Apache-2.0 */
/* `agent refusals`: prints the list of Cluster.RefusedWorkloads. */
#include "base/duration_text.h"
#include "base/id.h"
#include "cli/terminal.h"
#include "cmd/agent_names.h"
#include "cmd/commands.h"
#include "cmd/explain/explanation.h"

#include <stdio.h>

struct options {
	struct cli_flags cli;
	const char *name;
	int64_t limit;
};

static void print_refusal(const Pb__RefusedWorkload *w, struct arena *arena)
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
	if (w->nearest_entry_id[0] != '\0')
		printf("Nearest entry : %s (%s)\n", printable(id_path_of(w->nearest_spiffe_id)),
		       printable(w->nearest_entry_id));
	printf("Likely cause  : %s\n", printable(w->finding));
	if (w->remedy[0] != '\0')
		printf("Remedy        : %s\n", printable(w->remedy));
}

static void warn_of_offline_agents(const Pb__RefusedWorkloads *refusals)
{
	for (size_t i = 0; i < refusals->n_offline; i++)
		terminal_say("Warning: agent %s is not connected, so it cannot report; check that it runs",
			     printable(refusals->offline[i]));
	if (refusals->has_more_offline)
		terminal_say("Warning: further agents may be offline; see `" NAME " agent list -output table`");
}

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	const char *agent_id = NULL;
	const Pb__RefusedWorkloads *refusals;
	OWN_BUF members = { 0 };

	if (o->limit < 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "-limit must be at least 1");
	if (o->name[0] != '\0')
		TRY(agent_id_of_name(cli, o->name, &agent_id, err));
	TRY(BUSY(CLI_WAITING, refusals_fetch(cli, agent_id, (size_t)o->limit, !cli_json(cli), &refusals, err)));
	for (size_t i = 0; i < refusals->n_silent; i++)
		terminal_say("Warning: %s did not report its agents, so their refusals may be missing",
			     printable(refusals->silent[i]));
	if (cli_json(cli)) {
		refusals_put_json(&members, refusals);
		print_object(stdout, J_FROM(&members));
		return CODE_OK;
	}
	printf("Found %zu refused %s\n", refusals->total, cli_plural(refusals->total, "workload", "workloads"));
	for (size_t i = 0; i < refusals->n_workloads; i++)
		print_refusal(refusals->workloads[i], cli->arena);
	fflush(stdout);
	warn_of_offline_agents(refusals);
	if (refusals->n_workloads < refusals->total)
		terminal_say("These are the newest %zu. To see others, pass -name or a higher -limit.",
			     refusals->n_workloads);
	if (refusals->total == 0)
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
