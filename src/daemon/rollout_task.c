/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the facts for rollout_step, stores its record, and performs its actions. */
#include "daemon/settings_inside.h"

#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/job.h"
#include "base/rand.h"
#include "keys/client.h"
#include "raft/departure.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
	IDLE_MS = 500,
	BUSY_MS = 200,
	ROOTS_MS = 5 * 1000, /* an operator can replace the upstream CA's files */
	RETRY_MS = 10 * 1000,
	RESERVE_MS = 60 * 1000,
	HOLD_MS = 20 * 1000,
};

/* --- the record: one line of hexadecimal numbers --- */

static const char *record_path(const struct settings_task *task, struct arena *arena)
{
	return arena_printf(arena, "%s/node/rollout", task->server->config->data_dir);
}

static enum code store_record(const struct settings_task *task, struct rollout_record record, struct arena *arena,
			      struct err *err)
{
	OWN_BUF text = { 0 };

	if (memcmp(&record, &task->rollout.record, sizeof record) == 0)
		return CODE_OK;
	buf_printf(&text, "%" PRIx64 " %" PRIx64 " %" PRIx64 " %" PRIx64 " %" PRIx64 "\n", record.awaited,
		   record.accepted, record.tried, record.attempts, record.was_out);
	return file_replace(record_path(task, arena), buf_span(&text), NULL, err);
}

static void refresh_roots(struct settings_task *task, struct arena *arena)
{
	err_shorten(task->roots, sizeof task->roots, key_process_upstream_roots(task->server->config, arena));
	task->roots_due_ms = clock_mono_ms() + ROOTS_MS;
}

void rollout_load(struct settings_task *task)
{
	struct rollout_record *record = &task->rollout.record;
	uint64_t *const fields[] = { &record->awaited, &record->accepted, &record->tried, &record->attempts,
				     &record->was_out };
	OWN_STRUCT(arena) arena = arena_new();
	const char *line = "";
	char *at;

	file_read_line(record_path(task, arena), arena, &line, &(struct err){ 0 });
	at = arena_strdup(arena, line);
	for (size_t i = 0; i < sizeof fields / sizeof *fields; i++)
		*fields[i] = strtoull(at, &at, 16);
	if (task->received->failure != NULL || record->attempts > ROLLOUT_ATTEMPTS)
		record->attempts = ROLLOUT_ATTEMPTS;
	task->rollout.phase = task->sync.is_trial ? ROLLOUT_TRIAL : ROLLOUT_CHECKING;
	task->trial_end_ms = task->server->started_ms + fault_number("settings.trial_ms", SETTINGS_TRIAL_MS);
	err_shorten(task->reason, sizeof task->reason, "it is starting");
	refresh_roots(task, arena);
}

/* --- the facts --- */

struct survey {
	struct arena *arena;
	struct replica_member *members;
	size_t n;
	struct rollout_facts facts;
};

static struct rollout_peer peer_of(const struct settings_task *task, const struct replica_member *member,
				   struct arena *arena)
{
	const Pb__SettingsReport *report = settings_report_of(task->server, member, arena);
	struct rollout_peer peer = { member->id, .is_voter = member->voter, .is_up = settings_member_is_up(member) };

	peer.is_absent = settings_progress(member, report, task->sync.stored ?: "", arena)->absent;
	if (report == NULL)
		return peer;
	peer.ticket = report->ticket;
	peer.accepted = report->accepted;
	peer.serves = report->serves;
	peer.is_current = report->applied == task->sync.checksum || report->pending == task->sync.checksum;
	peer.phase = report->phase <= ROLLOUT_FAILED ? (enum rollout_phase)report->phase : ROLLOUT_UNKNOWN;
	return peer;
}

/* The wait must cause no outage, so it is short, and another member must serve meanwhile. */
bool rollout_holds_service(struct settings_task *task)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_member *members;

	if (task->sync.change == 0 || task->sync.is_trial || task->rollout.phase == ROLLOUT_FAILED || task->is_blocked)
		return false;
	task->hold_end_ms = task->hold_end_ms ?: clock_mono_ms() + HOLD_MS;
	for (size_t i = 0, n = replica_members(task->server->replica, arena, &members); i < n; i++)
		if (!members[i].self && members[i].up && members[i].holds_ports)
			return clock_mono_ms() < task->hold_end_ms;
	return false;
}

