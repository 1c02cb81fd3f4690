/* SPDX-License-Identifier: Apache-2.0 */
/* When missing agents are a problem, and which agents the removal of a member cuts off. */
#include "api/status/agent_census.h"
#include "api/status/cluster_decode.h"
#include "cmd/cluster/cluster_stranded.h"
#include "lib/test.h"
#include "proto/pb.h"

TEST(only_the_loss_of_almost_all_agents_degrades_the_cluster)
{
	static const struct {
		struct agent_census census;
		const char *result;
	} cases[] = {
		{ { 0, 0 }, "none" },
		{ { 2, 1, .enrolled = 1 }, "none" },
		{ { 100, 9, .enrolled = 9 }, "none" },
		{ { 100, 75 }, "none" },
		{ { 100, 89, .expired = 89 }, "none" },
		{ { 4, 2, .enrolled = 2 }, "advice" },
		{ { 100, 10, .enrolled = 10, .expired = 10 }, "advice" },
		{ { 100, 76 }, "advice" },
		{ { 100, 89 }, "advice" },
		{ { 1, 1 }, "degrades" },
		{ { 100, 90 }, "degrades" },
		{ { 4, 4, .expired = 4 }, "degrades" },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;

		status.totals = pb_new(&pb__state_totals__descriptor, arena);
		agent_census_report(cases[i].census, arena, &status);
		CHECK_STR(status.n_problems == 0         ? "none"
			  : status.problems[0]->degrades ? "degrades"
							 : "advice",
			  cases[i].result);
	}
}

TEST(an_agent_depends_on_a_member_if_its_other_addresses_are_those_of_removed_members)
{
	static const struct {
		const char *servers[2];
		bool depends;
	} cases[] = {
		{ { "leaving:1" }, true },
		{ { "LEAVING.:1", "removed:1" }, true },
		{ { "leaving:1", "staying:1" }, false },
		{ { "leaving:1", "reused:1" }, false },
		{ { "leaving:1", "balancer:1" }, false },
		{ { "removed:1" }, false },
		{ { NULL }, false },
	};
	Pb__ClusterMember all[] = {
		{ .api_address = "leaving:1", .state_number = STATE_UP },
		{ .api_address = "removed:1", .state_number = STATE_REMOVED },
		{ .api_address = "reused:1", .state_number = STATE_REMOVED },
		{ .api_address = "reused:1", .state_number = STATE_UP },
		{ .api_address = "staying:1", .state_number = STATE_UP },
	};
	Pb__ClusterMember *members[] = { &all[0], &all[1], &all[2], &all[3], &all[4] };
	const Pb__ClusterStatus status = { .members = members, .n_members = 5 };

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		const Pb__AgentContact agent = { .servers = (const char **)cases[i].servers,
						 .n_servers = (size_t)(cases[i].servers[0] != NULL) +
							      (cases[i].servers[1] != NULL) };

		CHECK_NUM(agent_depends_on(&agent, &all[0], &status), cases[i].depends);
	}
}
