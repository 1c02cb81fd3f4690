/* SPDX-License-Identifier: Apache-2.0 */
#include "server/history_settings.h"

#include "base/clock.h"
#include "base/gotime.h"
#include "base/job.h"
#include "base/log.h"
#include "base/task.h"
#include "server/prune.h"
#include "store/store.h"
#include "store/view_history.h"

#include <stdlib.h>
#include <string.h>

#define SUBSYSTEM KV("subsystem_name", "history")

enum { CHECK_EVERY_MS = 500, PROPOSE_MS = 10 * 1000 };
enum { PRUNE_EVERY_MS = 5 * 60 * 1000, PRUNES_PER_KEEP = 10 };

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
	const char *leader = NULL;
	struct replica_member *members;

	for (size_t i = 0, n = replica_members(server->replica, arena, &members); i < n; i++)
		if (members[i].leader)
			leader = members[i].name;
	if (history_settings_get(server).keep_s == 0)
		return "the configuration has history { keep = \"0\" }";
	if (!server->config->cluster.enabled || (leader != NULL && strcmp(leader, server->config->cluster.name) == 0))
		return "the recording is about to start";
	if (leader == NULL)
		return "the leader starts the recording, and the cluster has no leader";
	return arena_printf(arena, "the leader, '%s', has history { keep = \"0\" } in its configuration%s", leader,
			    was_started ? "" : ", or is about to start the recording");
}

/* --- the leader's task --- */

struct upkeep {
	struct server *server;
	struct reader *reader;
	int64_t pruned_ms;
};

static bool differs(const Pb__HistoryState *state, struct config_history wanted)
{
	bool recording = state != NULL && state->recording;

	if (wanted.keep_s == 0)
		return recording;
	return !recording || state->keep_s != wanted.keep_s || state->max_records != wanted.max_records;
}

static enum code is_due(struct upkeep *u, struct config_history wanted, struct arena *arena, bool *due, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	Pb__HistoryState *state;

	TRY(view_open(u->reader, &view, err));
	TRY(view_history_state(view, arena, &state, err));
	*due = differs(state, wanted);
	return CODE_OK;
}

static enum code store_settings(struct upkeep *u, struct err *err)
{
	const struct config_history wanted = history_settings_get(u->server);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command command = PB__COMMAND__INIT;
	Pb__HistorySet set = PB__HISTORY_SET__INIT;
	Pb__Outcome *outcome;
	bool due;

	TRY(is_due(u, wanted, arena, &due, err));
	if (!due)
		return CODE_OK;
	set.keep_s = wanted.keep_s;
	set.max_records = wanted.max_records;
	command.kind_case = PB__COMMAND__KIND_HISTORY_SET;
	command.history_set = &set;
	command.unguarded_because = "the leader compares the limits with its configuration again";
	TRY(propose(u->server->replica, &command, clock_mono_ms() + PROPOSE_MS, arena, &outcome, err));
	if (outcome->code != CODE_OK)
		return err_set(err, (enum code)outcome->code, "%s", outcome->message);
	if (wanted.keep_s == 0)
		log_info("Stopped recording the change history", SUBSYSTEM);
	else
		log_info("Recording the change history", SUBSYSTEM, KV_NUM("keep_seconds", wanted.keep_s),
			 KV_NUM("max_records", wanted.max_records));
	return CODE_OK;
}

/* Records are dropped one change at a time, so a full history can be a little below its limit. */
static enum code check_reach(struct upkeep *u, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__HistoryState *state;
	char since[GO_TIME_MAX];

	if (view_open(u->reader, &view, NULL) != CODE_OK || view_history_state(view, arena, &state, NULL) != CODE_OK ||
	    state == NULL || !state->recording || state->last_record <= state->size ||
	    state->size < state->max_records / 10 * 9 ||
	    state->complete_from_ms <= replica_now_ms(u->server->replica) - state->keep_s * 1000)
		return CODE_OK;
	return err_set(err, CODE_RESOURCE_EXHAUSTED, "it is full, so changes before %s cannot be undone",
		       go_time_rfc3339(state->complete_from_ms / 1000, since));
}

/* The stored `keep` counts, because it still applies after the recording has stopped. While no record has expired,
 * nothing is proposed, so an idle cluster stays idle. */
static bool has_expired_records(struct upkeep *u, int64_t *before_ms)
{
	int64_t now_ms = replica_now_ms(u->server->replica), waited_ms = clock_mono_ms() - u->pruned_ms, oldest_ms;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__HistoryState *state;

	if (view_open(u->reader, &view, NULL) != CODE_OK || view_history_state(view, arena, &state, NULL) != CODE_OK ||
	    state == NULL || state->size == 0)
		return false;
	if (waited_ms < PRUNE_EVERY_MS && waited_ms < state->keep_s * 1000 / PRUNES_PER_KEEP)
		return false;
	u->pruned_ms = clock_mono_ms();
	*before_ms = now_ms - state->keep_s * 1000;
	/* A first record from the future had a wrong clock, and says nothing about the age of the others. */
	return view_history_oldest(view, &oldest_ms, NULL) == CODE_OK &&
	       (oldest_ms < *before_ms || oldest_ms > now_ms + PRUNE_EVERY_MS);
}

/* Such a node leads soon, and a proposal waits for that. */
static bool is_only_voter(const struct server *server)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_member *members;
	size_t n = replica_members(server->replica, arena, &members);

	for (size_t i = 0; i < n; i++)
		if (members[i].voter != members[i].self)
			return false;
	return true;
}

static enum code maintain(void *arg, struct err *err)
{
	struct upkeep *u = arg;
	int64_t before_ms;

	job_report(PROBLEM_HISTORY_SHORT, NULL, replica_leads(u->server->replica) ? check_reach(u, err) : CODE_OK,
		   err->text);
	if (!replica_leads(u->server->replica))
		return CODE_OK;
	TRY(store_settings(u, err));
	if (!has_expired_records(u, &before_ms) || prune_history(u->server, before_ms, err) == CODE_OK)
		return CODE_OK;
	u->pruned_ms -= PRUNE_EVERY_MS; /* still due */
	return err->code;
}

static void upkeep_free(void *u)
{
	reader_close(((struct upkeep *)u)->reader);
	free(u);
}

enum code history_settings_start(struct server *server, struct err *err)
{
	struct upkeep u = { .server = server, .pruned_ms = clock_mono_ms() };

	history_settings_set(server, server->config->history);
	TRY(replica_reader(server->replica, &u.reader, err));
	if (replica_leads(server->replica) || is_only_voter(server))
		store_settings(&u, &(struct err){ 0 }); /* the job retries */
	job_start(loop_self(), &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "maintain the history", maintain,
						   xmemdup(&u, sizeof u), CHECK_EVERY_MS, .waits_first = true,
						   .done = upkeep_free });
	return CODE_OK;
}
