/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the checks of checklist.c, groups equal findings of several members, and applies -skip. */
#include "cmd/doctor/checklist.h"

#include "base/problem.h"
#include "base/string_list.h"

#include <string.h>

static bool claims(const struct checklist_item *item, enum problem_kind kind)
{
	return strcmp(problem_kinds[kind].doctor_item, item->name) == 0;
}

bool checklist_is_manual(const struct checklist_item *item)
{
	for (enum problem_kind kind = 0; kind < PROBLEM_KINDS; kind++)
		if (claims(item, kind))
			return false;
	return item->check_cluster == NULL && item->check_member == NULL;
}

static void add_name(struct arena *arena, struct strings *names, const char *name)
{
	if (strings_have(names, name))
		return;
	ARENA_PUSH(arena, names->items, names->n, name);
}

/* `member` may be NULL. */
static bool is_skipped(const struct assessment *assessment, const char *member)
{
	const char *name = assessment->item->name;

	return strings_have(&assessment->skips, name) ||
	       (member != NULL &&
		strings_have(&assessment->skips, arena_printf(assessment->arena, "%s:%s", name, member)));
}

static struct doctor_finding *find_or_add(struct assessment *assessment, const struct doctor_finding *finding)
{
	for (size_t i = 0; i < assessment->n_findings; i++) {
		struct doctor_finding *other = &assessment->findings[i];

		if (other->result == finding->result && other->skipped == finding->skipped &&
		    strcmp(other->text, finding->text) == 0 && strcmp(other->remedy, finding->remedy) == 0)
			return other;
	}
	assessment->findings =
		arena_grow(assessment->arena, assessment->findings, assessment->n_findings, sizeof *finding);
	assessment->findings[assessment->n_findings] = *finding;
	return &assessment->findings[assessment->n_findings++];
}

void assessment_add(struct assessment *assessment, enum result result, const char *remedy, const char *format, ...)
{
	const char *member = assessment->member != NULL && assessment->member[0] != '\0' ? assessment->member : NULL;
	struct doctor_finding finding = { result, "", .remedy = remedy, .skipped = is_skipped(assessment, member) };
	struct doctor_finding *added;
	va_list args;

	va_start(args, format);
	finding.text = arena_vprintf(assessment->arena, format, args);
	va_end(args);
	added = find_or_add(assessment, &finding);
	if (member != NULL)
		add_name(assessment->arena, &added->members, member);
}

/* --- the problems of `status` --- */

static void add_problem(struct assessment *assessment, const Pb__ClusterProblem *problem)
{
	struct doctor_finding finding = { problem->degrades ? RESULT_FAILURE : RESULT_WARNING, problem->code,
					  problem->text, problem->remedy, .skipped = is_skipped(assessment, NULL) };
	struct doctor_finding *added;

	if (problem_kind_of(problem->code) == PROBLEM_ORPHANED_AUTHORITY)
		finding.result = RESULT_OK;
	for (size_t i = 0; i < problem->n_members; i++)
		finding.skipped |= is_skipped(assessment, problem->members[i]);
	added = find_or_add(assessment, &finding);
	for (size_t i = 0; i < problem->n_members; i++)
		add_name(assessment->arena, &added->members, problem->members[i]);
}

/* --- one item --- */

static void run_checks(struct assessment *assessment)
{
	const struct evidence *evidence = assessment->evidence;
	const struct checklist_item *item = assessment->item;

	for (size_t i = 0; i < evidence->status->n_problems; i++)
		if (claims(item, problem_kind_of(evidence->status->problems[i]->code)))
			add_problem(assessment, evidence->status->problems[i]);
	if (item->check_cluster != NULL)
		item->check_cluster(assessment);
	for (size_t i = 0; i < evidence->n_members && item->check_member != NULL; i++) {
		const Pb__MemberDiagnostics *member = evidence->members[i];

		assessment->member = member->name;
		if (member->facts != NULL)
			item->check_member(assessment, member->facts);
		else if (!is_skipped(assessment, member->name))
			add_name(assessment->arena, &assessment->unchecked, member->name);
	}
}

static enum result conclude(const struct assessment *assessment)
{
	enum result worst = assessment->unchecked.n > 0 ? RESULT_UNKNOWN : RESULT_OK;

	if (is_skipped(assessment, NULL))
		return RESULT_SKIPPED;
	for (size_t i = 0; i < assessment->n_findings; i++) {
		enum result result = assessment->findings[i].skipped ? RESULT_SKIPPED : assessment->findings[i].result;

		if (result > worst)
			worst = result;
	}
	return worst;
}

struct assessment *checklist_assess(const struct evidence *evidence, struct strings skips, struct arena *arena)
{
	struct assessment *all = arena_alloc(arena, n_checklist * sizeof *all);

	for (size_t i = 0; i < n_checklist; i++) {
		all[i] = (struct assessment){ &checklist[i], .evidence = evidence, .arena = arena, .skips = skips };
		run_checks(&all[i]);
		all[i].result = conclude(&all[i]);
	}
	return all;
}