static void collect(struct settings_task *task, struct survey *survey)
{
	struct rollout_facts *facts = &survey->facts;
	struct rollout_peer *peers;

	if (task->change != task->sync.change || facts->must_retry ||
	    (task->check == ROLLOUT_REFUSED && clock_mono_ms() >= task->check_again_ms)) {
		task->change = task->sync.change;
		task->check = ROLLOUT_UNCHECKED;
		task->next_roots[0] = '\0';
	}
	facts->change = task->change;
	facts->check = task->sync.failure.code != CODE_OK ? ROLLOUT_REFUSED : task->check;
	facts->new_ticket = rand_u64() | 1;
	facts->is_confirmed = task->sync.is_confirmed && !task->is_syncing && task->sync.stored != NULL;
	facts->serves = availability_serves(task->server->availability);
	if (facts->serves)
		task->hold_end_ms = 0;
	facts->is_returning = !facts->serves && clock_mono_ms() < task->hold_end_ms;
	facts->was_refused = task->was_refused;
	facts->is_stopping = task->stop->done;
	facts->trial_is_over = clock_mono_ms() >= task->trial_end_ms;
	survey->n = replica_members(task->server->replica, survey->arena, &survey->members);
	facts->peers = peers = arena_alloc(survey->arena, survey->n * sizeof *peers);
	for (const struct replica_member *member = survey->members; member < survey->members + survey->n; member++)
		if (member->self) {
			facts->self = member->id;
			facts->is_voter = member->voter;
		} else {
			peers[facts->n_peers++] = peer_of(task, member, survey->arena);
		}
}

/* --- the reason, for `status` --- */

static const char *describe_obstacle(const struct settings_task *task, const struct survey *survey,
				     const struct rollout_step *step)
{
	const struct replica_member *member = replica_member(task->server->replica, step->member, survey->arena);
	const char *name = member != NULL ? member->name : "a member";

	if (step->obstacle == OBSTACLE_TURN && step->is_blocked)
		return arena_printf(survey->arena, "the rollout is halted until %s is back from its restart", name);
	if (step->obstacle == OBSTACLE_TURN)
		return arena_printf(survey->arena, "it restarts after %s", name);
	if (step->obstacle == OBSTACLE_SILENCE)
		return arena_printf(survey->arena, "it waits until %s agrees to its restart", name);
	if (step->obstacle == OBSTACLE_FAILURE)
		return arena_printf(survey->arena, "the rollout is halted, because %s cannot use them", name);
	if (step->obstacle == OBSTACLE_REMOVAL)
		return "the rollout is halted, because a member did not come back from its restart, and was removed";
	return "it cannot restart yet: it has no contact with a majority";
}

/* NULL: an action gives the reason. */
static const char *describe(const struct settings_task *task, const struct survey *survey,
			    const struct rollout_step *step)
{
	if (step->obstacle != OBSTACLE_NONE)
		return describe_obstacle(task, survey, step);
	if (step->next.phase == ROLLOUT_FAILED && step->next.record.attempts == ROLLOUT_ATTEMPTS)
		return task->received->failure ?: "it has exited twice during its restart with them; see its log";
	if (step->next.phase == ROLLOUT_CHECKING)
		return "it is checking them";
	return step->next.phase == ROLLOUT_RESTARTING ? "it is restarting" : NULL;
}

/* --- the actions --- */

/* A member that was down during the command has not been compared with the others yet. */
static enum code compare_roots(const struct settings_task *task, const struct survey *survey, const char *roots,
			       struct err *err)
{
	for (const struct replica_member *member = survey->members; member < survey->members + survey->n; member++) {
		const Pb__SettingsReport *report =
			member->self ? NULL : settings_report_of(task->server, member, survey->arena);
		const char *theirs = report != NULL && report->pending == task->sync.checksum ? report->next_roots : "";

		if (report != NULL && report->applied == task->sync.checksum)
			theirs = report->upstream_roots;
		if (theirs[0] != '\0' && strcmp(theirs, roots) != 0)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "its upstream CA has the root %s, but that of %s has the root %s; "
				       "copy the same files to every node",
				       roots, member->name, theirs);
	}
	return CODE_OK;
}

