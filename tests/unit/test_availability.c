/* SPDX-License-Identifier: Apache-2.0 */
/* The rules of a node's state (availability.md V1 to V3) under a clock of the test's, and calls under each state. */
#include "agent.pb-c.h"
#include "base/clock.h"
#include "bundle.pb-c.h"
#include "ca/x509.h"
#include "entry.pb-c.h"
#include "lib/harness.h"
#include "lib/members.h"
#include "lib/pki.h"
#include "lib/test.h"
#include "node/address_check.h"
#include "node/availability.h"
#include "node/others.h"
#include "node/renewals.h"
#include "svid.pb-c.h"
#include "wire/header.h"

#include <unistd.h>

enum { S = 1000 };

/* A machine that is stepped every 200 ms; each step with a leader is a confirmed round too. */
struct course {
	struct availability_machine machine;
	struct availability_facts facts;
	bool lags; /* no round is confirmed */
};

static struct course begin(int64_t staleness_s, int64_t fresh_wall_ms)
{
	struct course course = { .facts = { .mono_ms = 50 * S,
					    .boot_ms = 70 * S,
					    .wall_ms = 1000000 * (int64_t)S,
					    .hears_leader = true,
					    .can_sign = true } };

	availability_machine_init(&course.machine, staleness_s * S, fresh_wall_ms);
	return course;
}

static void pass(struct course *course, int64_t ms)
{
	for (; ms >= 200; ms -= 200) {
		course->facts.mono_ms += 200;
		course->facts.boot_ms += 200;
		course->facts.wall_ms += 200;
		if (course->facts.hears_leader && !course->lags)
			availability_machine_fresh(&course->machine, course->facts.boot_ms, course->facts.wall_ms);
		availability_machine_step(&course->machine, &course->facts);
	}
}

#define CHECK_IN(course, want, want_open)                                                                              \
	do {                                                                                                           \
		CHECK_NUM((course).machine.state, want);                                                               \
		CHECK_NUM((course).machine.open, want_open);                                                           \
	} while (0)

TEST(a_joiner_is_out_until_it_is_led_and_confirmed)
{
	struct course course = begin(3600, 0);

	course.facts.hears_leader = false;
	pass(&course, 60 * S);
	CHECK_IN(course, NODE_OUT, false); /* never led: no budget, however long it waits */
	course.facts.hears_leader = true;
	availability_machine_step(&course.machine, &course.facts);
	CHECK_IN(course, NODE_OUT, false); /* nobody has confirmed anything */
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
}

TEST(without_an_authority_it_is_out_from_the_start)
{
	struct course course = begin(3600, 0);

	course.facts.can_sign = false;
	pass(&course, 30 * S);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why,
		  "it has no authority that agents can know yet, or a signing plugin does not answer");
	course.facts.can_sign = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	course.facts.can_sign = false; /* later it has 10 s to get one */
	pass(&course, 9 * S);
	CHECK_IN(course, NODE_LED, true);
	pass(&course, 2 * S);
	CHECK_IN(course, NODE_OUT, false);
}

TEST(V1_it_is_out_while_it_takes_a_copy)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	CHECK_IN(course, NODE_LED, true);
	course.facts.installing = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it takes a copy of the state");
	course.facts.installing = false;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	course.facts.installing = true; /* out and back once in 30 s: calls are refused, the port stays */
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, true);
}

TEST(V1_it_is_out_for_good_once_it_is_removed)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.installing = true;
	pass(&course, 200);
	course.facts.installing = false;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	course.facts.removed = true; /* the second time in 30 s: it does not come back */
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it is no member any more");
}

TEST(a_leader_that_has_gone_is_waited_for)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.hears_leader = false;
	pass(&course, 9 * S);
	CHECK_IN(course, NODE_LED, true);
	CHECK(!course.machine.leaderless);
	pass(&course, 1 * S);
	CHECK_IN(course, NODE_ALONE, true);
	CHECK(course.machine.leaderless);
	course.facts.hears_leader = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	CHECK(!course.machine.leaderless);
}

TEST(the_budget_ends)
{
	struct course course = begin(60, 0);

	pass(&course, 1 * S);
	course.facts.hears_leader = false;
	pass(&course, 59 * S);
	CHECK_IN(course, NODE_ALONE, true);
	CHECK_NUM(availability_machine_age_ms(&course.machine, course.facts.boot_ms, course.facts.wall_ms), 59 * S);
	pass(&course, 8 * S); /* over: calls wait, the port stays for 10 s */
	CHECK_IN(course, NODE_ALONE, true);
	pass(&course, 4 * S);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it hears no leader and its budget (max_staleness) is over");
	pass(&course, 600 * S);
	CHECK_IN(course, NODE_OUT, false);
	course.facts.hears_leader = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
}

