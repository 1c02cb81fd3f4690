/* SPDX-License-Identifier: Apache-2.0 */
/* What `cluster status` prints: the JSON is a contract (peers.md "Status as JSON"). */
#include "api/status/cluster_problems.h"
#include "cmd/cluster/cluster_print.h"
#include "lib/test.h"

#include "base/clock.h"

#include <stdlib.h>
#include <string.h>

static Pb__ClusterMember member(uint64_t id, const char *name, enum cluster_state state)
{
	Pb__ClusterMember m = PB__CLUSTER_MEMBER__INIT;

	m.id = id;
	m.name = name;
	m.role_number = id == 1 ? CLUSTER_LEADER : CLUSTER_FOLLOWER;
	m.role = cluster_role_names[m.role_number];
	m.voter = true;
	m.state_number = state;
	m.state = cluster_state_names[state];
	m.peer_address = "h:1";
	m.api_address = "h:2";
	m.applied = 7;
	m.version = "0.1.0";
	m.x509_authority = "ab";
	m.disk_free_mb = 5000;
	m.peer_key = "5f";
	return m;
}

static void print_json(FILE *out, const struct status_report *report)
{
	OWN_BUF json = { 0 };

	status_report_put_json(&json, report);
	print_document(out, J_FROM(&json));
}

static void print_text(FILE *out, const struct status_report *report)
{
	cluster_print_status(out, report, STATUS_USUAL);
}

static char *printed(void (*print)(FILE *, const struct status_report *), const Pb__ClusterStatus *status)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__ClusterStatus concluded = *status;
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	cluster_conclude(arena, &concluded, false);
	print(out, &(struct status_report){ &concluded, .now_s = clock_wall_s() });
	fclose(out);
	return text;
}

TEST(status_as_json)
{
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
	Pb__ClusterMember one = member(1, "n\"1", STATE_UP), *members[1] = { &one };
	char *text;

	one.x509_ca_expires_at = 1000000000;
	one.last_contact_ms = -1;
	one.lag_ms = 20;
	status.quorum = true;
	status.cluster_id = "c";
	status.trust_domain = "example.org";
	status.epoch = 1;
	status.node = "n1";
	status.leader = "";
	status.term = 4;
	status.voters = 3;
	status.revision = UINT64_C(9007199254740993);
	status.signing_budget_s = 3600;
	status.reattestable_agents = 2;
	status.reattestable_agents_end = 1000000000;
	status.members = members;
	status.n_members = 1;
	text = printed(print_json, &status);
	CHECK_STR(text,
		  "{\"cluster_id\":\"c\",\"trust_domain\":\"example.org\",\"epoch\":1,\"node\":\"n1\",\"leader\":\"\","
		  "\"term\":4,"
		  "\"quorum\":true,\"voters\":3,\"survives\":0,\"revision\":9007199254740993,\"signing_budget_s\":3600,"
		  "\"reattestable_agents\":2,\"reattestable_agents_end\":\"2001-09-09T01:46:40Z\","
		  "\"members\":[{\"id\":1,\"name\":\"n\\\"1\",\"role\":\"leader\",\"voter\":true,\"state\":\"up\","
		  "\"peer_address\":\"h:1\",\"api_address\":\"h:2\",\"applied\":7,\"lag\":0,\"last_contact_ms\":-1,"
		  "\"version\":\"0.1.0\",\"x509_authority\":\"ab\",\"x509_ca_expires_at\":\"2001-09-09T01:46:40Z\","
		  "\"disk_free_mb\":5000,\"peer_key\":\"5f\",\"former_peer_key\":\"\",\"clock_ahead_ms\":0,"
		  "\"healthy\":true,\"lag_ms\":20,\"disk_wait_ms\":0,\"apply_wait_ms\":0,\"sign_wait_ms\":0}],"
		  "\"health\":\"degraded\",\"problems\":[{\"code\":\"ca_expires\",\"members\":[\"n\\\"1\"],"
		  "\"text\":\"the CA of n\\\"1 has expired\","
		  "\"remedy\":\"Check the member's log to see why its CA was not rotated.\","
		  "\"degrades\":true,\"severity\":\"critical\"}]}\n");
	free(text);
}

