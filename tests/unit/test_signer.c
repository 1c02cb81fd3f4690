/* SPDX-License-Identifier: Apache-2.0 */
/* What a signer may have changed, by the key of its link alone. */
#include "lib/test.h"
#include "raft/signer.h"
#include "store/codec.h"
#include "store/store.h"

#include "batch.pb-c.h"

static struct err err;
static struct arena *arena;

static Pb__Journal__X509Authority x509 = PB__JOURNAL__X509_AUTHORITY__INIT;
static Pb__Journal__X509Authority *x509s[] = { &x509 };
static Pb__Journal journal = PB__JOURNAL__INIT;

static struct signer edge(unsigned permissions)
{
	x509.authority_id = "own";
	journal.n_x509 = 1;
	journal.x509 = x509s;
	return (struct signer){ .id = 3,
				.name = "n3",
				.node_id = "node-3",
				.trust_domain = "example.org",
				.journal = &journal,
				.permissions = permissions };
}

static Pb__Command of(Pb__Command__KindCase kind)
{
	Pb__Command command = PB__COMMAND__INIT;

	command.format = COMMAND_FORMAT;
	command.kind_case = kind;
	return command;
}

TEST(agents_are_served_and_members_are_not_changed)
{
	struct signer signer = edge(CONFIG_SIGNER_ENTRIES | CONFIG_SIGNER_AGENTS | CONFIG_SIGNER_FEDERATION |
				    CONFIG_SIGNER_AUTHORITIES);
	static const struct {
		Pb__Command__KindCase kind;
		unsigned needs;
	} cases[] = {
		{ PB__COMMAND__KIND_AGENT_ATTEST, 0 },
		{ PB__COMMAND__KIND_AGENT_RENEW, 0 },
		{ PB__COMMAND__KIND_AGENT_REPLAY, 0 },
		{ PB__COMMAND__KIND_TOKEN_CREATE, CONFIG_SIGNER_AGENTS },
		{ PB__COMMAND__KIND_AGENT_BAN, CONFIG_SIGNER_AGENTS },
		{ PB__COMMAND__KIND_ENTRY_CREATE, CONFIG_SIGNER_ENTRIES },
		{ PB__COMMAND__KIND_RELATIONSHIP_CREATE, CONFIG_SIGNER_FEDERATION },
		{ PB__COMMAND__KIND_MEMBER_REMOVE, SIGNER_NEVER },
		{ PB__COMMAND__KIND_MEMBER_ROLE, SIGNER_NEVER },
		{ PB__COMMAND__KIND_MEMBER_PLAN, SIGNER_NEVER },
		{ PB__COMMAND__KIND_JOIN_CREATE, SIGNER_NEVER },
		{ PB__COMMAND__KIND_JOIN_REDEEM, SIGNER_NEVER },
		{ PB__COMMAND__KIND_AUTHORITY_RIPE, SIGNER_NEVER },
		{ PB__COMMAND__KIND_RESTORE, SIGNER_NEVER },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const Pb__Command command = of(cases[i].kind);

		CHECK_NUM(signer_needs(&signer, &command), cases[i].needs);
	}
}

TEST(what_is_its_own_it_may_change)
{
	struct signer signer = edge(0);
	Pb__Command command = of(PB__COMMAND__KIND_MEMBER_PUT);
	Pb__MemberPut put = PB__MEMBER_PUT__INIT;
	Pb__Member member = PB__MEMBER__INIT;
	Pb__JournalSet set = PB__JOURNAL_SET__INIT;
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;
	Pb__AuthorityRevoke revoke = PB__AUTHORITY_REVOKE__INIT;

	command.member_put = &put;
	CHECK_NUM(signer_needs(&signer, &command), SIGNER_NEVER);
	put.member = &member;
	member.name = "n3";
	member.node_id = "node-3";
	member.id = 1;
	CHECK_NUM(signer_needs(&signer, &command), SIGNER_NEVER);
	member.id = 3;
	CHECK_NUM(signer_needs(&signer, &command), 0);
	command = of(PB__COMMAND__KIND_JOURNAL_SET);
	command.journal_set = &set;
	set.node = "node-1";
	CHECK_NUM(signer_needs(&signer, &command), SIGNER_NEVER);
	set.node = "node-3";
	CHECK_NUM(signer_needs(&signer, &command), 0);
	command = of(PB__COMMAND__KIND_BUNDLE_APPEND);
	command.bundle_append = &append;
	append.trust_domain = "other.test";
	CHECK_NUM(signer_needs(&signer, &command), SIGNER_NEVER);
	append.trust_domain = "example.org";
	CHECK_NUM(signer_needs(&signer, &command), 0);
	command = of(PB__COMMAND__KIND_AUTHORITY_REVOKE);
	command.authority_revoke = &revoke;
	revoke.x509_subject_key_id = "another";
	CHECK_NUM(signer_needs(&signer, &command), CONFIG_SIGNER_AUTHORITIES);
	revoke.x509_subject_key_id = "own";
	CHECK_NUM(signer_needs(&signer, &command), 0);
}