TEST(no_budget_at_all_is_no_state_alone)
{
	struct course course = begin(0, 0);

	pass(&course, 1 * S);
	CHECK_IN(course, NODE_LED, true);
	course.facts.hears_leader = false;
	pass(&course, 9 * S);
	CHECK_IN(course, NODE_LED, true); /* and calls wait: nothing may be said */
	pass(&course, 2 * S);
	CHECK_IN(course, NODE_OUT, false);
}

TEST(the_budget_counts_over_a_restart_and_not_backwards)
{
	struct course course = begin(60, 1000000 * (int64_t)S - 30 * S);

	course.facts.hears_leader = false;
	pass(&course, 9 * S);
	CHECK_IN(course, NODE_OUT, false); /* a leader may come: it is not alone at once */
	pass(&course, 2 * S);
	CHECK_IN(course, NODE_ALONE, true);
	pass(&course, 31 * S);
	CHECK_IN(course, NODE_OUT, false);

	course = begin(60, 1000000 * (int64_t)S + 30 * S); /* written in the future: the clock went back */
	course.facts.hears_leader = false;
	pass(&course, 20 * S);
	CHECK_IN(course, NODE_OUT, false);
}

TEST(the_longer_clock_counts)
{
	struct course course = begin(60, 0);

	pass(&course, 1 * S);
	course.facts.hears_leader = false;
	course.facts.boot_ms += 40 * S; /* the machine slept, and its wall clock was set back by as much */
	CHECK_NUM(availability_machine_age_ms(&course.machine, course.facts.boot_ms, course.facts.wall_ms), 40 * S);
	course.facts.wall_ms += 50 * S;
	CHECK_NUM(availability_machine_age_ms(&course.machine, course.facts.boot_ms, course.facts.wall_ms), 50 * S);
	availability_machine_fresh(&course.machine, course.facts.boot_ms - 60 * S,
			    course.facts.wall_ms); /* an older round, late */
	CHECK_NUM(availability_machine_age_ms(&course.machine, course.facts.boot_ms, course.facts.wall_ms), 50 * S);
}

static bool is_stale(const struct course *course, int64_t later_ms)
{
	return availability_machine_is_stale(&course->machine, course->facts.boot_ms + later_ms,
					     course->facts.wall_ms + later_ms);
}

TEST(a_node_that_lags_stops_signing_and_then_is_out)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.lags = true;
	pass(&course, 8 * S);
	CHECK(!is_stale(&course, 0));
	pass(&course, 1 * S);
	CHECK(is_stale(&course, 0));
	CHECK_IN(course, NODE_LED, true);
	pass(&course, 2 * S);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it lags behind its leader");
}

TEST(a_node_is_stale_even_if_its_main_loop_is_blocked)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	CHECK(!is_stale(&course, 8 * S));
	CHECK(is_stale(&course, 9 * S));
}

TEST(a_node_that_hears_its_leader_only_now_and_then_is_stale)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.lags = true;
	for (int i = 0; i < 4; i++) {
		course.facts.hears_leader = true;
		pass(&course, 200);
		course.facts.hears_leader = false;
		pass(&course, 3 * S);
	}
	CHECK(is_stale(&course, 0));
	CHECK_IN(course, NODE_OUT, false);
}

TEST(a_node_without_a_leader_is_not_stale)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.hears_leader = false;
	for (int i = 0; i < 100; i++) {
		pass(&course, 200);
		CHECK(!is_stale(&course, 0));
	}
	course.facts.hears_leader = course.lags = true; /* a leader is back, and has not confirmed anything yet */
	pass(&course, 1 * S);
	CHECK(is_stale(&course, 0));
	CHECK_IN(course, NODE_LED, true);
}

TEST(a_pause_or_a_jump_of_the_wall_clock_closes_no_port)
{
	struct course course = begin(100 * 3600, 0);

	pass(&course, 1 * S);
	course.lags = true;
	course.facts.wall_ms += 24 * 3600 * S;
	pass(&course, 2 * S);
	CHECK(!is_stale(&course, 0));
	course.facts.mono_ms += 60 * S;
	course.facts.boot_ms += 60 * S;
	pass(&course, 1 * S);
	CHECK(is_stale(&course, 0));
	CHECK_IN(course, NODE_LED, true);
}

