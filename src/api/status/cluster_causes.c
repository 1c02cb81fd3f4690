/* SPDX-License-Identifier: Apache-2.0 */
/* A cause is at least as severe as its symptom, and the causes in base/problem_table.h have no cycle. So the most
 * severe problem of a status always leads to an alert of that severity. */
#include "api/status/cluster_causes.h"

#include "api/status/cluster_problems.h"
#include "base/string_list.h"
#include "config/config.h"

#include <string.h>

static bool covers_members(const Pb__ClusterProblem *cause, const Pb__ClusterProblem *symptom)
{
	const struct strings members = { .items = cause->members, .n = cause->n_members };

	for (size_t i = 0; i < symptom->n_members && members.n > 0; i++)
		if (!strings_have(&members, symptom->members[i]))
			return false;
	return true;
}

/* The problems of agents have causes on the agents' machines. */
static bool is_of_agents(const Pb__ClusterProblem *problem)
{
	return strcmp(problem->subject, AGENTS_SUBJECT) == 0;
}

static bool explains(const Pb__ClusterProblem *cause, const Pb__ClusterProblem *symptom, enum problem_scope scope)
{
	enum severity of_cause = severity_parse(cause->severity), of_symptom = severity_parse(symptom->severity);

	if (is_of_agents(cause) || is_of_agents(symptom) ||
	    (scope == EXPLAINS_LESS_SEVERE ? of_cause <= of_symptom : of_cause < of_symptom))
		return false;
	return scope == EXPLAINS_SAME_SUBJECT ? strcmp(cause->subject, symptom->subject) == 0
					      : covers_members(cause, symptom);
}

static bool has_cause(const Pb__ClusterStatus *status, const Pb__ClusterProblem *symptom, enum problem_kind cause,
		      enum problem_scope scope)
{
	for (size_t i = 0; i < status->n_problems; i++)
		if (strcmp(status->problems[i]->code, problem_kinds[cause].code) == 0 &&
		    explains(status->problems[i], symptom, scope))
			return true;
	return false;
}

static const char *cause_of(const Pb__ClusterStatus *status, const Pb__ClusterProblem *symptom)
{
	const enum problem_kind *causes = problem_kinds[problem_kind_of(symptom->code)].causes;

	for (enum problem_kind kind = 0; kind < PROBLEM_KINDS; kind++)
		if (problem_kinds[kind].explains == EXPLAINS_ALL_LESS_SEVERE &&
		    has_cause(status, symptom, kind, EXPLAINS_LESS_SEVERE))
			return problem_kinds[kind].code;
	for (size_t i = 0; i < PROBLEM_CAUSES_MAX && causes[i] != PROBLEM_UNKNOWN; i++)
		if (has_cause(status, symptom, causes[i], problem_kinds[causes[i]].explains))
			return problem_kinds[causes[i]].code;
	return "";
}

void cluster_find_causes(Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_problems; i++)
		status->problems[i]->cause = cause_of(status, status->problems[i]);
}
