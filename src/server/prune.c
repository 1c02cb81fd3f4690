/* SPDX-License-Identifier: Apache-2.0 */
/* Proposes to prune entries, agents and the history, and watches the clock that these proposals depend on. The applier
 * decides what to prune by the time in the command. */
#include "server/prune.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/rand.h"
#include "base/task.h"
#include "store/view.h"

enum {
	ENTRIES_EVERY_MS = 5 * 60 * 1000,
	AGENTS_EVERY_MS = 60 * 60 * 1000,
	AGENTS_JITTER_MS = 15 * 60 * 1000,
	AGENTS_AT_ONCE = 1000,
	PROPOSE_MS = 30 * 1000,
	RETRY_MS = 10 * 1000,
	WATCH_MS = 1000,
};

/* With `done`, it proposes once and logs that message. Otherwise it repeats until nothing is left. */
static enum code prune(struct server *server, Pb__Command *command, const char *subsystem, const char *done,
		       struct err *err)
{
	command->format = 1;
	while (replica_leads(server->replica)) {
		OWN_STRUCT(arena) arena = arena_new();
		enum code rc = replica_may_prune(server->replica, err);
		Pb__Outcome *outcome;

		if (rc != CODE_OK) {
			LOG_(rc == CODE_UNAVAILABLE ? LOG_DEBUG : LOG_WARN, "Skipped pruning",
			     KV("subsystem_name", subsystem), KV("reason", err->text));
			break;
		}
		TRY(propose(server->replica, command, clock_mono_ms() + PROPOSE_MS, arena, &outcome, err));
		if (outcome->code != CODE_OK)
			return err_set(err, (enum code)outcome->code, "%s", outcome->message);
		if (outcome->count > 0 && done != NULL)
			log_info(done, KV("subsystem_name", subsystem), KV_NUM("count", outcome->count));
		if (outcome->count == 0 || done != NULL)
			break;
	}
	return CODE_OK;
}

static enum code prune_entries(void *arg, struct err *err)
{
	struct server *server = arg;
	Pb__EntryPrune what = PB__ENTRY_PRUNE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	what.before = replica_now_ms(server->replica) / 1000;
	command.kind_case = PB__COMMAND__KIND_ENTRY_PRUNE;
	command.entry_prune = &what;
	return prune(server, &command, "registration_manager", "Pruned registration entries", err);
}

static enum code check_not_restored(const struct agent_record *agent, void *ctx __attribute__((unused)),
				    struct err *err)
{
	return agent->brought_back ? err_set(err, CODE_UNAVAILABLE, "an agent has not connected since a restore")
				   : CODE_OK;
}

/* Checks the agents that cannot attest again. Blocks. */
static enum code check_none_restored(void *ctx, struct err *err)
{
	const struct agent_filter tofu = { .banned = 0, .can_reattest = 0 };
	struct server *server = ctx;
	struct reader *reader;
	struct view *view;
	enum code rc;

	TRY(replica_reader(server->replica, &reader, err));
	rc = view_open(reader, &view, err);
	if (rc == CODE_OK) {
		rc = view_agents(view, &tofu, 0, 0, check_not_restored, NULL, err);
		view_close(view);
	}
	reader_close(reader);
	return rc;
}

/* A restored record shows an old SVID until its agent connects. The agent's real SVID can be valid for agent_ttl after
 * the restore, and an agent that cannot attest again must find its record until then. The time of the restore is not
 * stored, so the wait begins at each start of the server. */
static bool may_prune_tofu(struct server *server, int64_t uptime_ms)
{
	struct err err = { 0 };

	return uptime_ms >= server->config->agent_ttl_s * 1000 ||
	       offload_call(check_none_restored, server, &err) == CODE_OK;
}

static enum code prune_agents(void *arg, struct err *err)
{
	struct server *server = arg;
	int64_t at_once = server->config->prune_attested_nodes_batch_size;
	Pb__AgentPrune what = PB__AGENT_PRUNE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	what.before = replica_now_ms(server->replica) / 1000 - server->config->prune_attested_nodes_expired_for_s;
	what.tofu = server->config->prune_tofu_nodes && may_prune_tofu(server, clock_mono_ms() - server->started_ms);
	what.limit = at_once > 0 && at_once < UINT32_MAX ? (uint32_t)at_once : AGENTS_AT_ONCE;
	command.kind_case = PB__COMMAND__KIND_AGENT_PRUNE;
	command.agent_prune = &what;
	return prune(server, &command, "node_manager", "Pruned expired agents", err);
}

enum code prune_history(struct server *server, int64_t before_ms, struct err *err)
{
	Pb__HistoryPrune what = PB__HISTORY_PRUNE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	what.before_ms = before_ms;
	command.kind_case = PB__COMMAND__KIND_HISTORY_PRUNE;
	command.history_prune = &what;
	return prune(server, &command, "history", NULL, err);
}

static enum code watch_clock(void *replica, struct err *err __attribute__((unused)))
{
	replica_watch_clock(replica);
	return CODE_OK;
}

void prune_run(struct server *server, struct loop *loop)
{
	int64_t entries_ms = fault_number("prune.entries_ms", ENTRIES_EVERY_MS), retry_ms = job_time_ms(RETRY_MS);
	int64_t agents_ms = AGENTS_EVERY_MS + (int64_t)((2 * rand_unit() - 1) * AGENTS_JITTER_MS);

	job_start(loop,
		  &(struct job_plan){ JOB_MAINTENANCE, "watch the clock", watch_clock, server->replica, WATCH_MS });
	job_start(loop,
		  &(struct job_plan){ JOB_MAINTENANCE, "prune entries", prune_entries, server, entries_ms, retry_ms,
				      .waits_first = true, .message = "Failed pruning registration entries",
				      .is_error = true, .fields = { KV("subsystem_name", "registration_manager") } });
	if (server->config->prune_attested_nodes_expired_for_s > 0)
		job_start(loop,
			  &(struct job_plan){ JOB_MAINTENANCE, "prune agents", prune_agents, server, agents_ms,
					      retry_ms, .waits_first = true, .message = "Failed pruning expired agents",
					      .is_error = true, .fields = { KV("subsystem_name", "node_manager") } });
}
