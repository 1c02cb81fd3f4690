/* SPDX-License-Identifier: Apache-2.0 */
#include "base/problem.h"

#include <string.h>

const struct problem_info problem_kinds[PROBLEM_KINDS] = {
#define PROBLEM(name, ...) [PROBLEM_##name] = { __VA_ARGS__ },
#include "base/problem_table.h"
#undef PROBLEM
};

enum problem_kind problem_kind_of(const char *code)
{
	for (enum problem_kind kind = 0; kind < PROBLEM_KINDS; kind++)
		if (strcmp(problem_kinds[kind].code, code) == 0)
			return kind;
	return PROBLEM_UNKNOWN;
}

enum problem_kind job_kind_of(const char *code)
{
	enum problem_kind kind = problem_kind_of(code);

	return problem_kinds[kind].job != JOB_NONE ? kind : PROBLEM_UNKNOWN;
}

enum severity problem_severity(enum problem_kind kind, bool degrades, bool is_critical)
{
	const struct problem_info *info = &problem_kinds[kind];

	if (is_critical || (degrades && info->is_critical_if_degrading))
		return SEVERITY_CRITICAL;
	return degrades && info->severity == SEVERITY_ADVICE ? SEVERITY_WARNING : info->severity;
}

const char *problem_remedy(enum problem_kind kind)
{
	return pod_remedy(problem_kinds[kind].pod_remedy, problem_kinds[kind].remedy);
}

const char *severity_name(enum severity severity)
{
	static const char *const names[] = { "advice", "warning", "critical" };

	return names[severity];
}

enum severity severity_parse(const char *name)
{
	for (enum severity severity = SEVERITY_ADVICE; severity <= SEVERITY_CRITICAL; severity++)
		if (strcmp(name, severity_name(severity)) == 0)
			return severity;
	return SEVERITY_WARNING;
}