TEST(a_node_that_wakes_from_a_pause_does_not_go_on_alone_at_once)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.mono_ms += 60 * S;
	course.facts.boot_ms += 60 * S;
	course.facts.hears_leader = false;
	pass(&course, 1 * S);
	CHECK(is_stale(&course, 0) && !course.machine.leaderless);
	pass(&course, 10 * S);
	CHECK_IN(course, NODE_ALONE, true);
}

TEST(a_node_with_a_stalled_disk_is_out)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.stalled = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "its disk has stalled");
	course.facts.stalled = false;
	course.facts.audit_stalled = true;
	pass(&course, 200);
	CHECK_STR(course.machine.why, "its audit log has stalled");
}

TEST(the_port_goes_out_and_back_once_in_30_s)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.stalled = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	course.facts.stalled = false;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	course.facts.stalled = true;
	pass(&course, 20 * S);
	CHECK_IN(course, NODE_OUT, true); /* it refuses calls, and keeps the port */
	pass(&course, 11 * S);
	CHECK_IN(course, NODE_OUT, false);
}

TEST(v3_another_member_that_hears_a_leader_makes_it_out)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.others_led_ms = course.facts.mono_ms + 900; /* said of a moment at which it heard its leader, near enough */
	course.facts.hears_leader = false;
	pass(&course, 3 * S);
	CHECK_IN(course, NODE_LED, true);
	course.facts.others_led_ms = course.facts.mono_ms - S; /* the leader was there for the other 2 s after it had gone for us */
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it hears no leader, and another member hears one");
	pass(&course, 8 * S);
	CHECK_IN(course, NODE_OUT, false); /* the last word of it counts for 10 s */
	pass(&course, 1 * S);
	CHECK_IN(course, NODE_ALONE, true); /* nobody has said so since: it may be alone again... */
	course.facts.others_led_ms = course.facts.mono_ms;
	pass(&course, 5 * S);
	CHECK_IN(course, NODE_OUT, true); /* ...and keeps the port it has just opened: once in 30 s */
	course.facts.hears_leader = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
}

TEST(v3_what_was_said_before_its_own_leader_went_does_not_count)
{
	struct course course = begin(3600, 0);

	pass(&course, 20 * S);
	course.facts.others_led_ms = course.facts.mono_ms - 3 * S; /* of an earlier time without a leader */
	course.facts.hears_leader = false;
	pass(&course, 12 * S);
	CHECK_IN(course, NODE_ALONE, true);
}

TEST(v3_a_node_that_starts_cut_off_opens_no_port)
{
	struct course course = begin(3600, 1000000 * (int64_t)S - 30 * S);

	course.facts.hears_leader = false;
	for (int i = 0; i < 30; i++) {
		pass(&course, 2 * S);
		course.facts.others_led_ms = course.facts.mono_ms;
		CHECK_IN(course, NODE_OUT, false);
	}
}

/* Steps every 5 s for so long; each try that is due fails, or does not. -> how many there were. */
static unsigned try_for(struct address_watch *watch, bool open, const char *why, int64_t *now_ms, int64_t ms)
{
	unsigned tries = 0;

	for (; ms >= 5 * S; ms -= 5 * S) {
		*now_ms += 5 * S;
		if (!address_watch_step(watch, "h:1", open, *now_ms))
			continue;
		tries++;
		address_watch_tried(watch, why, *now_ms);
	}
	return tries;
}

TEST(v3_an_address_that_is_right_is_seldom_tried)
{
	struct address_watch watch = { .member = 2 };
	int64_t now_ms = 1000 * S;

	CHECK_NUM(try_for(&watch, false, "closed", &now_ms, 60 * S), 0);
	CHECK_NUM(try_for(&watch, true, NULL, &now_ms, 15 * S), 1);
	CHECK_NUM(try_for(&watch, true, NULL, &now_ms, 3600 * S), 4);
	CHECK(!watch.unreachable);
	address_watch_step(&watch, "h:2", true, now_ms);
	CHECK(address_watch_step(&watch, "h:2", true, now_ms + 5 * S)); /* another address */
}