/* One warning for each thing, and none without. */
TEST(status_warns)
{
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
	Pb__ClusterMember one = member(1, "n1", STATE_UP), two = member(2, "n2", STATE_UP),
			  gone = member(3, "n3", STATE_REMOVED);
	Pb__ClusterMember *members[] = { &one, &two, &gone };
	int64_t now_s = clock_wall_s();
	char *text;

	status.leader = "n1";
	status.quorum = true;
	status.voters = 3;
	status.members = members;
	status.n_members = 3;
	gone.version = "0.0.1";
	one.x509_ca_issued_at = now_s - 10 * 3600; /* a CA of a day, not due yet */
	one.x509_ca_expires_at = now_s + 14 * 3600;
	text = printed(print_text, &status);
	assert_null(strstr(text, "Warning"));
	assert_ptr_equal(strstr(text, "Health           : healthy\n"), text);
	assert_null(strstr(text, "Need a leader"));
	free(text);

	status.quorum = false;
	status.voters = 2;
	one.x509_ca_issued_at = now_s - 240 * 3600;
	one.x509_ca_expires_at = now_s + 3600;
	one.former_peer_key = "4e";
	one.clock_ahead_ms = -1500;
	one.lag = 1001;
	one.state_number = STATE_LAGGING;
	one.holds_back = true;
	one.api_unreachable = "connection refused";
	status.differs = "the states of 'n1' and 'n2' differ";
	two.state_number = STATE_UNREACHABLE;
	two.asked = "it has contact with a leader";
	status.reattestable_agents = 3;
	status.reattestable_agents_end = now_s - 5; /* it has just ended */
	two.version = "0.2.0";
	text = printed(print_text, &status);
	assert_ptr_equal(strstr(text, "Health           : no quorum\n"), text);
	assert_non_null(strstr(text, " s\n  Remedy: Start the voters that are down."));
	assert_true(strstr(text, "the clock of n1") < strstr(text, "a cluster of two")); /* advice comes last */
	assert_non_null(strstr(text, "a cluster of two voters cannot survive a failure"));
	assert_non_null(strstr(text, "n2 cannot be reached"));
	assert_non_null(strstr(text, "leader check at the API port of n2: it has contact with a leader"));
	assert_non_null(strstr(text, "Need a leader    : 3 agents (those that renew by re-attesting); the earliest "
				     "SVID expires in 0 s\n"));
	assert_non_null(strstr(text, "Warning: the states of 'n1' and 'n2' differ\n"));
	assert_non_null(strstr(text, "n1 is up, but this node cannot reach its API address h:2 "
				     "(connection refused)"));
	assert_non_null(strstr(text, "n1 lags by 1001 changes"));
	assert_non_null(strstr(text, "the CA of n1 was not rotated on schedule"));
	assert_non_null(strstr(text, "n1 (version 0.1.0) does not support all features of the other members"));
	assert_non_null(strstr(text, "the clock of n1 is 1500 ms behind"));
	assert_non_null(strstr(text, "different versions"));
	assert_non_null(strstr(text, "the previous peer key of n1 stays valid until"));
	assert_null(strstr(text, "n3 cannot"));
	assert_null(strstr(text, "remove ")); /* a removal needs quorum */
	free(text);
}

static const char *outcome(const Pb__ClusterStatus *status)
{
	return status->n_problems == 0 ? "none" : status->problems[0]->degrades ? "degrades" : "warning";
}

