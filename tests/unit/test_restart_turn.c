/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/setup/restart_turn.h"
#include "lib/test.h"
#include "raft/cluster_states.h"

enum { N = 4, MINUTE_MS = 60 * 1000 };

/* The voters n1, n2 and n3 and the spare n4, as `node` sees them. Members that are not up have been silent for
 * `silent_ms`. Returns "restart", or the reason to wait, or the error. */
static const char *decision(char *node, const enum cluster_state *states, uint32_t survives, int64_t silent_ms,
			    int64_t unchanged_ms)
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
		rows[i].state_number = states[i];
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
	const enum cluster_state states[N] = { STATE_UP, STATE_UNREACHABLE, STATE_UP, STATE_REMOVED };

	CHECK_STR(decision("n1", states, 0, MINUTE_MS - 1, MINUTE_MS - 1), "not all cluster members are up: n2");
	CHECK_STR(decision("n1", states, 0, MINUTE_MS, 0), refusal);
	CHECK_STR(decision("n1", states, 0, -1, MINUTE_MS), refusal);
	CHECK_STR(decision("n1", states, 1, MINUTE_MS, 0), "restart");
}

TEST(an_unhealthy_node_may_restart_at_once)
{
	CHECK_STR(decision("n1", (enum cluster_state[]){ STATE_UNHEALTHY, STATE_UP, STATE_UP, STATE_UP }, 0, 0, 0),
		  "restart");
}

TEST(members_without_a_vote_do_not_count_for_the_quorum)
{
	CHECK_STR(decision("n1", (enum cluster_state[]){ STATE_UP, STATE_UP, STATE_REMOVED, STATE_UNREACHABLE }, 0,
			   MINUTE_MS, 0),
		  "restart");
	CHECK_STR(decision("n4", (enum cluster_state[]){ STATE_UP, STATE_UP, STATE_UNREACHABLE, STATE_UP }, 0,
			   MINUTE_MS, 0),
		  "restart");
}

/* n1 is about to restart with version 0.7.0. Like the oldest servers, it reports the states only by name. */
static enum code check_versions(char *own, char *other, char *other_state, struct err *err)
{
	Pb__ClusterMember n1 = PB__CLUSTER_MEMBER__INIT, n2 = n1, *members[] = { &n2, &n1 };
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;

	status.node = n1.name = "n1";
	n1.version = own;
	n1.state = "up";
	n2.name = "n2";
	n2.version = other;
	n2.state = other_state;
	status.members = members;
	status.n_members = 2;
	return restart_check_versions(&status, "0.7.0", err);
}

TEST(an_upgrade_is_refused_while_a_member_is_too_old)
{
	struct err err = { 0 };

	CHECK_NUM(check_versions("0.6.0", "0.5.0", "unreachable", &err), CODE_FAILED_PRECONDITION);
	assert_non_null(strstr(err.text, "older than 0.6.0: n2 (0.5.0). First upgrade all members to 0.6.0, or stop"));
	CHECK_NUM(check_versions("0.3.0", "0.6.0", "up", &err), CODE_FAILED_PRECONDITION);
	assert_non_null(strstr(err.text, ": n1 (0.3.0). "));
}

TEST(removed_members_and_recent_or_unknown_versions_allow_an_upgrade)
{
	char *const versions[] = { "0.6.0", "0.7.0", "0.10.0", "1.0.0", "" };
	struct err err = { 0 };

	CHECK_NUM(check_versions("0.6.0", "0.3.0", "removed", &err), CODE_OK);
	for (size_t i = 0; i < sizeof versions / sizeof *versions; i++)
		CHECK_NUM(check_versions("0.6.0", versions[i], "up", &err), CODE_OK);
}

/* After all members were stopped and upgraded, except one that is missing. */
TEST(a_node_that_is_already_upgraded_may_restart)
{
	CHECK_NUM(check_versions("0.7.0", "0.3.0", "unreachable", &(struct err){ 0 }), CODE_OK);
}