TEST(v3_an_address_is_wrong_when_its_member_holds_the_port_all_the_time)
{
	struct address_watch watch = { .member = 2 };
	int64_t now_ms = 1000 * S;

	for (int i = 0; i < 10; i++) { /* it comes and goes: what fails meanwhile counts for nothing */
		CHECK(try_for(&watch, true, "refused", &now_ms, 30 * S) <= 3);
		CHECK(!watch.unreachable);
		try_for(&watch, false, "refused", &now_ms, 5 * S);
	}
	try_for(&watch, true, "refused", &now_ms, 40 * S);
	CHECK(watch.unreachable);
	CHECK_STR(watch.why, "refused");
	CHECK(try_for(&watch, true, "refused", &now_ms, 600 * S) <= 10);
	try_for(&watch, true, NULL, &now_ms, 60 * S);
	CHECK(!watch.unreachable);
}

TEST(v3_whose_word_counts)
{
	const struct replica_cluster here = { .cluster_id = "c", .epoch = 2, .applied = 100 };
	Pb__ClusterLed answer = PB__CLUSTER_LED__INIT;
	char text[OTHERS_WORD_MAX];

	answer.cluster_id = "c";
	answer.epoch = 2;
	answer.led = true;
	answer.confirmed_ms = 300;
	answer.revision = 100;
	CHECK_NUM(others_weigh(&here, &answer, 5000, text), 4700);
	CHECK_STR(text, "hears a leader");
	answer.revision = 99;
	CHECK_NUM(others_weigh(&here, &answer, 5000, text), 0);
	CHECK_STR(text, "hears a leader, but is older (epoch 2, revision 99)");
	answer.epoch = 3; /* the cluster has been recovered without this node */
	CHECK_NUM(others_weigh(&here, &answer, 5000, text), 4700);
	answer.epoch = 1;
	answer.revision = 1000;
	CHECK_NUM(others_weigh(&here, &answer, 5000, text), 0);
	answer.epoch = 2;
	answer.confirmed_ms = -1; /* nothing of the future */
	CHECK_NUM(others_weigh(&here, &answer, 5000, text), 0);
	answer.confirmed_ms = 0;
	answer.led = false;
	CHECK_NUM(others_weigh(&here, &answer, 5000, text), 0);
	CHECK_STR(text, "hears no leader");
	answer.led = true;
	answer.cluster_id = "d";
	CHECK_NUM(others_weigh(&here, &answer, 5000, text), 0);
	CHECK_STR(text, "belongs to another cluster (d)");
}

/* --- calls --- */

#define AGENT_ID "spiffe://example.org/spire/agent/x509pop/one"

static void put_agent(struct harness *h)
{
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	svid.serial = "7";
	svid.not_before = clock_wall_s();
	svid.not_after = clock_wall_s() + 3600;
	attest.id = AGENT_ID;
	attest.attestation_type = "x509pop";
	attest.svid = &svid;
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &attest;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

static struct harness *open_as(enum node_state now)
{
	struct harness *h = harness_open();

	h->config->cluster.name = "n1";
	put_agent(h);
	h->server->availability = availability_for_test(h->server, now);
	return h;
}

static void close_it(struct harness *h)
{
	struct availability *state = h->server->availability;

	harness_close(h);
	availability_close(state);
}

static const char *trailer(const struct harness *h, const char *name)
{
	return header_find(harness_last(h)->trailers, name);
}

TEST(alone_an_unknown_agent_is_not_denied)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__GetAuthorizedEntriesRequest request = PB__GET_AUTHORIZED_ENTRIES_REQUEST__INIT;
	struct caller unknown = harness_client("spiffe://example.org/spire/agent/x509pop/two", "1");
	struct caller other_serial = harness_client(AGENT_ID, "8"), known = harness_client(AGENT_ID, "7");
	struct err err = { 0 };

	CHECK_CODE(harness_call(h, known, "Entry.GetAuthorizedEntries", &request, NULL, &err), CODE_OK);
	CHECK_CODE(harness_call(h, unknown, "Entry.GetAuthorizedEntries", &request, NULL, &err), CODE_UNAVAILABLE);
	CHECK_STR(err.text, "no leader");
	CHECK_CODE(harness_call(h, other_serial, "Entry.GetAuthorizedEntries", &request, NULL, &err), CODE_UNAVAILABLE);
	availability_force(h->server->availability, NODE_LED);
	CHECK_CODE(harness_call(h, unknown, "Entry.GetAuthorizedEntries", &request, NULL, &err),
		   CODE_PERMISSION_DENIED);
	CHECK_CODE(harness_call(h, other_serial, "Entry.GetAuthorizedEntries", &request, NULL, &err),
		   CODE_PERMISSION_DENIED);
	close_it(h);
}

