/* SPDX-License-Identifier: Apache-2.0 */
/* A record exists only while it has something to say, so a success on a request's path takes no lock. */
#include "base/job.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "base/fault.h"
#include "base/gotime.h"
#include "base/list.h"
#include "base/metric.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define VALIDITY_GAUGE NAME "_certificate_not_after_seconds"

enum {
	GRACE_MS = 30 * 1000, /* a restart of another service or an election is shorter */
	STEP_MS = 60 * 1000,
	REMEMBER_MS = 10 * 60 * 1000,
	LOG_MS = 10 * 60 * 1000,
	FAILED_REQUESTS = 3,
	EXPIRES_SOON_S = 30 * 24 * 3600,
	EXPIRES_SOON_PART = 6, /* of the lifetime; automatic renewals come earlier */
	CAUSE_MAX = 600,
};

struct record {
	struct link link;
	enum problem_kind kind;
	uint64_t failures;           /* in a row */
	int64_t first_ms, last_ms;   /* of those */
	int64_t expected_ms, due_ms; /* of job_expect; 0: no result is due */
	int64_t from_s, until_s;
	bool is_critical;
	char cause[CAUSE_MAX];
	char subject[];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct link records = { &records, &records };
static atomic_uint n_records[PROBLEM_KINDS];

int64_t job_time_ms(int64_t ms)
{
	return ms / fault_number("job.speed", 1);
}

/* --- records --- */

/* Takes the lock, and finds or adds the record. */
static struct record *enter(enum problem_kind kind, const char *subject)
{
	struct record *record;

