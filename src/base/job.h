/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_JOB_H
#define BASE_JOB_H

#include "base/arena.h"
#include "base/log.h"
#include "base/problem.h"
#include "base/task.h"

/* The background work of the server and the agent (docs/design/jobs.md). Each job has one record, which a kind and a
 * subject identify. A record is a problem if its job keeps failing, is overdue, or has a result that expires soon.
 * `status`, `doctor`, the console, the agent's status and the gauge trefoil_problem all read these records.
 *
 * The records belong to the process. Any thread may use them, and no call waits. */

/* --- the runner --- */

struct job_plan {
	enum problem_kind kind;
	const char *subject; /* such as a plugin or a file; NULL: the kind has only one job */
	/* Runs in a task, and may wait. A step with nothing to do, as on a follower, succeeds. */
	enum code (*step)(void *arg, struct err *err);
	void *arg;
	int64_t every_ms;
	int64_t retry_ms;               /* while the job fails or its result expires soon; 0: every_ms */
	bool waits_first;               /* for every_ms */
	void (*done)(void *arg);        /* after the task was cancelled; may be NULL */
	int64_t (*pause_ms)(void *arg); /* replaces every_ms after each step; may be NULL */

	/* The log line for a failure. It gets the field "error". Without a message, it is a general warning. */
	const char *message;
	bool is_error;
	struct log_pair fields[3];
};

/* Repeats the step until the task is cancelled. Copies the plan and its subject. Returns NULL if the task cannot start;
 * the job then becomes overdue. The subject of PROBLEM_MAINTENANCE_FAILING names the task, and must be a literal. */
struct task *job_start(struct loop *loop, const struct job_plan *plan);

/* --- for steps, and for work that requests or events drive --- */

/* The result of a step or a report whose failure is critical (base/problem.h), for kinds whose failures differ. */
#define JOB_CRITICAL CODE_DATA_LOSS

/* Records a result. CANCELLED is none if the calling task was canceled; otherwise it is a failure, such as a plugin's.
 * `cause` is read only after a failure. Does not log. */
void job_report(enum problem_kind kind, const char *subject, enum code rc, const char *cause);
/* The next result is due within this time; the runner calls this before each step. */
void job_expect(enum problem_kind kind, const char *subject, int64_t within_ms);
/* The job's certificate is valid between these Unix times. */
void job_valid(enum problem_kind kind, const char *subject, int64_t from_s, int64_t until_s);
bool job_expires_soon(int64_t from_s, int64_t until_s); /* such a certificate is a problem now */
void job_forget(enum problem_kind kind, const char *subject);

/* A duration of jobs, which tests can shorten. */
int64_t job_time_ms(int64_t ms);

/* --- for the views --- */

struct job_problem {
	enum problem_kind kind;
	const char *subject, *text;
	int64_t deadline_s; /* when the result expires; 0: it does not */
	bool is_critical;
};
size_t job_problems(struct arena *arena, struct job_problem **out);

bool job_has_problem(enum problem_kind kind); /* with any subject */
/* UNAVAILABLE with the problem's text, if this job is a problem. */
enum code job_check(enum problem_kind kind, const char *subject, struct err *err);

struct exported_problem {
	const char *code, *subject, *member, *severity, *cause;
};
void job_export_problem(const struct exported_problem *problem); /* sets the gauge */

#endif