TEST(the_disk_needs_room_for_the_logs_and_a_copy_of_the_state)
{
	static const struct {
		uint64_t free_mb;
		int64_t state_mb;
		const char *outcome;
	} cases[] = {
		{ 900, 0, "none" },    { 200, 50, "none" },   { 2000, 3000, "warning" },
		{ 100, 0, "warning" }, { 20, 0, "degrades" }, { 0, 0, "none" },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;

		cluster_check_disk(arena, &status, "n1", cases[i].free_mb, cases[i].state_mb << 20);
		CHECK_STR(outcome(&status), cases[i].outcome);
	}
}

TEST(a_ca_is_reported_once_its_successor_is_late)
{
	enum { HOUR = 3600, DAY = 24 * HOUR };
	static const struct {
		int64_t ttl_s, left_s;
		const char *outcome;
	} cases[] = {
		{ DAY, 4 * HOUR - 10, "none" },
		{ DAY, 3 * HOUR, "degrades" },
		{ 600, 90, "none" },
		{ 600, 60, "degrades" },
		{ 60, 0, "degrades" },
		{ 90 * DAY, 7 * DAY - 10, "none" },
		{ 365 * DAY, 7 * DAY - 10, "none" },
		{ 365 * DAY, 6 * DAY, "warning" },
		{ 365 * DAY, HOUR, "degrades" },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
		int64_t expires_s = clock_wall_s() + cases[i].left_s;

		cluster_check_ca(arena, &status, NULL, expires_s - cases[i].ttl_s, expires_s);
		CHECK_STR(outcome(&status), cases[i].outcome);
	}
}

TEST(status_blames_the_clock_that_differs_from_the_others)
{
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
	Pb__ClusterMember one = member(1, "n1", STATE_UP), two = member(2, "n2", STATE_UP),
			  three = member(3, "n3", STATE_UP);
	Pb__ClusterMember *members[] = { &one, &two, &three };
	char *text;

	status.quorum = true;
	status.voters = 3;
	status.members = members;
	status.n_members = 3;
	two.clock_ahead_ms = three.clock_ahead_ms = -5000;
	text = printed(print_text, &status);
	assert_non_null(strstr(text, "the clock of n1 is 5000 ms ahead"));
	assert_null(strstr(text, "the clock of n2"));
	free(text);
}

TEST(status_shows_each_ca)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
	const struct status_report report = { &status, .now_s = 1000000000 };
	const Pb__NodeCa cas[] = {
		{ .node = "n1", "a", 1000003600, "" },
		{ .node = "n2", "b", 1000000090, "c" },
		{ .node = "n3", "d", 1000000090, "e", 1 },
		{ .node = "n4", "", 0, "f", 1000000045 },
		{ .node = "n5", "", 0, "" },
		{ .node = "n6", "g", 1000000000, "" },
	};
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	for (size_t i = 0; i < sizeof cas / sizeof *cas; i++)
		*cluster_add_ca(arena, &status, "") = cas[i];
	print_text(out, &report);
	print_json(out, &report);
	fclose(out);
	assert_non_null(strstr(text, "CA               : n1: expires in 1h, at 2001-09-09T02:46:40Z\n"));
	assert_non_null(strstr(text, "n2: expires in 1m30s, at 2001-09-09T01:48:10Z; the next CA is prepared\n"));
	assert_non_null(strstr(text, "n3: expires in 1m30s, at 2001-09-09T01:48:10Z; the next CA is propagating\n"));
	assert_non_null(strstr(text, "n4: does not sign yet: agents need 45s to get its CA\n"));
	assert_non_null(strstr(text, "n5: has no CA yet\n"));
	assert_non_null(strstr(text, "n6: expired at 2001-09-09T01:46:40Z\n"));
	assert_non_null(strstr(text, "{\"node\":\"n4\",\"state\":\"pending\",\"authority_id\":\"\",\"expires_at\":\"\","
				     "\"next_authority_id\":\"f\",\"next_may_sign_at\":\"2001-09-09T01:47:25Z\"}"));
	assert_non_null(strstr(text, "{\"node\":\"n6\",\"state\":\"expired\","));
	free(text);
}