TEST(alone_admins_read_what_is_here_and_learn_its_age)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__CountAgentsRequest count = PB__COUNT_AGENTS_REQUEST__INIT;
	Pb__GetEntryRequest get = PB__GET_ENTRY_REQUEST__INIT;
	Pb__CountAgentsResponse *counted;
	struct err err = { 0 };
	void *reply;

	get.id = "none";
	CHECK_CODE(harness_call(h, harness_local(), "Agent.CountAgents", &count, &reply, &err), CODE_OK);
	counted = reply;
	CHECK_NUM(counted->count, 1);
	CHECK(trailer(h, NAME "-stale") != NULL);
	CHECK_CODE(harness_call(h, harness_local(), "Entry.GetEntry", &get, NULL, &err), CODE_UNAVAILABLE);
	availability_force(h->server->availability, NODE_LED);
	CHECK_CODE(harness_call(h, harness_local(), "Agent.CountAgents", &count, &reply, &err), CODE_OK);
	CHECK(trailer(h, NAME "-stale") == NULL);
	CHECK(trailer(h, NAME "-revision") != NULL);
	CHECK_CODE(harness_call(h, harness_local(), "Entry.GetEntry", &get, NULL, &err), CODE_NOT_FOUND);
	close_it(h);
}

TEST(alone_nothing_is_written)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__CreateJoinTokenRequest token = PB__CREATE_JOIN_TOKEN_REQUEST__INIT;
	struct err err = { 0 };

	token.ttl = 60;
	CHECK_CODE(harness_call(h, harness_local(), "Agent.CreateJoinToken", &token, NULL, &err), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "no leader") != NULL);
	availability_force(h->server->availability, NODE_LED);
	CHECK_CODE(harness_call(h, harness_local(), "Agent.CreateJoinToken", &token, NULL, &err), CODE_OK);
	close_it(h);
}

TEST(alone_attestation_and_early_renewal_come_later)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__AttestAgentRequest attest = PB__ATTEST_AGENT_REQUEST__INIT;
	Pb__AttestAgentRequest__Params params = PB__ATTEST_AGENT_REQUEST__PARAMS__INIT;
	Pb__AttestationData data = PB__ATTESTATION_DATA__INIT;
	Pb__AgentX509SVIDParams svid = PB__AGENT_X509_SVIDPARAMS__INIT;
	Pb__RenewAgentRequest renew = PB__RENEW_AGENT_REQUEST__INIT;
	void *const requests[] = { &attest };
	struct err err = { 0 };

	data.type = "join_token";
	data.payload = (ProtobufCBinaryData){ 5, (uint8_t *)"bogus" };
	svid.csr = (ProtobufCBinaryData){ 3, (uint8_t *)"csr" };
	params.data = &data;
	params.params = &svid;
	attest.step_case = PB__ATTEST_AGENT_REQUEST__STEP_PARAMS;
	attest.params = &params;
	CHECK_CODE(harness_stream(h, harness_client(NULL, NULL), "Agent.AttestAgent", requests, 1, NULL, &err),
		   CODE_UNAVAILABLE);
	CHECK_CODE(harness_call(h, harness_client(AGENT_ID, "7"), "Agent.RenewAgent", &renew, NULL, &err),
		   CODE_UNAVAILABLE);
	availability_force(h->server->availability, NODE_LED);
	CHECK_CODE(harness_stream(h, harness_client(NULL, NULL), "Agent.AttestAgent", requests, 1, NULL, &err),
		   CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "failed to attest: join token does not exist or has already been used");
	CHECK_CODE(harness_call(h, harness_client(AGENT_ID, "7"), "Agent.RenewAgent", &renew, NULL, &err),
		   CODE_INVALID_ARGUMENT);
	close_it(h);
}

static void open_journal(struct harness *h)
{
	char path[256];
	struct err err = { 0 };

	snprintf(path, sizeof path, "%s/renewals", test_dir());
	unlink(path);
	CHECK_CODE(renewals_open(path, "node-1", &h->server->renewals, &err), CODE_OK);
	harness_authorities(h);
}

static void close_with_journal(struct harness *h)
{
	struct renewals *renewals = h->server->renewals;

	close_it(h);
	renewals_close(renewals);
}