static void check(struct settings_task *task, const struct survey *survey)
{
	Pb__SettingsChecked checked = PB__SETTINGS_CHECKED__INIT;
	struct err why = { 0 };
	enum code rc = settings_check_text(task, HANDOVER_CHECK, arena_strdup(survey->arena, task->sync.wanted),
					   survey->arena, &checked, &why);

	if (rc == CODE_OK && checked.upstream_roots[0] != '\0' && strcmp(checked.upstream_roots, task->roots) != 0) {
		rc = compare_roots(task, survey, checked.upstream_roots, &why);
		err_shorten(task->next_roots, sizeof task->next_roots, rc == CODE_OK ? checked.upstream_roots : "");
	}
	task->check = rc == CODE_OK ? ROLLOUT_PASSED : ROLLOUT_REFUSED;
	task->check_again_ms = clock_mono_ms() + fault_number("settings.retry_ms", RETRY_MS);
	if (rc == CODE_OK)
		return;
	log_error(SETTINGS_FAILED, SUBSYSTEM, KV("error", why.text));
	err_shorten(task->reason, sizeof task->reason, why.text);
}

static bool ask_leader(struct settings_task *task)
{
	struct err why = { 0 };

	if (!task->server->config->cluster.enabled ||
	    departure_request(task->server->replica, true, RESERVE_MS, clock_mono_ms() + ASK_MS, &why) == CODE_OK)
		return true;
	err_wrap(&why, CODE_UNAVAILABLE, "it cannot restart yet");
	err_shorten(task->reason, sizeof task->reason, why.text);
	return false;
}

/* A pass saves the new settings only outside a trial. If the pass fails, the trial keeps its fallback. */
static enum code end_trial(struct settings_task *task, struct err *err)
{
	enum code rc;

	task->sync.is_trial = false;
	rc = fault_number("settings.save_fails", 0) ? err_set(err, CODE_INTERNAL, "fault settings.save_fails")
						    : settings_sync_now(task, err);
	task->sync.is_trial = rc != CODE_OK;
	return rc;
}

/* One step. Sets *may_stop to the leader's answer, which is a fact of the next one. */
static enum code take_step(struct settings_task *task, struct arena *arena, bool *may_stop, struct err *err)
{
	struct survey survey = { arena, .facts = { .may_stop = *may_stop, .must_retry = task->must_retry } };
	struct rollout_step step;
	const char *reason;

	collect(task, &survey);
	step = rollout_step(task->rollout, &survey.facts);
	TRY(store_record(task, step.next.record, arena, err));
	if (step.action == ROLLOUT_SAVE)
		TRY(end_trial(task, err));
	task->rollout = step.next;
	task->is_blocked = step.is_blocked;
	if ((reason = describe(task, &survey, &step)) != NULL)
		err_shorten(task->reason, sizeof task->reason, reason);
	settings_publish(task);
	if (survey.facts.must_retry)
		task->must_retry = false;
	if (step.action == ROLLOUT_CHECK)
		check(task, &survey);
	*may_stop = step.action == ROLLOUT_ASK_LEADER && ask_leader(task);
	task->was_refused = step.action == ROLLOUT_ASK_LEADER && !*may_stop;
	if (step.action == ROLLOUT_RESTART)
		log_info("Restarting to apply the shared settings", SUBSYSTEM);
	task->falls_back = step.action == ROLLOUT_FALL_BACK;
	if ((step.action == ROLLOUT_RESTART || task->falls_back) && !task->stop->done)
		wait_done(task->stop);
	return CODE_OK;
}

static enum code run(void *arg, struct err *err)
{
	struct settings_task *task = arg;
	OWN_STRUCT(arena) arena = arena_new();
	bool may_stop = false;
	enum code rc;

	if (task->falls_back)
		return CODE_OK;
	if (clock_mono_ms() >= task->roots_due_ms)
		refresh_roots(task, arena);
	TRY(take_step(task, arena, &may_stop, err));
	if (!may_stop)
		return CODE_OK;
	rc = take_step(task, arena, &may_stop, err);
	if (task->rollout.phase != ROLLOUT_RESTARTING)
		departure_cancel(task->server->replica);
	return rc;
}

static int64_t pause_ms(void *arg)
{
	const struct settings_task *task = arg;

	return task->rollout.phase == ROLLOUT_APPLIED || task->is_blocked ? IDLE_MS : BUSY_MS;
}

void rollout_start(struct settings_task *task)
{
	job_start(loop_self(), &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "restart for the shared settings", run,
						   task, .pause_ms = pause_ms });
}
