/* SPDX-License-Identifier: Apache-2.0 */
/* Proposes to prune entries, agents and the history, and watches the clock that these proposals depend on. The applier
 * decides what to prune by the time in the command. */
#include "server/prune.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/id.h"
#include "base/job.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/rand.h"
#include "base/task.h"
#include "proto/pb.h"
#include "store/entry_set.h"
#include "store/expect.h"
#include "store/view.h"

#include <sys/param.h>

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

/* --- the test agents of a drill that could not clean up --- */

struct test_agents {
	struct server *server;
	struct arena *arena;
	Pb__Command **deletions;
	size_t n;
};

static enum code add_test_agent(const struct agent_record *agent, void *ctx, struct err *err __attribute__((unused)))
{
	struct test_agents *found = ctx;
	Pb__Command *command;

	if (!agent_is_for_drill(id_path_of(agent->id)) || found->n == AGENTS_AT_ONCE)
		return CODE_OK;
	command = pb_new(&pb__command__descriptor, found->arena);
	command->format = 1;
	command->kind_case = PB__COMMAND__KIND_AGENT_DELETE;
	command->agent_delete = pb_new(&pb__agent_delete__descriptor, found->arena);
	command->agent_delete->id = arena_strdup(found->arena, agent->id);
	ARENA_PUSH(found->arena, command->expects, command->n_expects,
		   expect_agent(command->agent_delete->id, arena_strdup(found->arena, agent->serial), found->arena));
	ARENA_PUSH(found->arena, found->deletions, found->n, command);
	return CODE_OK;
}

/* Blocks. */
static enum code read_agents(struct server *server, struct agent_validity *validity, const struct agent_filter *filter,
			     agent_fn *each, void *ctx, struct err *err)
{
	struct reader *reader;
	struct view *view;
	enum code rc;

	TRY(replica_reader(server->replica, &reader, err));
	rc = view_open(reader, &view, err);
	if (rc == CODE_OK) {
		rc = view_agent_validity(view, server->config->agent_ttl_s, validity, err);
		if (rc == CODE_OK)
			rc = view_agents(view, filter, 0, 0, each, ctx, err);
		view_close(view);
	}
	reader_close(reader);
	return rc;
}

static enum code find_test_agents(void *ctx, struct err *err)
{
	struct test_agents *found = ctx;
	struct agent_validity validity;
	const struct agent_filter expired = { "join_token", .can_reattest = -1, .validity = &validity,
					      .expires_before = replica_now_ms(found->server->replica) / 1000 };

	return read_agents(found->server, &validity, &expired, add_test_agent, found, err);
}

static enum code prune_test_agents(struct server *server, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct test_agents found = { server, arena };

	if (!replica_leads(server->replica) || replica_may_prune(server->replica, &(struct err){ 0 }) != CODE_OK)
		return CODE_OK;
	TRY(offload_call(find_test_agents, &found, err));
	if (found.n == 0)
		return CODE_OK;
	return propose_all(server->replica, found.deletions, found.n, clock_mono_ms() + PROPOSE_MS, arena,
			   arena_alloc(arena, found.n * sizeof(Pb__Outcome *)), err);
}

/* --- entries, agents and the history --- */

static enum code prune_entries(void *arg, struct err *err)
{
	struct server *server = arg;
	Pb__EntryPrune what = PB__ENTRY_PRUNE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	what.before = replica_now_ms(server->replica) / 1000;
	command.kind_case = PB__COMMAND__KIND_ENTRY_PRUNE;
	command.entry_prune = &what;
	TRY(prune(server, &command, "registration_manager", "Pruned registration entries", err));
	return prune_test_agents(server, err);
}

struct agent_pruning {
	struct server *server;
	int64_t expired_before_s; /* as configured */
	struct agent_validity validity;
	Pb__AgentPrune *command;
};

static enum code spare_agent(const struct agent_record *agent, void *ctx, struct err *err __attribute__((unused)))
{
	struct agent_pruning *pruning = ctx;

	if (agent_valid_until(agent, &pruning->validity) >= pruning->expired_before_s)
		pruning->command->before = MIN(pruning->command->before, agent->not_after);
	return CODE_OK;
}

/* The applier compares only the recorded expiry. So this moves the command's time back until it covers no agent that
 * can have had a later SVID. Blocks. */
static enum code spare_agents(void *ctx, struct err *err)
{
	struct agent_pruning *pruning = ctx;
	const struct agent_filter covered = { .banned = 0,
					      .can_reattest = pruning->command->tofu ? -1 : 1,
					      .expires_before = pruning->expired_before_s };

	return read_agents(pruning->server, &pruning->validity, &covered, spare_agent, pruning, err);
}

static enum code prune_agents(void *arg, struct err *err)
{
	struct server *server = arg;
	int64_t at_once = server->config->prune_attested_nodes_batch_size;
	Pb__AgentPrune what = PB__AGENT_PRUNE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	what.before = replica_now_ms(server->replica) / 1000 - server->config->prune_attested_nodes_expired_for_s;
	what.tofu = server->config->prune_tofu_nodes;
	TRY(offload_call(spare_agents, &(struct agent_pruning){ server, what.before, .command = &what }, err));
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

	job_start(loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "watch the clock", watch_clock,
					    server->replica, WATCH_MS });
	job_start(loop,
		  &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "prune entries", prune_entries, server, entries_ms,
				      retry_ms, .waits_first = true, .message = "Failed pruning registration entries",
				      .is_error = true, .fields = { KV("subsystem_name", "registration_manager") } });
	if (server->config->prune_attested_nodes_expired_for_s > 0)
		job_start(loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "prune agents", prune_agents, server,
						    agents_ms, retry_ms, .waits_first = true,
						    .message = "Failed pruning expired agents", .is_error = true,
						    .fields = { KV("subsystem_name", "node_manager") } });
}