TEST(its_row_takes_nothing_from_another_member)
{
	ProtobufCBinaryData pins[] = { { 32, (uint8_t[32]){ 1 } },
				       { 32, (uint8_t[32]){ 3 } },
				       { 1, (uint8_t[]){ 3 } } };
	Pb__Member voter = PB__MEMBER__INIT, own = PB__MEMBER__INIT, *members[] = { &voter, &own }, wrong[6];
	Pb__Command command = of(PB__COMMAND__KIND_MEMBER_PUT);
	Pb__MemberPut put = PB__MEMBER_PUT__INIT;
	struct signer signer = edge(0);

	signer.members = members;
	signer.n_members = 2;
	voter.id = 1;
	voter.pins = &pins[0];
	voter.n_pins = own.n_pins = 1;
	own.id = 3;
	own.name = "renamed";
	own.node_id = "node-3";
	own.pins = &pins[1];
	command.member_put = &put;
	put.member = &own;
	CHECK_NUM(signer_needs(&signer, &command), 0);
	for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
		wrong[i] = own;
	wrong[0].node_id = "node-1";
	wrong[1].pins = voter.pins;
	wrong[2].pins = &pins[2];
	wrong[3].name = "an invalid name \033";
	wrong[4].removed = true;
	wrong[5].lost = true;
	for (put.member = wrong; put.member < wrong + sizeof wrong / sizeof *wrong; put.member++)
		CHECK_NUM(signer_needs(&signer, &command), SIGNER_NEVER);
}

static enum code sift_with_origin(uint64_t origin)
{
	OWN_STRUCT(arena) scratch = arena_new();
	Pb__Parcel parcel = PB__PARCEL__INIT;
	struct signer signer = edge(0);
	OWN_BUF out = { 0 };
	unsigned refused;

	parcel.boot = origin;
	return signer_sift(&signer, message_pack_arena(&parcel, scratch), &out, &refused, &err);
}

TEST(its_batches_cannot_pass_for_another_members)
{
	CHECK_CODE(sift_with_origin(signer_origin(3, UINT64_MAX)), CODE_OK);
	CHECK_CODE(sift_with_origin(signer_origin(1, UINT64_MAX)), CODE_FAILED_PRECONDITION);
	CHECK_CODE(sift_with_origin(12345), CODE_FAILED_PRECONDITION);
	CHECK(signer_origin(1, UINT64_MAX) <= INT64_MAX);
}

static struct span parcel_of(const Pb__Command *const *commands, size_t n)
{
	Pb__Parcel parcel = PB__PARCEL__INIT;

	parcel.boot = signer_origin(3, 7);
	parcel.sequence = 9;
	parcel.n_commands = n;
	parcel.commands = arena_alloc(arena, n * sizeof *parcel.commands);
	for (size_t i = 0; i < n; i++) {
		struct span bytes = message_pack_arena(commands[i], arena);

		parcel.commands[i] = (ProtobufCBinaryData){ bytes.len, (uint8_t *)bytes.data };
	}
	return message_pack_arena(&parcel, arena);
}

TEST(a_refused_change_does_not_hold_up_the_others)
{
	struct signer signer = edge(0);
	Pb__Command renew = of(PB__COMMAND__KIND_AGENT_RENEW), create = of(PB__COMMAND__KIND_ENTRY_CREATE),
		    join = of(PB__COMMAND__KIND_JOIN_REDEEM);
	Pb__AgentRenew agent = PB__AGENT_RENEW__INIT;
	Pb__EntryCreate entry = PB__ENTRY_CREATE__INIT;
	Pb__JoinRedeem redeem = PB__JOIN_REDEEM__INIT;
	const Pb__Command *const both[] = { &renew, &create }, *const joins[] = { &join }, *const good[] = { &renew };
	OWN_BUF out = { 0 };
	struct span parcel;
	Pb__Parcel *got;
	Pb__Command *command;
	unsigned refused;

	arena = arena_new();
	renew.agent_renew = &agent;
	agent.id = "spiffe://example.org/spire/agent/a";
	create.entry_create = &entry;
	join.join_redeem = &redeem;
	parcel = parcel_of(both, 2);
	CHECK_CODE(signer_sift(&signer, parcel, &out, &refused, &err), CODE_OK);
	CHECK_NUM(refused, 1);
	got = message_unpack(&pb__parcel__descriptor, (struct span){ out.data, out.len }, arena);
	CHECK(got != NULL && got->boot == signer_origin(3, 7) && got->sequence == 9);
	CHECK_NUM(got->n_commands, 2);
	command = message_unpack(&pb__command__descriptor, (struct span){ got->commands[0].data, got->commands[0].len },
				 arena);
	CHECK_STR(command->agent_renew->id, agent.id);
	command = message_unpack(&pb__command__descriptor, (struct span){ got->commands[1].data, got->commands[1].len },
				 arena);
	CHECK_NUM(command->kind_case, PB__COMMAND__KIND_MEMBER_REMOVE); /* of nobody, by nobody's right */
	CHECK_NUM(command->member_remove->id, 0);
	CHECK_NUM(command->right, PB__COMMAND__RIGHT__ADMIN_ENTRY);
	out.len = 0;
	parcel = parcel_of(good, 1);
	CHECK_CODE(signer_sift(&signer, parcel, &out, &refused, &err), CODE_OK);
	CHECK(out.len == parcel.len && memcmp(out.data, parcel.data, out.len) == 0);
	CHECK_CODE(signer_sift(&signer, parcel_of(joins, 1), &out, &refused, &err), CODE_FAILED_PRECONDITION);
	renew.format = COMMAND_FORMAT + 1; /* would end every member */
	CHECK_CODE(signer_sift(&signer, parcel_of(good, 1), &out, &refused, &err), CODE_FAILED_PRECONDITION);
	CHECK_CODE(signer_sift(&signer, (struct span){ (const uint8_t *)"\xff\xff", 2 }, &out, &refused, &err),
		   CODE_FAILED_PRECONDITION);
	arena_free(arena);
}
