/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DOCTOR_CHECKLIST_H
#define CMD_DOCTOR_CHECKLIST_H

#include "base/arena.h"
#include "config/config.h"
#include "diagnostics.pb-c.h"

/* The items of docs/deploy/production-checklist.md, and their evaluation. Nothing here calls a server or prints. */

/* In the order of severity. */
enum result { RESULT_OK, RESULT_SKIPPED, RESULT_UNKNOWN, RESULT_WARNING, RESULT_FAILURE, RESULTS };

struct evidence {
	const Pb__ClusterStatus *status; /* without members for a single server */
	Pb__MemberDiagnostics **members; /* each has its facts, or the reason why not */
	size_t n_members;
};

struct doctor_finding {
	enum result result; /* RESULT_OK: it is only a note */
	const char *code; /* of the problem in the status; "": the check found it itself */
	const char *text, *remedy;
	struct strings members; /* none: it concerns the cluster, or a single server */
	bool skipped;
};

struct assessment;

struct checklist_item {
	const char *name;  /* scripts rely on it */
	const char *title; /* what holds if the item is fulfilled */
	const char *page;  /* in the manual */
	/* An item without these, and without a problem in base/problem_table.h, is for the operator to check. */
	void (*check_cluster)(struct assessment *assessment);
	void (*check_member)(struct assessment *assessment, const Pb__NodeFacts *facts);
};

extern const struct checklist_item checklist[];
extern const size_t n_checklist;

bool checklist_is_manual(const struct checklist_item *item);

/* The result of one item. */
struct assessment {
	const struct checklist_item *item;
	enum result result;
	struct doctor_finding *findings;
	size_t n_findings;
	struct strings unchecked; /* members that did not report */

	/* For the check's functions. */
	const struct evidence *evidence;
	struct arena *arena;
	struct strings skips;
	const char *member; /* whom a new finding concerns; NULL or "": nobody in particular */
};

/* For a check: adds a finding, or adds the present member to an equal finding. */
void assessment_add(struct assessment *assessment, enum result result, const char *remedy, const char *format, ...)
	__attribute__((format(printf, 4, 5)));

/* Returns n_checklist assessments. `skips` has the accepted findings, as ITEM or ITEM:MEMBER. */
struct assessment *checklist_assess(const struct evidence *evidence, struct strings skips, struct arena *arena);

#endif