/* Of an SVID with so much of its life gone, and so much left. */
static struct caller aged(const char *serial, int64_t gone_s, int64_t left_s)
{
	struct caller caller = harness_client(AGENT_ID, serial);

	caller.not_before_s = clock_wall_s() - gone_s;
	caller.not_after_s = clock_wall_s() + left_s;
	return caller;
}

static enum code renew(struct harness *h, struct caller who, struct x509_facts *out, struct err *err)
{
	Pb__RenewAgentRequest request = PB__RENEW_AGENT_REQUEST__INIT;
	Pb__AgentX509SVIDParams params = PB__AGENT_X509_SVIDPARAMS__INIT;
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF der = { 0 };
	Pb__RenewAgentResponse *answer;
	void *reply;

	TRY(key_generate(KEY_EC_P256, &key, err));
	pki_csr(&der, key, "/C=US/O=SPIRE", NULL, "SHA256");
	params.csr = (ProtobufCBinaryData){ der.len, der.data };
	request.params = &params;
	TRY(harness_call(h, who, "Agent.RenewAgent", &request, &reply, err));
	answer = reply;
	return x509_read((struct span){ answer->svid->cert_chain[0].data, answer->svid->cert_chain[0].len }, h->arena, out, err);
}

static enum code use(struct harness *h, struct caller who, struct err *err)
{
	Pb__GetAuthorizedEntriesRequest request = PB__GET_AUTHORIZED_ENTRIES_REQUEST__INIT;

	return harness_call(h, who, "Entry.GetAuthorizedEntries", &request, NULL, err);
}

TEST(v4_alone_an_svid_is_renewed_in_its_last_third)
{
	struct harness *h = open_as(NODE_ALONE);
	struct x509_facts got, again;
	struct err err = { 0 };

	open_journal(h);
	CHECK_CODE(renew(h, aged("7", 60, 40), &got, &err), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "the SVID is not due yet to be renewed without a leader: no leader") != NULL);
	CHECK(!renewals_pending(h->server->renewals));
	CHECK_CODE(renew(h, aged("8", 80, 20), &got, &err), CODE_UNAVAILABLE); /* not its own */
	CHECK_CODE(renew(h, aged("7", 80, 20), &got, &err), CODE_OK);
	CHECK(renewals_pending(h->server->renewals));
	CHECK_CODE(use(h, aged("7", 80, 20), &err), CODE_OK); /* both are good until the new one is used */
	CHECK_CODE(use(h, aged(got.serial, 80, 20), &err), CODE_OK);
	CHECK_CODE(use(h, aged("7", 80, 20), &err), CODE_UNAVAILABLE);
	CHECK_CODE(renew(h, aged(got.serial, 80, 20), &again, &err), CODE_OK);
	CHECK(strcmp(got.serial, again.serial) != 0);
	availability_force(h->server->availability, NODE_LED); /* not replayed yet: what it has given out is good */
	CHECK_CODE(use(h, aged(again.serial, 80, 20), &err), CODE_OK);
	CHECK_CODE(use(h, aged("7", 80, 20), &err), CODE_PERMISSION_DENIED);
	CHECK_CODE(renew(h, aged(again.serial, 80, 20), &got, &err), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "still to be replayed") != NULL);
	close_with_journal(h);
}

TEST(v4_the_start_of_its_life_never_falls)
{
	struct harness *h = open_as(NODE_ALONE);
	struct caller ahead = aged("7", -30, 10); /* signed by a clock that was ahead */
	struct x509_facts got;
	struct err err = { 0 };

	open_journal(h);
	availability_force(h->server->availability, NODE_LED);
	CHECK_CODE(renew(h, ahead, &got, &err), CODE_OK);
	CHECK_NUM(got.not_before_s, ahead.not_before_s);
	availability_force(h->server->availability, NODE_ALONE);
	CHECK_CODE(use(h, aged(got.serial, 80, 20), &err), CODE_OK);
	ahead = aged(got.serial, 8, 3);
	CHECK_CODE(renew(h, ahead, &got, &err), CODE_OK);
	CHECK_NUM(got.not_before_s, ahead.not_before_s + 1); /* others see by it that they do not know it yet */
	close_with_journal(h);
}

