/* SPDX-License-Identifier: Apache-2.0 */
/* What calls return in each state of a node (availability.md). test_availability.c tests the states themselves. */
#include "agent.pb-c.h"
#include "availability/availability.h"
#include "availability/renewals.h"
#include "base/clock.h"
#include "bundle.pb-c.h"
#include "ca/x509.h"
#include "entry.pb-c.h"
#include "grpc/header.h"
#include "lib/harness.h"
#include "lib/members.h"
#include "lib/pki.h"
#include "lib/test.h"
#include "raft/status.h"
#include "svid.pb-c.h"

#include <unistd.h>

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
	return x509_read((struct span){ answer->svid->cert_chain[0].data, answer->svid->cert_chain[0].len }, h->arena,
			 out, err);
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
	CHECK(strstr(err.text, "the SVID is not close enough to expiry to be renewed without a leader: no leader") !=
	      NULL);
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
	CHECK(strstr(err.text, "has not been replayed yet") != NULL);
	close_with_journal(h);
}

TEST(v4_the_start_of_its_life_never_falls)
{
	struct harness *h = open_as(NODE_ALONE);
	struct caller ahead = aged("7", -30, 10); /* signed by a clock that was ahead */
	struct x509_facts got = { 0 };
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

/* An SVID from a node without a leader may outlive the agent's record. The agent keeps the entries of its selectors. */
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
	CHECK_CODE(harness_call(h, harness_client(AGENT_ID, "7"), "Entry.GetAuthorizedEntries",
				&request, &reply, &err),
		   CODE_OK);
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
	CHECK_STR(err.text, "node 'n1' is out of service: forced by a test");
	CHECK_CODE(harness_call(h, harness_local(), "Agent.CountAgents", &count, NULL, &err), CODE_OK);
	close_it(h);
}

/* The others acknowledge a ban without waiting for a removed member, so it must not wait for its next step. */
TEST(a_node_refuses_as_soon_as_it_learns_of_its_removal)
{
	struct harness *h = open_as(NODE_LED);
	Pb__GetBundleRequest bundle = PB__GET_BUNDLE_REQUEST__INIT;
	struct err err = { 0 };

	harness_authorities(h);
	CHECK_CODE(harness_call(h, harness_client(NULL, NULL), "Bundle.GetBundle", &bundle, NULL, &err), CODE_OK);
	status_mark_removed(h->server->replica);
	CHECK_CODE(harness_call(h, harness_client(NULL, NULL), "Bundle.GetBundle", &bundle, NULL, &err),
		   CODE_UNAVAILABLE);
	CHECK_STR(err.text, "node 'n1' is out of service: it is no longer a member of the cluster");
	close_it(h);
}
