/* SPDX-License-Identifier: Apache-2.0 */
/* Two timers that propose, and one that watches the clock they go by. What is pruned is decided by the command's own
 * time, in apply. */
#include "server/prune.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/rand.h"
#include "base/task.h"
#include "store/view.h"

#include <stdlib.h>

enum {
	ENTRIES_EVERY_MS = 5 * 60 * 1000,
	AGENTS_EVERY_MS = 60 * 60 * 1000,
	AGENTS_JITTER_MS = 15 * 60 * 1000,
	AGENTS_AT_ONCE = 1000,
	PROPOSE_MS = 30 * 1000,
	WATCH_MS = 1000,
};

static bool leads(const struct server *server)
{
	struct replica_view view;

	replica_view(server->replica, &view);
	return view.is_leader;
}

static void prune(struct server *server, Pb__Command *command, const char *subsystem, const char *failed,
		  const char *done)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Outcome *outcome;
	struct err err = { 0 };
	enum code rc;

	if (!leads(server))
		return; /* one of a cluster is enough */
	rc = replica_may_prune(server->replica, &err);
	if (rc != CODE_OK) {
		LOG_(rc == CODE_UNAVAILABLE ? LOG_DEBUG : LOG_WARN, "Skipped pruning",
		     KV("subsystem_name", subsystem), KV("reason", err.text));
		return;
	}
	command->format = 1;
	rc = propose(server->replica, command, clock_mono_ms() + PROPOSE_MS, arena, &outcome, &err);
	if (rc == CODE_OK && outcome->code != CODE_OK)
		rc = err_set(&err, (enum code)outcome->code, "%s", outcome->message);
	if (rc != CODE_OK)
		log_error(failed, KV("subsystem_name", subsystem), KV("error", err.text));
	else if (outcome->count > 0)
		log_info(done, KV("subsystem_name", subsystem), KV_NUM("count", outcome->count));
}

static void entries(void *arg)
{
	struct server *server = arg;

	while (task_sleep(ENTRIES_EVERY_MS) == CODE_OK) {
		Pb__EntryPrune what = PB__ENTRY_PRUNE__INIT;
		Pb__Command command = PB__COMMAND__INIT;

		what.before = replica_now_ms(server->replica) / 1000;
		command.kind_case = PB__COMMAND__KIND_ENTRY_PRUNE;
		command.entry_prune = &what;
		prune(server, &command, "registration_manager", "Failed pruning registration entries",
		      "Pruned registration entries");
	}
}

struct agent_pruner {
	struct server *server;
	int64_t tofu_from_ms; /* clock_mono_ms before which agents that cannot re-attest are kept */
};

/* A restored record shows an old SVID until its agent connects. The agent's real SVID can be valid for agent_ttl after
 * the restore, and an agent that cannot attest again must find its record until then. The time of the restore is not
 * stored, so each start of a restored server counts. Blocks. */
static int64_t tofu_from_ms(struct server *server)
{
	uint64_t epoch = 0, first_epoch = server->config->cluster.enabled ? 1 : 0;
	OWN_STRUCT(arena) arena = arena_new();
	struct reader *reader;
	struct view *view;
	const char *id;

	if (replica_reader(server->replica, &reader, NULL) != CODE_OK)
		return 0;
	if (view_open(reader, &view, NULL) == CODE_OK) {
		view_cluster(view, arena, &id, &epoch, NULL);
		view_close(view);
	}
	reader_close(reader);
	return epoch > first_epoch ? clock_mono_ms() + server->config->agent_ttl_s * 1000 : 0;
}

static void agents(void *arg)
{
	const struct agent_pruner pruner = *(struct agent_pruner *)arg;
	struct server *server = pruner.server;
	int64_t at_once = server->config->prune_attested_nodes_batch_size;
	int64_t every_ms = AGENTS_EVERY_MS + (int64_t)((2 * rand_unit() - 1) * AGENTS_JITTER_MS);

	free(arg);
	while (task_sleep(every_ms) == CODE_OK) {
		Pb__AgentPrune what = PB__AGENT_PRUNE__INIT;
		Pb__Command command = PB__COMMAND__INIT;

		what.before =
			replica_now_ms(server->replica) / 1000 - server->config->prune_attested_nodes_expired_for_s;
		what.tofu = server->config->prune_tofu_nodes && clock_mono_ms() >= pruner.tofu_from_ms;
		what.limit = at_once > 0 && at_once < UINT32_MAX ? (uint32_t)at_once : AGENTS_AT_ONCE;
		command.kind_case = PB__COMMAND__KIND_AGENT_PRUNE;
		command.agent_prune = &what;
		prune(server, &command, "node_manager", "Failed pruning expired agents", "Pruned expired agents");
	}
}

static void watch_clock(void *arg)
{
	struct server *server = arg;

	do
		replica_watch_clock(server->replica);
	while (task_sleep(WATCH_MS) == CODE_OK);
}

void prune_run(struct server *server, struct loop *loop)
{
	task_spawn(loop, "watch the clock", watch_clock, server);
	task_spawn(loop, "prune entries", entries, server);
	if (server->config->prune_attested_nodes_expired_for_s > 0) {
		const struct agent_pruner pruner = { server, tofu_from_ms(server) };

		task_spawn(loop, "prune agents", agents, xmemdup(&pruner, sizeof pruner));
	}
}
