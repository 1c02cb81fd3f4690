/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_PROBLEM_H
#define BASE_PROBLEM_H

#include "base/pod_remedy.h"

#include <stdbool.h>

/* The problems that `status` reports, for the server and the agent. problem_table.h has one row for each. */
enum problem_kind {
#define PROBLEM(name, ...) PROBLEM_##name,
#include "base/problem_table.h"
#undef PROBLEM
	PROBLEM_KINDS
};

/* How urgent a problem is. All views show this result, and the alerts only repeat it. */
enum severity {
	SEVERITY_ADVICE,   /* never alerts: an operator may have chosen this state, or it passes */
	SEVERITY_WARNING,  /* alerts if it lasts */
	SEVERITY_CRITICAL, /* pages */
};

/* When the failures of a background job are a problem. */
enum job_rule {
	JOB_NONE,      /* no job reports this problem */
	JOB_RETRIED,   /* after 30 seconds without a success */
	JOB_REQUESTS,  /* likewise, with at least three of them, until 10 minutes after the last one */
	JOB_CONDITION, /* at once */
	JOB_EVENT,     /* at once, for 10 minutes */
};

enum problem_reporter { REPORTED_BY_SERVER, REPORTED_BY_AGENT, REPORTED_BY_BOTH };

/* Which symptoms a cause explains. It is never less severe than they are. */
enum problem_scope {
	EXPLAINS_SAME_MEMBERS,    /* the cause names no member, or all members of the symptom */
	EXPLAINS_SAME_SUBJECT,    /* on any member */
	EXPLAINS_LESS_SEVERE,     /* as EXPLAINS_SAME_MEMBERS, but only the less severe ones */
	EXPLAINS_ALL_LESS_SEVERE, /* as EXPLAINS_SAME_MEMBERS, and also all less severe problems that do not list it */
};

enum { PROBLEM_CAUSES_MAX = 8 };

extern const struct problem_info {
	const char *code; /* in `status`, in metrics and between versions, so it never changes */
	enum severity severity;
	const char *doctor_item; /* a name from cmd/doctor/checklist.c */
	/* Always; otherwise the detection decides. A job degrades only for the program's own faults, because a service
	 * outside must not hold up an upgrade. */
	bool degrades;
	bool is_critical_if_degrading;

	const char *remedy;         /* NULL if it depends on the case, so that the detection gives it */
	enum pod_remedy pod_remedy; /* replaces `remedy` for a server with a `kubernetes` block */
	bool remedy_writes;         /* it needs a quorum, and a voter */
	bool drill_explains;        /* during an isolation, the remedy is to wait */

	enum problem_kind causes[PROBLEM_CAUSES_MAX]; /* the first one that is present counts */
	enum problem_scope explains;

	enum problem_reporter reporter; /* a server ignores an agent's report of REPORTED_BY_SERVER */
	enum job_rule job;
	const char *summary; /* of a job; the subject and the cause follow */
} problem_kinds[PROBLEM_KINDS];

enum problem_kind problem_kind_of(const char *code); /* or PROBLEM_UNKNOWN, which is 0 */
enum problem_kind job_kind_of(const char *code);     /* likewise, but only the problems of jobs are known */

/* `is_critical`: the problem's own check has found that, as with JOB_CRITICAL. */
enum severity problem_severity(enum problem_kind kind, bool degrades, bool is_critical);
const char *problem_remedy(enum problem_kind kind); /* the table's, for a pod if those are selected */

const char *severity_name(enum severity severity); /* in JSON, in metrics and between versions */
enum severity severity_parse(const char *name);    /* an unknown name is a warning */

#endif
