/* SPDX-License-Identifier: Apache-2.0 */
/* The list of steps. */
#include "cmd/changes/plan.h"

#include "bundle/bundle_facts.h"
#include "store/object.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

void plan_add(struct plan *plan, struct plan_step step)
{
	assert(step.before != NULL || step.after != NULL);
	if (step.expected.len == 0 && step.before != NULL) {
		OWN_STRUCT(arena) scratch = arena_new();

		step.expected = object_digest(step.before, scratch);
		step.expected.data = arena_memdup(plan->arena, step.expected.data, step.expected.len);
	}
	ARENA_PUSH(plan->arena, plan->steps, plan->n, step);
}

enum plan_action plan_action(const struct plan_step *step)
{
	if (step->after == NULL)
		return PLAN_DELETE;
	return step->before == NULL ? PLAN_CREATE : PLAN_CHANGE;
}

/* An object is written before those that need it, and deleted after them. */
static int phase(const struct plan_step *step)
{
	enum { LAST = 7 };
	int rank = 3;

	if (step->kind == PB__OBJECT_KIND__BUNDLE)
		rank = 0;
	else if (step->kind == PB__OBJECT_KIND__RELATIONSHIP)
		rank = 1;
	else if (step->kind == PB__OBJECT_KIND__ENTRY)
		rank = 2;
	/* A refresh would fill an emptied bundle again while its relationship exists. */
	if (step->kind == PB__OBJECT_KIND__BUNDLE && plan_action(step) == PLAN_CHANGE &&
	    !bundle_has_keys(step->after->bundle))
		return LAST;
	return step->after != NULL ? rank : LAST - rank;
}

static int by_phase(const void *left, const void *right)
{
	const struct plan_step *a = left, *b = right;

	if (phase(a) != phase(b))
		return phase(a) - phase(b);
	if (plan_action(a) != plan_action(b))
		return (int)plan_action(a) - (int)plan_action(b);
	return strcmp(a->name, b->name);
}

void plan_sort(struct plan *plan)
{
	if (plan->n > 0)
		qsort(plan->steps, plan->n, sizeof *plan->steps, by_phase);
}

size_t plan_count(const struct plan *plan, enum step_state state)
{
	size_t n = 0;

	for (size_t i = 0; i < plan->n; i++)
		n += plan->steps[i].state == state;
	return n;
}

void plan_add_risk(struct plan *plan, const char *sentence)
{
	plan->risk = plan->risk == NULL ? sentence : arena_printf(plan->arena, "%s %s", plan->risk, sentence);
}

void plan_set_problem(struct plan_step *step, Pb__WriteProblem__Cause cause, const char *other, const char *text)
{
	step->state = STEP_PROBLEM;
	step->cause = cause;
	step->other = other;
	step->problem = text;
}
