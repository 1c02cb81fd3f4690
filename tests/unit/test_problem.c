/* SPDX-License-Identifier: Apache-2.0 */
/* The rules that each row of base/problem_table.h must keep. */
#include "base/problem.h"
#include "lib/test.h"

TEST(codes_are_unique_and_jobs_have_their_texts)
{
	for (enum problem_kind kind = 0; kind < PROBLEM_KINDS; kind++) {
		const struct problem_info *info = &problem_kinds[kind];

		CHECK_NUM(problem_kind_of(info->code), kind);
		CHECK((info->job != JOB_NONE) == (info->summary != NULL));
		CHECK(info->remedy != NULL || (info->job == JOB_NONE && info->pod_remedy == NO_POD_REMEDY));
	}
}

TEST(a_report_of_jobs_cannot_name_another_problem)
{
	CHECK_NUM(job_kind_of("data_lost"), PROBLEM_DATA_LOST);
	CHECK_NUM(job_kind_of("no_quorum"), PROBLEM_UNKNOWN);
	CHECK_NUM(job_kind_of("from_a_later_version"), PROBLEM_UNKNOWN);
}

/* A problem can list itself only if it explains less severe ones. */
static void check_causes(enum problem_kind kind, unsigned depth)
{
	const struct problem_info *info = &problem_kinds[kind];

	CHECK(depth < PROBLEM_KINDS);
	for (size_t i = 0; i < PROBLEM_CAUSES_MAX && info->causes[i] != PROBLEM_UNKNOWN; i++)
		if (info->causes[i] != kind || info->explains != EXPLAINS_LESS_SEVERE)
			check_causes(info->causes[i], depth + 1);
}

/* In a cycle, each problem would have a cause, and none would alert. */
TEST(causes_have_no_cycle)
{
	for (enum problem_kind kind = 0; kind < PROBLEM_KINDS; kind++)
		check_causes(kind, 0);
}
