/* SPDX-License-Identifier: Apache-2.0 */
/* agent purge: agents whose SVID ended a while ago. Only such as can attest again: they come back when they live. One
 * that cannot be removed is reported and does not stop the others. Banned agents stay, because a deletion lifts the
 * ban. */
#include "base/clock.h"
#include "base/gotext.h"
#include "cli/cli.h"
#include "cli/listing.h"
#include "cli/print.h"
#include "cmd/commands.h"
#include "cmd/input/convert.h"

#include "agent.pb-c.h"

#include <stdio.h>

struct purge_options {
	struct cli_flags cli;
	int64_t expired_for_ns;
	bool dry_run;
};

struct expired {
	const char *id;
	bool deleted;
	const char *error; /* NULL: none */
};

static enum code list(struct cli *cli, Pb__ListAgentsResponse **out, struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsRequest__Filter filter = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	Pb__AgentMask mask = PB__AGENT_MASK__INIT;
	enum code rc;

	filter.by_can_reattest = convert_bool(true, cli->arena);
	filter.by_banned = convert_bool(false, cli->arena);
	mask.x509svid_expires_at = mask.x509svid_serial_number = true;
	request.filter = &filter;
	request.output_mask = &mask;
	rc = listing_read(cli, RPC(ListAgents, &request, out), err);
	return rc == CODE_OK ? rc : err_wrap(err, rc, "failed to list agents");
}

/* More than `expired_for` ago. Seconds first: a time far away does not fit in nanoseconds. */
static bool is_expired(const Pb__Agent *agent, int64_t expired_for_ns)
{
	int64_t since_s, now_ns = clock_wall_ns();

	if (__builtin_sub_overflow(now_ns / GO_SECOND, agent->x509svid_expires_at, &since_s))
		return agent->x509svid_expires_at < 0;
	if (since_s > INT64_MAX / GO_SECOND - 1 || since_s < INT64_MIN / GO_SECOND + 1)
		return since_s > 0;
	return since_s * GO_SECOND + now_ns % GO_SECOND > expired_for_ns;
}

static struct expired purge_one(struct cli *cli, Pb__Agent *agent, bool dry_run)
{
	Pb__DeleteAgentRequest request = PB__DELETE_AGENT_REQUEST__INIT;
	struct expired out = { .id = arena_printf(cli->arena, "spiffe://%s%s", agent->id->trust_domain,
						  agent->id->path) };
	struct err err = { 0 };
	Pb__Empty *reply;

	if (dry_run)
		return out;
	request.id = agent->id;
	cli->if_serial = agent->x509svid_serial_number; /* the agent may be banned, or attest, after the listing */
	out.deleted = cli_call(cli, RPC(DeleteAgent, &request, &reply), &err) == CODE_OK;
	if (!out.deleted)
		out.error = arena_strdup(cli->arena, err.text);
	return out;
}

static void show_json(const struct expired *agents, size_t n)
{
	OWN_BUF list = { 0 };

	for (size_t i = 0; i < n; i++)
		json_write_object(&list, J_STR("agent_id", printable(agents[i].id)),
				  J_BOOL("deleted", agents[i].deleted),
				  J_IF(agents[i].error != NULL, J_STR("error", agents[i].error)));
	print_object(stdout, J_ARRAY("expired_agents", J_FROM(&list)));
}

static void show_some(const char *title, const struct expired *agents, size_t n, bool deleted)
{
	bool any = false;

	for (size_t i = 0; i < n; i++) {
		if (agents[i].deleted != deleted)
			continue;
		if (!any)
			printf("%s\n", title);
		any = true;
		printf("SPIFFE ID         : %s\n", agents[i].id);
		if (agents[i].error != NULL)
			printf("Error             : %s\n", printable(plain_error(agents[i].error)));
	}
}

static void show(const struct expired *agents, size_t n, bool dry_run)
{
	if (n == 0) {
		printf("No agents to purge.\n");
		return;
	}
	printf("Found %zu expired %s\n\n", n, cli_plural(n, "agent", "agents"));
	if (dry_run) {
		show_some("\nAgents that can be purged:", agents, n, false);
		return;
	}
	show_some("Agents purged:", agents, n, true);
	show_some("Agents not purged:", agents, n, false);
}

static enum code run_purge(struct cli *cli, const void *options, struct err *err)
{
	const struct purge_options *o = options;
	Pb__ListAgentsResponse *reply;
	struct expired *agents;
	size_t n = 0;

	TRY(list(cli, &reply, err));
	agents = arena_alloc(cli->arena, reply->n_agents * sizeof *agents);
	for (size_t i = 0; i < reply->n_agents; i++)
		if (reply->agents[i]->id != NULL && is_expired(reply->agents[i], o->expired_for_ns))
			agents[n++] = purge_one(cli, reply->agents[i], o->dry_run);
	if (cli_json(cli))
		show_json(agents, n);
	else
		show(agents, n, o->dry_run);
	return CODE_OK;
}

static const struct flag purge_flags[] = {
	CLI_CHANGE_FLAGS(struct purge_options),
	FLAG_DURATION(struct purge_options, expired_for_ns, "expiredFor", 720 * 3600 * GO_SECOND,
		      "Purge only agents whose SVID has been expired for longer than this"),
	FLAG_BOOL(struct purge_options, dry_run, "dryRun",
		  "List the agents that would be purged, without purging them"),
	FLAG_END,
};

const struct cli_command cmd_agent_purge = { { "agent purge", purge_flags }, sizeof(struct purge_options), run_purge };