	subject = subject ?: "";
	pthread_mutex_lock(&lock);
	LIST_FOR (at, &records) {
		record = LIST_ITEM(at, struct record, link);
		if (record->kind == kind && strcmp(record->subject, subject) == 0)
			return record;
	}
	record = xcalloc(1, sizeof *record + strlen(subject) + 1);
	record->kind = kind;
	memcpy(record->subject, subject, strlen(subject) + 1);
	list_push(&records, &record->link);
	n_records[kind]++;
	return record;
}

static void leave(struct record *record)
{
	if (record->failures == 0 && record->due_ms == 0 && record->until_s == 0) {
		n_records[record->kind]--;
		list_remove(&record->link);
		free(record);
	}
	pthread_mutex_unlock(&lock);
}

/* Nothing repeats a request or an event, so no success may ever clear its record. */
static bool is_forgotten(const struct record *record)
{
	enum job_rule rule = problem_kinds[record->kind].job;

	return (rule == JOB_REQUESTS || rule == JOB_EVENT) &&
	       clock_mono_ms() - record->last_ms > job_time_ms(REMEMBER_MS);
}

void job_report(enum problem_kind kind, const char *subject, enum code rc, const char *cause)
{
	struct record *record;

	if ((rc == CODE_CANCELLED && task_cancelled()) || (rc == CODE_OK && n_records[kind] == 0))
		return;
	record = enter(kind, subject);
	record->due_ms = 0;
	record->is_critical = rc == JOB_CRITICAL;
	if (rc == CODE_OK || is_forgotten(record))
		record->failures = 0;
	if (rc != CODE_OK) {
		record->last_ms = clock_mono_ms();
		if (record->failures++ == 0)
			record->first_ms = record->last_ms;
		err_shorten(record->cause, sizeof record->cause, cause);
	}
	leave(record);
}

void job_expect(enum problem_kind kind, const char *subject, int64_t within_ms)
{
	struct record *record = enter(kind, subject);

	record->expected_ms = clock_mono_ms();
	record->due_ms = record->expected_ms + within_ms;
	leave(record);
}

/* The caller holds the lock, because job_forget may free the gauge on another thread. */
static void export_validity(const struct record *record)
{
	metric_set(
		metric_get(METRIC_GAUGE, VALIDITY_GAUGE,
			   METRIC_LABELS({ "code", problem_kinds[record->kind].code }, { "subject", record->subject })),
		(double)record->until_s);
}

void job_valid(enum problem_kind kind, const char *subject, int64_t from_s, int64_t until_s)
{
	struct record *record = enter(kind, subject);

	record->from_s = from_s;
	record->until_s = until_s;
	export_validity(record);
	leave(record);
}

void job_forget(enum problem_kind kind, const char *subject)
{
	struct record *record = enter(kind, subject);
	bool has_gauge = record->until_s != 0;

	record->failures = 0;
	record->due_ms = record->until_s = 0;
	if (has_gauge) {
		metric_forget(VALIDITY_GAUGE); /* removes the series of all records */
		LIST_FOR (at, &records)
			if (LIST_ITEM(at, struct record, link)->until_s != 0)
				export_validity(LIST_ITEM(at, struct record, link));
	}
	leave(record);
}

/* --- problems --- */

static bool keeps_failing(const struct record *record)
{
	enum job_rule rule = problem_kinds[record->kind].job;

	if (record->failures < (rule == JOB_REQUESTS ? FAILED_REQUESTS : 1) || is_forgotten(record))
		return false;
	return rule == JOB_CONDITION || rule == JOB_EVENT ||
	       clock_mono_ms() - record->first_ms >= job_time_ms(GRACE_MS);
}

bool job_expires_soon(int64_t from_s, int64_t until_s)
{
	return until_s - clock_wall_s() <= MIN((until_s - from_s) / EXPIRES_SOON_PART, EXPIRES_SOON_S);
}

/* NULL if the result is valid for long enough. */
static const char *describe_validity(const struct record *record, struct arena *arena)
{
	int64_t now_s = clock_wall_s();
	char time[GO_TIME_MAX];

	if (record->from_s > now_s + STEP_MS / 1000)
		return arena_printf(arena, "it is not valid before %s", go_time_rfc3339(record->from_s, time));
	if (record->until_s == 0 || !job_expires_soon(record->from_s, record->until_s))
		return NULL;
	return arena_printf(arena, "it %s at %s", record->until_s > now_s ? "expires" : "expired",
			    go_time_rfc3339(record->until_s, time));
}

/* NULL if the record is no problem. */
static const char *describe(const struct record *record, struct arena *arena)
{
	const char *cause = keeps_failing(record) ? record->cause : NULL;

	if (record->due_ms != 0 && clock_mono_ms() > record->due_ms)
		cause = arena_printf(arena, "the job has not finished for %s",
				     duration_rounded((clock_mono_ms() - record->expected_ms) / 1000, arena));
	if (cause != NULL && record->until_s != 0)
		cause = arena_printf(arena, "%s; the current one is valid until %s", cause,
				     go_time_rfc3339(record->until_s, arena_alloc(arena, GO_TIME_MAX)));
	cause = cause ?: describe_validity(record, arena);
	if (cause == NULL)
		return NULL;
	return arena_printf(arena, "%s%s%s: %s", problem_kinds[record->kind].summary,
			    record->subject[0] != '\0' ? " " : "", record->subject, cause);
}

size_t job_problems(struct arena *arena, struct job_problem **out)
{
	size_t n = 0;

	*out = NULL;
	pthread_mutex_lock(&lock);
	LIST_FOR (at, &records) {
		const struct record *record = LIST_ITEM(at, struct record, link);
		const char *text = describe(record, arena);

		if (text != NULL)
			ARENA_PUSH(arena, *out, n,
				   ((struct job_problem){ record->kind, arena_strdup(arena, record->subject), text,
							  record->until_s, record->is_critical }));
	}
	pthread_mutex_unlock(&lock);
	return n;
}

bool job_has_problem(enum problem_kind kind)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct job_problem *problems;

	for (size_t i = 0, n = job_problems(arena, &problems); i < n; i++)
		if (problems[i].kind == kind)
			return true;
	return false;
}

enum code job_check(enum problem_kind kind, const char *subject, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct record *record = enter(kind, subject);
	const char *text = describe(record, arena);

	leave(record);
	return text == NULL ? CODE_OK : err_set(err, CODE_UNAVAILABLE, "%s", text);
}

