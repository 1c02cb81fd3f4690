/* SPDX-License-Identifier: Apache-2.0 */
/* Renewals without a leader, as calls and tasks: see replay.h. The others learn that there is a journal before an agent
 * is told of what stands in it, and that there is none after the last of it has been applied. */
#include "api/auth/replay.h"

#include "availability/availability.h"
#include "availability/renewals.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/offload.h"
#include "base/task.h"

#include <stdlib.h>

enum { LOOK_MS = 200, AGAIN_MS = 1000, AT_ONCE = 256, PROPOSE_MS = 10 * 1000, AWAIT_MS = 5 * 1000 };

/* --- notes --- */

struct job {
	struct renewals *renewals;
	struct arena *arena; /* of these: */
	struct agent_record record;
	const char *presented;
	Pb__AgentSvid svid;
	bool use;
	const struct renewal *done; /* or: settle these */
	size_t n;
	enum code code;
	struct err err;
};

static struct job *new_job(struct renewals *renewals)
{
	struct job *job = xcalloc(1, sizeof *job);

	job->renewals = renewals;
	job->arena = arena_new();
	return job;
}

static void job_free(void *ctx)
{
	struct job *job = ctx;

	arena_free(job->arena);
	free(job);
}

static void job_run(void *ctx)
{
	struct job *job = ctx;

	if (job->presented == NULL)
		job->code = renewals_settle(job->renewals, job->done, job->n, &job->err);
	else if (job->use)
		job->code = renewals_note_use(job->renewals, &job->record, job->presented, &job->err);
	else
		job->code = renewals_note_renewal(job->renewals, &job->record, job->presented, &job->svid, &job->err);
}

/* Takes the job. */
static enum code job_do(struct job *job, struct err *err)
{
	enum code rc = offload(job_run, job_free, job);

	if (rc != CODE_OK)
		return err_set(err, rc, "context canceled");
	rc = job->code;
	if (rc != CODE_OK && err != NULL)
		*err = job->err;
	job_free(job);
	return rc;
}

static enum code note(struct call *call, const struct agent_record *record, const Pb__AgentSvid *svid, struct err *err)
{
	struct server *server = call->server;
	struct job *job;

	if (server->renewals == NULL) /* a test's */
		return err_set(err, CODE_UNAVAILABLE, "there is no renewal journal");
	replica_set_journal(server->replica, true);
	job = new_job(server->renewals);
	job->record = *record;
	job->record.id = arena_strdup(job->arena, record->id);
	job->record.serial = arena_strdup(job->arena, record->serial);
	job->record.new_serial = arena_strdup(job->arena, record->new_serial);
	job->presented = arena_strdup(job->arena, call->caller->serial);
	job->use = svid == NULL;
	if (svid != NULL) {
		job->svid = *svid;
		job->svid.serial = arena_strdup(job->arena, svid->serial);
	}
	return job_do(job, err);
}

enum code replay_note_renewal(struct call *call, const struct agent_record *record, const Pb__AgentSvid *svid)
{
	enum code rc = note(call, record, svid, call->err);

	if (rc == CODE_OK || rc == CODE_CANCELLED)
		return rc;
	return err_wrap(call->err, CODE_UNAVAILABLE,
			"no leader, and the renewal cannot be written to the renewal journal");
}

void replay_note_use(struct call *call, const struct agent_record *record)
{
	struct err err = { 0 };
	enum code rc = note(call, record, NULL, &err);

	if (rc != CODE_OK && rc != CODE_CANCELLED)
		CALL_LOG(call, LOG_WARN, "Cannot write the first use of a renewed agent SVID to the renewal journal",
			 KV("error", err.text));
}

enum code replay_await(struct call *call, const struct agent_record *record)
{
	int64_t end_ms = clock_mono_ms() + AWAIT_MS;

	for (;;) {
		struct agent_record over = *record;

		if (!renewals_overlay(call->server->renewals, &over, call->arena))
			return CODE_OK;
		if (clock_mono_ms() >= end_ms || clock_mono_ms() + AGAIN_MS > call->deadline_ms)
			return err_set(call->err, CODE_UNAVAILABLE,
				       "this agent renewed its SVID while there was no leader, and that renewal has "
				       "not been replayed yet; try again");
		if (task_sleep(LOOK_MS) != CODE_OK)
			return err_set(call->err, CODE_CANCELLED, "context canceled");
	}
}

/* --- the replay --- */

static void say(const struct renewal *renewal, const Pb__Outcome *outcome)
{
	if (outcome->code != CODE_OK)
		log_info("Dropped an agent renewal that was journaled while there was no leader",
			 KV("subsystem_name", "raft"), KV("agent_id", renewal->message->id),
			 KV("reason", outcome->message));
}

static enum code propose_these(struct server *server, const struct renewal *renewals, size_t n, struct arena *arena,
			       struct err *err)
{
	Pb__Command *commands = arena_alloc(arena, n * sizeof *commands);
	Pb__Command **pointers = arena_alloc(arena, n * sizeof *pointers);
	Pb__Outcome **outcomes = arena_alloc(arena, n * sizeof *outcomes);
	int64_t taken = 0;

	for (size_t i = 0; i < n; i++) {
		commands[i] = (Pb__Command)PB__COMMAND__INIT;
		commands[i].format = 1;
		commands[i].kind_case = PB__COMMAND__KIND_AGENT_REPLAY;
		commands[i].agent_replay = (Pb__AgentReplay *)renewals[i].message;
		pointers[i] = &commands[i];
	}
	TRY(propose_all(server->replica, pointers, n, clock_mono_ms() + PROPOSE_MS, arena, outcomes, err));
	for (size_t i = 0; i < n; i++) {
		say(&renewals[i], outcomes[i]);
		taken += outcomes[i]->code == CODE_OK;
	}
	log_info("Replayed the agent renewals that were journaled while there was no leader",
		 KV("subsystem_name", "raft"), KV_NUM("agents", taken), KV_NUM("dropped", (int64_t)n - taken));
	return CODE_OK;
}

static enum code replay(struct server *server, struct err *err)
{
	struct job *job = new_job(server->renewals);
	struct renewal *list;
	enum code rc = CODE_OK;

	job->n = renewals_list(server->renewals, AT_ONCE, job->arena, &list);
	job->done = list;
	if (job->n > 0)
		rc = propose_these(server, list, job->n, job->arena, err);
	if (rc == CODE_OK)
		return job_do(job, err);
	job_free(job);
	return rc;
}

static enum code replay_if_led(void *arg, struct err *err)
{
	struct server *server = arg;
	enum code rc;

	if (!renewals_pending(server->renewals) || availability_now(server->availability) != NODE_LED ||
	    availability_is_leaderless(server->availability))
		return CODE_OK;
	rc = replay(server, err);
	/* If the file could not be rewritten, it still has the replayed renewals. The store refuses them next time. */
	replica_set_journal(server->replica, renewals_pending(server->renewals));
	return rc;
}

void replay_run(struct server *server, struct loop *loop)
{
	const char *failed = "Cannot replay the agent renewals that were journaled while there was no leader; retrying";

	replica_set_journal(server->replica, renewals_pending(server->renewals));
	job_start(loop,
		  &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "replay renewals", replay_if_led, server, LOOK_MS,
				      AGAIN_MS, .message = failed, .fields = { KV("subsystem_name", "raft") } });
}
