/* SPDX-License-Identifier: Apache-2.0 */
/* Whose signature gives a caller its rights. */
#include "api/auth/signers.h"

#include "authority/upstream.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "ca/key.h"
#include "ca/x509.h"
#include "lib/harness.h"
#include "lib/pki.h"
#include "lib/test.h"

#define TD "spiffe://example.org"

typedef uint8_t key_digest[AUTH_KEY_LEN];

/* A new authority in the journal of `node`, with `above` certificates between it and the bundle -> its key. */
static void set_journal(struct harness *h, const char *node, size_t above, key_digest key)
{
	OWN(EVP_PKEY) pair = NULL;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__JournalSet what = PB__JOURNAL_SET__INIT;
	Pb__Journal journal = PB__JOURNAL__INIT;
	Pb__Journal__X509Authority one = PB__JOURNAL__X509_AUTHORITY__INIT, *all[] = { &one };
	ProtobufCBinaryData chain[3] = { 0 };
	struct x509_svid ca;
	struct err err = { 0 };

	CHECK_CODE(key_generate(KEY_EC_P256, &pair, &err), CODE_OK);
	CHECK_CODE(x509_self_sign(pki_signer(pair), &(struct x509_ca_subject){ 0 }, "example.org", 600, clock_wall_s(), h->arena,
				  &ca, &err),
		   CODE_OK);
	CHECK(signer_key(ca.cert, key));
	one.slot = "A";
	one.authority_id = node;
	one.certificate = (ProtobufCBinaryData){ ca.cert.len, (uint8_t *)ca.cert.data };
	one.n_upstream_chain = above;
	one.upstream_chain = chain;
	one.not_after = clock_wall_s() + 600;
	journal.x509 = all;
	journal.n_x509 = 1;
	what.node = node;
	what.journal = &journal;
	command.kind_case = PB__COMMAND__KIND_JOURNAL_SET;
	command.journal_set = &what;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

struct question {
	struct caller caller;
	bool answer;
};

static enum code ask(struct call *call, void *ctx)
{
	struct question *question = ctx;

	question->answer = signers_vouch(call->api, &question->caller, WHO_ADMIN) != 0;
	return CODE_OK;
}

/* A certificate below these keys, the signer's first. */
static bool vouches(struct harness *h, const char *id, const uint8_t *first, const uint8_t *second,
		    const uint8_t *third)
{
	const uint8_t *keys[] = { first, second, third };
	struct auth_peer peer = { 0 };
	struct question question = { .caller = harness_client(id, "1") };
	struct err err = { 0 };

	while (peer.n_signers < 3 && keys[peer.n_signers] != NULL) {
		memcpy(peer.signers[peer.n_signers], keys[peer.n_signers], AUTH_KEY_LEN);
		peer.n_signers++;
	}
	question.caller.peer = &peer;
	CHECK_CODE(harness_run(h, harness_local(), ask, &question, &err), CODE_OK);
	return question.answer;
}

static const key_digest root = { 1 }, below = { 2 }, beside = { 3 };

TEST(a_server_alone_trusts_all_but_what_is_below_it)
{
	struct harness *h = harness_open();
	key_digest own, later;

	set_journal(h, h->server->node, 0, own);
	CHECK(vouches(h, TD "/adm", own, NULL, NULL));
	CHECK(vouches(h, TD "/adm", root, NULL, NULL)); /* of the server that was here before, say */
	CHECK(!vouches(h, TD "/adm", below, own, NULL));
	CHECK(!vouches(h, TD "/adm", below, root, NULL));
	CHECK(!vouches(h, TD "/adm", NULL, NULL, NULL));
	CHECK(vouches(h, "spiffe://other.test/adm", below, root, NULL)); /* that one's business */
	set_journal(h, h->server->node, 1, later);                       /* below a company's CA now */
	CHECK(vouches(h, TD "/adm", later, root, NULL));
	CHECK(vouches(h, TD "/adm", beside, root, NULL));
	CHECK(!vouches(h, TD "/adm", below, later, root));
	harness_close(h);
}

/* Members as the state has them: n2 is present, n3 was removed, n4 was lost. */
static void put_members(struct harness *h)
{
	static const char *const names[] = { "n2", "n3", "n4" };

	for (int i = 0; i < 3; i++) {
		uint8_t pin[32] = { (uint8_t)(i + 1) }, hash[32] = { (uint8_t)(i + 1) };
		ProtobufCBinaryData pins = { sizeof pin, pin };
		Pb__Command command = PB__COMMAND__INIT, redeem = PB__COMMAND__INIT, put = PB__COMMAND__INIT,
			    remove = PB__COMMAND__INIT;
		Pb__JoinCreate join = PB__JOIN_CREATE__INIT;
		Pb__JoinRedeem in = PB__JOIN_REDEEM__INIT;
		Pb__MemberPut row = PB__MEMBER_PUT__INIT;
		Pb__MemberRemove out = PB__MEMBER_REMOVE__INIT;
		Pb__Member member = PB__MEMBER__INIT;

		join.hash = in.hash = (ProtobufCBinaryData){ sizeof hash, hash };
		join.expires_at = clock_wall_s() + 60;
		join.uses = 1;
		command.kind_case = PB__COMMAND__KIND_JOIN_CREATE;
		command.join_create = &join;
		CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
		member.name = member.node_id = names[i];
		member.address = member.api_address = "127.0.0.1:1";
		member.n_pins = 1;
		member.pins = &pins;
		in.member = &member;
		redeem.kind_case = PB__COMMAND__KIND_JOIN_REDEEM;
		redeem.join_redeem = &in;
		member.id = harness_propose(h, &redeem)->member->id;
		member.lost = i > 0; /* what a member says of itself does not count */
		member.removed = i == 2;
		row.member = &member;
		put.kind_case = PB__COMMAND__KIND_MEMBER_PUT;
		put.member_put = &row;
		CHECK_NUM(harness_propose(h, &put)->code, CODE_OK);
		out.id = member.id;
		remove.kind_case = PB__COMMAND__KIND_MEMBER_REMOVE;
		remove.member_remove = &out;
		if (i == 1)
			CHECK_NUM(harness_propose(h, &remove)->code, CODE_OK);
	}
}

TEST(in_a_cluster_present_members_count_and_those_who_were_lost)
{
	struct harness *h = harness_open();
	key_digest own, n2, n3, n4;

	h->server->availability = availability_for_test(h->server, NODE_LED);
	put_members(h);
	set_journal(h, h->server->node, 1, own);
	set_journal(h, "n2", 1, n2);
	set_journal(h, "n3", 1, n3);
	set_journal(h, "n4", 1, n4);
	CHECK(vouches(h, TD "/adm", own, root, NULL));
	CHECK(vouches(h, TD "/adm", n2, root, NULL));
	CHECK(!vouches(h, TD "/adm", n3, root, NULL));
	CHECK(vouches(h, TD "/adm", n4, root, NULL));
	CHECK(!vouches(h, TD "/adm", below, n2, root));
	CHECK(!vouches(h, TD "/adm", beside, root, NULL));
	CHECK(!vouches(h, TD "/adm", root, NULL, NULL)); /* a removed member may hold a company's key, too */
	h->config->upstream = &(struct upstream){ .is_server = true };
	CHECK(vouches(h, TD "/adm", root, NULL, NULL));
	CHECK(!vouches(h, TD "/adm", beside, root, NULL));
	h->config->upstream = &(struct upstream){ 0 };
	CHECK(!vouches(h, TD "/adm", root, NULL, NULL)); /* a company's CA */
	h->config->upstream = NULL;
	availability_close(h->server->availability);
	harness_close(h);
}