void job_export_problem(const struct exported_problem *problem)
{
	metric_set(metric_get(METRIC_GAUGE, NAME "_problem",
			      METRIC_LABELS({ "code", problem->code }, { "subject", problem->subject },
					    { "member", problem->member }, { "severity", problem->severity },
					    { "due_to", problem->cause })),
		   1);
}

/* --- the runner --- */

struct runner {
	struct job_plan plan;
	int64_t logged_ms; /* 0: the log knows of no failure */
	enum code logged_code;
	char subject[];
};

/* Without its own message, a job is logged only once it is a problem. */
static void log_result(struct runner *runner, enum code rc, const struct err *err, const char *problem)
{
	const struct job_plan *plan = &runner->plan;
	const struct problem_info *kind = &problem_kinds[plan->kind];
	bool has_message = rc != CODE_OK && plan->message != NULL;

	if (rc == CODE_OK && problem == NULL && runner->logged_ms != 0)
		log_info("A background job has recovered", KV("code", kind->code), KV("subject", plan->subject));
	if (rc != runner->logged_code || (rc == CODE_OK && problem == NULL))
		runner->logged_ms = 0;
	runner->logged_code = rc;
	if (has_message && log_is_due(&runner->logged_ms, LOG_MS))
		LOG_(plan->is_error ? LOG_ERROR : LOG_WARN, plan->message, KV("error", err->text), plan->fields[0],
		     plan->fields[1], plan->fields[2]);
	else if (!has_message && problem != NULL && log_is_due(&runner->logged_ms, LOG_MS))
		log_warn("A background job has a problem", KV("code", kind->code), KV("error", problem),
			 KV("remedy", kind->remedy));
}

/* Returns the pause before the next step. */
static int64_t run_step(struct runner *runner)
{
	const struct job_plan *plan = &runner->plan;
	struct err err = { 0 }, problem = { 0 };
	enum code rc;

	job_expect(plan->kind, plan->subject, job_time_ms(STEP_MS));
	rc = plan->step(plan->arg, &err);
	if (task_cancelled())
		return 0;
	job_report(plan->kind, plan->subject, rc, err.text);
	log_result(runner, rc, &err, job_check(plan->kind, plan->subject, &problem) != CODE_OK ? problem.text : NULL);
	if (plan->pause_ms != NULL)
		return plan->pause_ms(plan->arg);
	return rc == CODE_OK && problem.code == CODE_OK ? plan->every_ms : plan->retry_ms ?: plan->every_ms;
}

/* The pause counts too, so that a blocked event loop makes its jobs overdue. */
static void run(void *arg)
{
	struct runner *runner = arg;
	const struct job_plan *plan = &runner->plan;

	for (int64_t pause_ms = plan->waits_first ? plan->every_ms : 0; !task_cancelled();) {
		job_expect(plan->kind, plan->subject, pause_ms + STEP_MS);
		if (pause_ms == 0 || (task_sleep(pause_ms) == CODE_OK && !task_cancelled()))
			pause_ms = run_step(runner) ?: 1;
	}
	job_forget(plan->kind, plan->subject);
	if (plan->done != NULL)
		plan->done(plan->arg);
	free(runner);
}

struct task *job_start(struct loop *loop, const struct job_plan *plan)
{
	size_t size = strlen(plan->subject ?: "") + 1;
	struct runner *runner = xcalloc(1, sizeof *runner + size);
	struct task *task;

	runner->plan = *plan;
	if (plan->subject != NULL)
		runner->plan.subject = memcpy(runner->subject, plan->subject, size);
	job_expect(plan->kind, plan->subject, STEP_MS);
	task = task_spawn(loop,
			  plan->kind == PROBLEM_MAINTENANCE_FAILING ? plan->subject : problem_kinds[plan->kind].code,
			  run, runner);
	if (task == NULL)
		free(runner);
	return task;
}
