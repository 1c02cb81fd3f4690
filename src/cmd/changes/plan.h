/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_PLAN_H
#define CMD_CHANGES_PLAN_H

#include "cli/cli.h"

#include "objects.pb-c.h"

/* A plan is a list of conditional writes, which `apply` and `history undo` make in the client.
 *
 *   struct plan plan = { .arena = cli->arena };
 *   plan_add(&plan, (struct plan_step){ .kind = ..., .name = ..., .before = ..., .after = ... });
 *   TRY(plan_check(cli, &plan, err));
 *   plan_print(stdout, &plan, yes);
 *   TRY(plan_refuse_problems(&plan, err));
 *   TRY(plan_confirm(cli, &plan, yes, err));
 *   TRY(plan_write(cli, &plan, err));
 *   plan_print_result(stdout, &plan);
 *   return plan_flush_result(&plan, err);
 *
 * plan.c builds a plan, plan_print.c prints it, and plan_write.c talks to the server. */

enum plan_action { PLAN_CREATE, PLAN_CHANGE, PLAN_DELETE, PLAN_ACTIONS };

enum step_state {
	STEP_PENDING,
	STEP_UNCHANGED, /* the object already has the new content */
	STEP_PROBLEM,   /* it prevents the whole plan */
	STEP_SKIPPED,   /* it has a problem, and the plan continues without it */
	STEP_KEPT,      /* a deletion that the user has not asked for; it is only reported */
	STEP_WRITTEN,
};

struct plan_step {
	Pb__ObjectKind kind;
	const char *name;
	const Pb__ObjectValue *before, *after; /* NULL: the object does not exist. At least one is set. */
	ProtobufCBinaryData expected;          /* if it is empty, plan_add computes it from `before` */
	uint64_t record;                       /* ObjectWrite.record */
	const char *place;                     /* where the step comes from, such as FILE:LINE; may be NULL */

	/* A caller may add a step as STEP_PROBLEM or STEP_SKIPPED, with a `problem`. Such a step is never sent. */
	enum step_state state;
	const char *problem;           /* in words, without the object's name */
	Pb__WriteProblem__Cause cause; /* of a problem that the server has found */
	const char *other;             /* WriteProblem.other */
};

struct plan {
	struct arena *arena;
	struct plan_step *steps; /* no object occurs twice */
	size_t n;
	size_t unchanged; /* objects that the caller has found equal, and has not added */
	const char *set;  /* with planned_at, as in CompareAndSetRequest; may be NULL */
	uint64_t planned_at;
	const char *risk; /* a sentence that the user must confirm, also without a terminal; may be NULL */

	size_t parts;              /* set by plan_check: the number of requests */
	uint64_t change, revision; /* set by plan_write; 0: unknown */
};

/* The values are not copied. A step whose `before` and `after` have the same content is still added. */
void plan_add(struct plan *plan, struct plan_step step);
/* Sorts the steps into the order of writing: bundles, relationships, entries, then deletions in the reverse order. */
void plan_sort(struct plan *plan);

enum plan_action plan_action(const struct plan_step *step);
size_t plan_count(const struct plan *plan, enum step_state state);
void plan_add_risk(struct plan *plan, const char *sentence);
void plan_set_problem(struct plan_step *step, Pb__WriteProblem__Cause cause, const char *other, const char *text);

/* --- printing --- */

const char *plan_kind_name(Pb__ObjectKind kind); /* "entry" */

/* The rights that an entry has beyond its identity, as " (admin, trusts a.org)". Empty for none, and for NULL. */
const char *plan_entry_rights(const Pb__Entry *entry, struct arena *arena);
/* Whether the step writes such an entry, or an object of another kind. */
bool plan_step_grants(const struct plan_step *step, struct arena *arena);

/* Prints a line that begins with +, ~ or -, and for a change the fields that differ. With `details`, it also prints
 * the fields of a created or deleted object. */
void plan_print_step(FILE *out, const struct plan_step *step, bool details);
/* Prints the steps that are pending or have a problem. A long plan has fewer details. On a terminal, it has only the
 * first steps of each action, and all steps that grant rights. If plan_confirm will ask, only deletions are
 * omitted: an ordinary entry also grants rights if its SPIFFE ID is in admin_ids, which a client cannot know. */
void plan_print(FILE *out, const struct plan *plan, bool yes);
/* "create 1, change 2, delete 0", of the same steps. */
const char *plan_summary(const struct plan *plan);
/* "Created 1, changed 2, deleted 0, unchanged 40 (change 12, revision 8813)", of the written steps. */
void plan_print_result(FILE *out, const struct plan *plan);

/* Appends a step as a JSON object: action, kind, name, place, state, problem, fields, before and after. */
void plan_step_json(struct buf *out, const struct plan_step *step);
/* Prints a JSON object with the steps, their counts, and the result. `members` (base/json_writer.h) may be NULL. */
void plan_print_json(FILE *out, const struct plan *plan, struct buf *members);

/* Says on standard error which workloads lose an identity through the pending steps, or get another default one. If the
 * steps widen access, that becomes a risk of the plan. */
enum code plan_warn_of_workloads(struct cli *cli, struct plan *plan, struct err *err);
/* Lists the steps with a problem on standard error. FAILED_PRECONDITION if there is one. */
enum code plan_refuse_problems(const struct plan *plan, struct err *err);
/* Fails if the plan could not be printed. Then calls cli_confirm, unless `yes` is set. A plan without a risk does just
 * what the command line says, so it is only offered for review on a terminal. */
enum code plan_confirm(struct cli *cli, const struct plan *plan, bool yes, struct err *err);
/* After the result of a successful plan_write: if it could not be printed, the error says that the plan was written. */
enum code plan_flush_result(const struct plan *plan, struct err *err);

/* --- the server --- */

/* Sets `planned_at`; call it before the plan's first read. UNIMPLEMENTED: the server has no CompareAndSet. */
enum code plan_begin(struct cli *cli, struct plan *plan, struct err *err);
/* Sorts the plan and checks it with dry runs, which can turn a pending step into STEP_UNCHANGED or STEP_PROBLEM.
 * A problem is no error. UNIMPLEMENTED: the server has no CompareAndSet. */
enum code plan_check(struct cli *cli, struct plan *plan, struct err *err);
/* After plan_check: skips each step with a problem, and each step that depends on a skipped one. */
enum code plan_skip_problems(struct cli *cli, struct plan *plan, struct err *err);
/* Lists the skipped and the kept steps on standard error. */
void plan_print_skipped(const struct plan *plan);

/* Writes the pending steps: in one request if they fit, else in parts. After a failure, the error says how much was
 * written, and cli->exit_code is 2 if the outcome of a request is unknown. Ctrl-C stops it after that request.
 * ABORTED: an object or the set has changed since the plan was made. */
enum code plan_write(struct cli *cli, struct plan *plan, struct err *err);

#endif
