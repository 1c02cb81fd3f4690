/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/setup/restart_turn.h"
#include "lib/test.h"

enum { N = 4, MINUTE_MS = 60 * 1000 };

/* The voters n1, n2 and n3 and the spare n4, as `node` sees them. Members that are not up have been silent for
 * `silent_ms`. Returns "restart", or the reason to wait, or the error. */
static const char *decision(char *node, char *const *states, uint32_t survives, int64_t silent_ms, int64_t unchanged_ms)
{
	static char *const names[N] = { "n1", "n2", "n3", "n4" };
	static char text[1024];
	OWN_STRUCT(arena) arena = arena_new();
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
	Pb__ClusterMember rows[N], *members[N];
	struct err err = { 0 };
	const char *wait;

	for (size_t i = 0; i < N; i++) {
		rows[i] = (Pb__ClusterMember)PB__CLUSTER_MEMBER__INIT;
		rows[i].name = names[i];
		rows[i].state = states[i];
		rows[i].voter = i < 3;
		rows[i].last_contact_ms = silent_ms;
		members[i] = &rows[i];
	}
	status.node = node;
	status.quorum = true;
	status.survives = survives;
	status.members = members;
	status.n_members = N;
	if (restart_check_members(&status, unchanged_ms, arena, &wait, &err) != CODE_OK)
		wait = err.text;
	snprintf(text, sizeof text, "%s", wait != NULL ? wait : "restart");
	return text;
}

TEST(a_restart_waits_a_minute_for_a_voter_and_then_protects_the_quorum)
{
	static const char refusal[] =
		"not all cluster members are up: n2; restarting this node would cause quorum loss";
	char *const states[N] = { "up", "unreachable", "up", "removed" };

	CHECK_STR(decision("n1", states, 0, MINUTE_MS - 1, MINUTE_MS - 1), "not all cluster members are up: n2");
	CHECK_STR(decision("n1", states, 0, MINUTE_MS, 0), refusal);
	CHECK_STR(decision("n1", states, 0, -1, MINUTE_MS), refusal);
	CHECK_STR(decision("n1", states, 1, MINUTE_MS, 0), "restart");
}

TEST(an_unhealthy_node_may_restart_at_once)
{
	CHECK_STR(decision("n1", (char *[]){ "unhealthy", "up", "up", "up" }, 0, 0, 0), "restart");
}

TEST(members_without_a_vote_do_not_count_for_the_quorum)
{
	CHECK_STR(decision("n1", (char *[]){ "up", "up", "removed", "unreachable" }, 0, MINUTE_MS, 0), "restart");
	CHECK_STR(decision("n4", (char *[]){ "up", "up", "unreachable", "up" }, 0, MINUTE_MS, 0), "restart");
}
