/* SPDX-License-Identifier: Apache-2.0 */
#include "server/history_settings.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/task.h"
#include "store/store.h"
#include "store/view_history.h"

#include <stdlib.h>

#define SUBSYSTEM KV("subsystem_name", "history")

enum { CHECK_EVERY_MS = 500, PROPOSE_MS = 10 * 1000, WARN_EVERY_MS = 5 * 60 * 1000 };

struct config_history history_settings_get(const struct server *server)
{
	return (struct config_history){ atomic_load(&server->history_keep_s),
					atomic_load(&server->history_max_records) };
}

void history_settings_set(struct server *server, struct config_history settings)
{
	atomic_store(&server->history_keep_s, settings.keep_s);
	atomic_store(&server->history_max_records, settings.max_records);
}

const char *history_why_not_recording(struct server *server, bool was_started, struct arena *arena)
{
	struct replica_cluster cluster;
	const char *older = NULL;

	if (replica_cluster(server->replica, arena, &cluster, NULL) != CODE_OK)
		cluster = (struct replica_cluster){ 0 }; /* a single server */
	for (size_t i = 0; i < cluster.n; i++) {
		const struct replica_member *member = &cluster.members[i];

		if (!member->removed && (member->features & FEATURE_HISTORY) == 0)
			older = arena_printf(arena, "%s%s'%s' (version %s)", older ?: "", older != NULL ? ", " : "",
					     member->name, member->software);
	}
	if (older != NULL)
		return arena_printf(arena, "the recording starts when all members support it; upgrade %s", older);
	if (history_settings_get(server).keep_s == 0)
		return "the configuration has history { keep = \"0\" }";
	if (cluster.n == 0)
		return "the recording is about to start";
	if (cluster.leader == 0)
		return "the leader starts the recording, and the cluster has no leader";
	return was_started ? "the leader's configuration has history { keep = \"0\" }"
			   : "the leader has not started the recording yet, or its configuration has history { keep = "
			     "\"0\" }";
}

/* --- the leader's task --- */

struct keeper {
	struct server *server;
	struct reader *reader;
	int64_t warned_ms;
};

static bool differs(const Pb__HistoryState *state, struct config_history wanted)
{
	bool recording = state != NULL && state->recording;

	if (wanted.keep_s == 0)
		return recording;
	return !recording || state->keep_s != wanted.keep_s || state->max_records != wanted.max_records;
}

/* Admission control goes by the members' reports. Their rows must have the feature too, because the rows decide whether
 * a node of an older version may join or start (V12). */
static enum code is_due(struct keeper *k, struct config_history wanted, struct arena *arena, bool *due, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	struct replica_cluster cluster;
	Pb__HistoryState *state;
	Pb__Member **rows;
	size_t n;

	TRY(view_open(k->reader, &view, err));
	TRY(view_history_state(view, arena, &state, err));
	*due = differs(state, wanted);
	if (!*due || replica_cluster(k->server->replica, arena, &cluster, NULL) != CODE_OK)
		return CODE_OK;
	for (size_t i = 0; i < cluster.n; i++)
		*due &= cluster.members[i].removed || (cluster.members[i].features & FEATURE_HISTORY) != 0;
	TRY(view_members(view, arena, &rows, &n, err));
	for (size_t i = 0; i < n; i++)
		*due &= rows[i]->removed || (rows[i]->features & FEATURE_HISTORY) != 0;
	return CODE_OK;
}

static enum code store_settings(struct keeper *k, struct err *err)
{
	const struct config_history wanted = history_settings_get(k->server);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command command = PB__COMMAND__INIT;
	Pb__HistorySet set = PB__HISTORY_SET__INIT;
	Pb__Outcome *outcome;
	bool due;

	TRY(is_due(k, wanted, arena, &due, err));
	if (!due)
		return CODE_OK;
	set.keep_s = wanted.keep_s;
	set.max_records = wanted.max_records;
	command.kind_case = PB__COMMAND__KIND_HISTORY_SET;
	command.history_set = &set;
	TRY(propose(k->server->replica, &command, clock_mono_ms() + PROPOSE_MS, arena, &outcome, err));
	if (outcome->code != CODE_OK)
		return err_set(err, (enum code)outcome->code, "%s", outcome->message);
	if (wanted.keep_s == 0)
		log_info("Stopped recording the change history", SUBSYSTEM);
	else
		log_info("Recording the change history", SUBSYSTEM, KV_NUM("keep_seconds", wanted.keep_s),
			 KV_NUM("max_records", wanted.max_records));
	return CODE_OK;
}

static void try_to_store(struct keeper *k)
{
	struct err err = { 0 };
	enum code rc = store_settings(k, &err);

	if (rc != CODE_OK && rc != CODE_CANCELLED && log_is_due(&k->warned_ms, WARN_EVERY_MS))
		log_warn("Failed to store the history settings; retrying", SUBSYSTEM, KV("error", err.text));
}

static bool leads(const struct server *server)
{
	struct replica_view view;

	replica_view(server->replica, &view);
	return view.is_leader && view.ready;
}

/* Such a node leads soon, and a proposal waits for that. */
static bool is_only_voter(const struct server *server)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_facts *members;
	size_t n = replica_census(server->replica, arena, &members);

	for (size_t i = 0; i < n; i++)
		if (members[i].voter != members[i].self)
			return false;
	return true;
}

static void keep_stored(void *arg)
{
	struct keeper *k = arg;

	while (task_sleep(CHECK_EVERY_MS) == CODE_OK)
		if (leads(k->server))
			try_to_store(k);
	reader_close(k->reader);
	free(k);
}

enum code history_settings_start(struct server *server, struct err *err)
{
	struct keeper k = { .server = server };

	history_settings_set(server, server->config->history);
	TRY(replica_reader(server->replica, &k.reader, err));
	if (leads(server) || is_only_voter(server))
		try_to_store(&k);
	task_spawn(loop_self(), "store the history settings", keep_stored, xmemdup(&k, sizeof k));
	return CODE_OK;
}