TEST(v4_a_ban_is_seen_through_what_was_given_out_before)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__AgentBan ban = PB__AGENT_BAN__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct x509_facts got;
	struct err err = { 0 };

	open_journal(h);
	CHECK_CODE(renew(h, aged("7", 80, 20), &got, &err), CODE_OK);
	ban.id = AGENT_ID;
	command.kind_case = PB__COMMAND__KIND_AGENT_BAN;
	command.agent_ban = &ban;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
	CHECK_CODE(use(h, aged(got.serial, 80, 20), &err), CODE_UNAVAILABLE);
	availability_force(h->server->availability, NODE_LED);
	CHECK_CODE(use(h, aged(got.serial, 80, 20), &err), CODE_PERMISSION_DENIED);
	CHECK_NUM(err.reason, 4);
	close_with_journal(h);
}

/* The record may end before the SVID that a node without a leader has given out: what goes with the agent's selectors stays. */
TEST(v4_what_an_agent_may_have_does_not_end_with_its_record)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	Pb__EntryCreate create = PB__ENTRY_CREATE__INIT;
	Pb__Entry entry = PB__ENTRY__INIT;
	Pb__SPIFFEID id = PB__SPIFFEID__INIT, server = PB__SPIFFEID__INIT;
	Pb__Selector selector = PB__SELECTOR__INIT, *selectors[] = { &selector };
	Pb__Command command = PB__COMMAND__INIT;
	Pb__GetAuthorizedEntriesRequest request = PB__GET_AUTHORIZED_ENTRIES_REQUEST__INIT;
	Pb__GetAuthorizedEntriesResponse *answer;
	struct err err = { 0 };
	void *reply;

	selector.type = "a";
	selector.value = "1";
	svid.serial = "7";
	svid.not_before = clock_wall_s() - 100;
	svid.not_after = clock_wall_s() - 5;
	attest.id = AGENT_ID;
	attest.attestation_type = "x509pop";
	attest.svid = &svid;
	attest.selectors = selectors;
	attest.n_selectors = 1;
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &attest;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
	id.trust_domain = server.trust_domain = "example.org";
	id.path = "/nodes/one";
	server.path = "/spire/server";
	entry.id = "alias";
	entry.spiffe_id = &id;
	entry.parent_id = &server;
	entry.selectors = selectors;
	entry.n_selectors = 1;
	create.entry = &entry;
	command = (Pb__Command)PB__COMMAND__INIT;
	command.kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command.entry_create = &create;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
	entry.id = "child";
	server.path = "/nodes/one";
	id.path = "/web";
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
	CHECK_CODE(harness_call(h, harness_client(AGENT_ID, "7"), "Entry.GetAuthorizedEntries", &request, &reply, &err), CODE_OK);
	answer = reply;
	CHECK_NUM(answer->n_entries, 1);
	close_it(h);
}

TEST(v2_past_the_budget_nothing_is_signed)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__MintX509SVIDRequest request = PB__MINT_X509_SVIDREQUEST__INIT;
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF der = { 0 };
	struct err err = { 0 };

	harness_authorities(h);
	CHECK_CODE(key_generate(KEY_EC_P256, &key, &err), CODE_OK);
	pki_csr(&der, key, "/O=x", "URI:spiffe://example.org/a", "SHA256");
	request.csr = (ProtobufCBinaryData){ der.len, der.data };
	CHECK_CODE(harness_call(h, harness_local(), "SVID.MintX509SVID", &request, NULL, &err), CODE_OK);
	availability_fresh(h->server->availability, 1, 0); /* as if it had never been confirmed */
	CHECK(!availability_may_say_yes(h->server->availability));
	CHECK_CODE(harness_call(h, harness_local(), "SVID.MintX509SVID", &request, NULL, &err), CODE_UNAVAILABLE);
	close_it(h);
}

/* What the command has done here, the others are waited for, and those that are not are named. */
TEST(v6_a_ban_and_an_eviction_are_awaited_everywhere)
{
	struct harness *h = open_as(NODE_LED);
	struct members members = { .pending = "n2" };
	Pb__SPIFFEID id = PB__SPIFFEID__INIT;
	Pb__BanAgentRequest ban = PB__BAN_AGENT_REQUEST__INIT;
	Pb__DeleteAgentRequest delete = PB__DELETE_AGENT_REQUEST__INIT;
	struct err err = { 0 };

	members_use(&members);
	id.trust_domain = "example.org";
	id.path = "/spire/agent/x509pop/one";
	ban.id = delete.id = &id;
	CHECK_CODE(harness_call(h, harness_local(), "Agent.BanAgent", &ban, NULL, &err), CODE_OK);
	CHECK_NUM(members.awaited, 1);
	CHECK_STR(trailer(h, NAME "-pending"), "n2");
	members.pending = NULL;
	CHECK_CODE(harness_call(h, harness_local(), "Agent.DeleteAgent", &delete, NULL, &err), CODE_OK);
	CHECK_NUM(members.awaited, 2);
	CHECK(trailer(h, NAME "-pending") == NULL);
	members_use(NULL);
	close_it(h);
}

/* It failed, and it is done: the caller is told that this is not certain. */
TEST(a_failure_that_may_have_taken_effect_says_so)
{
	struct harness *h = open_as(NODE_LED);
	struct members members = { .code = CODE_CANCELLED };
	Pb__SPIFFEID id = PB__SPIFFEID__INIT;
	Pb__DeleteAgentRequest delete = PB__DELETE_AGENT_REQUEST__INIT;
	struct err err = { 0 };

	members_use(&members);
	id.trust_domain = "example.org";
	id.path = "/spire/agent/x509pop/one";
	delete.id = &id;
	CHECK_CODE(harness_call(h, harness_local(), "Agent.DeleteAgent", &delete, NULL, &err), CODE_CANCELLED);
	CHECK_STR(trailer(h, NAME "-outcome"), "unknown");
	CHECK_CODE(harness_call(h, harness_local(), "Agent.DeleteAgent", &delete, NULL, &err), CODE_NOT_FOUND);
	CHECK(trailer(h, NAME "-outcome") == NULL);
	members_use(NULL);
	close_it(h);
}

TEST(alone_an_entry_that_is_not_here_fails_its_item_alone)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__BatchNewX509SVIDRequest batch = PB__BATCH_NEW_X509_SVIDREQUEST__INIT;
	Pb__NewX509SVIDParams one = PB__NEW_X509_SVIDPARAMS__INIT, *params[] = { &one, &one };
	Pb__NewJWTSVIDRequest jwt = PB__NEW_JWTSVIDREQUEST__INIT;
	Pb__BatchNewX509SVIDResponse *got;
	struct err err = { 0 };
	void *reply;

	harness_authorities(h);
	one.entry_id = "unknown";
	one.csr = (ProtobufCBinaryData){ 3, (uint8_t *)"csr" };
	batch.params = params;
	batch.n_params = 2;
	jwt.entry_id = "unknown";
	for (int led = 0; led <= 1; led++) {
		enum code want = led ? CODE_NOT_FOUND : CODE_UNAVAILABLE;

		availability_force(h->server->availability, led ? NODE_LED : NODE_ALONE);
		CHECK_CODE(
			harness_call(h, harness_client(AGENT_ID, "7"), "SVID.BatchNewX509SVID", &batch, &reply, &err),
			CODE_OK);
		got = reply;
		CHECK_NUM(got->n_results, 2);
		CHECK_NUM(got->results[0]->status->code, want);
		CHECK_NUM(got->results[1]->status->code, want);
		CHECK_CODE(harness_call(h, harness_client(AGENT_ID, "7"), "SVID.NewJWTSVID", &jwt, NULL, &err), want);
	}
	close_it(h);
}

TEST(alone_a_foreign_bundle_that_is_not_here_is_not_found_to_agents)
{
	struct harness *h = open_as(NODE_ALONE);
	Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	struct err err = { 0 };

	request.trust_domain = "other.org";
	CHECK_CODE(harness_call(h, harness_client(AGENT_ID, "7"), "Bundle.GetFederatedBundle", &request, NULL, &err),
		   CODE_NOT_FOUND);
	CHECK_CODE(harness_call(h, harness_local(), "Bundle.GetFederatedBundle", &request, NULL, &err),
		   CODE_UNAVAILABLE);
	close_it(h);
}

TEST(out_only_the_local_socket_is_answered)
{
	struct harness *h = open_as(NODE_OUT);
	Pb__GetBundleRequest bundle = PB__GET_BUNDLE_REQUEST__INIT;
	Pb__CountAgentsRequest count = PB__COUNT_AGENTS_REQUEST__INIT;
	struct err err = { 0 };

	CHECK_CODE(harness_call(h, harness_client(NULL, NULL), "Bundle.GetBundle", &bundle, NULL, &err),
		   CODE_UNAVAILABLE);
	CHECK_STR(err.text, "node 'n1' is out of service: a test says so");
	CHECK_CODE(harness_call(h, harness_local(), "Agent.CountAgents", &count, NULL, &err), CODE_OK);
	close_it(h);
}
