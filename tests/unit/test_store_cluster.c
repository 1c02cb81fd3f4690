/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster in the state: founding, members, join secrets; parcels that are carried out once; the triple. */
#include "lib/state.h"
#include "lib/store_apply.h"
#include "lib/test.h"
#include "store/state.h"

static Pb__Member member_of(const char *name, ProtobufCBinaryData *pin)
{
	Pb__Member member = PB__MEMBER__INIT;

	member.name = name;
	member.node_id = name;
	member.address = "127.0.0.1:1";
	member.n_pins = 1;
	member.pins = pin;
	return member;
}

static int64_t now_ms = 1000000;

static Pb__Outcome *carry_out(struct state *s, Pb__Command *command)
{
	struct store_item item = { .command = command };
	struct err err = { 0 };

	command->format = COMMAND_FORMAT;
	CHECK_CODE(store_apply(s->store, store_applied(s->store) + 1, now_ms, &item, 1, s->arena, &err), CODE_OK);
	return item.outcome;
}

static Pb__Outcome *found(struct state *s, Pb__Member *member)
{
	Pb__ClusterFound in = PB__CLUSTER_FOUND__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	in.cluster_id = "c1";
	in.member = member;
	command.kind_case = PB__COMMAND__KIND_CLUSTER_FOUND;
	command.cluster_found = &in;
	return carry_out(s, &command);
}

static Pb__Outcome *redeem(struct state *s, ProtobufCBinaryData hash, Pb__Member *member)
{
	Pb__JoinRedeem in = PB__JOIN_REDEEM__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	in.hash = hash;
	in.member = member;
	command.kind_case = PB__COMMAND__KIND_JOIN_REDEEM;
	command.join_redeem = &in;
	return carry_out(s, &command);
}

static void create_join_for(struct state *s, ProtobufCBinaryData hash, int64_t expires_at, uint32_t uses, bool signer)
{
	Pb__JoinCreate in = PB__JOIN_CREATE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	in.hash = hash;
	in.expires_at = expires_at;
	in.uses = uses;
	in.signer = signer;
	command.kind_case = PB__COMMAND__KIND_JOIN_CREATE;
	command.join_create = &in;
	CHECK_NUM(carry_out(s, &command)->code, CODE_OK);
}

static void create_join(struct state *s, ProtobufCBinaryData hash, int64_t expires_at, uint32_t uses)
{
	create_join_for(s, hash, expires_at, uses, false);
}

static Pb__Outcome *set_role(struct state *s, uint64_t id, bool signer)
{
	Pb__MemberRole in = PB__MEMBER_ROLE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	in.id = id;
	in.signer = signer;
	command.kind_case = PB__COMMAND__KIND_MEMBER_ROLE;
	command.member_role = &in;
	return carry_out(s, &command);
}

TEST(a_cluster_is_founded_once)
{
	ProtobufCBinaryData pin = { 1, (uint8_t *)"a" };
	Pb__Member member = member_of("n1", &pin);
	Pb__Outcome *out;
	const char *id;
	uint64_t epoch;
	struct err err = { 0 };
	struct state s;

	state_begin(&s);
	out = found(&s, &member);
	CHECK_NUM(out->code, CODE_OK);
	CHECK_NUM(out->member->id, 1);
	CHECK_NUM(found(&s, &member)->code, CODE_ALREADY_EXISTS);
	CHECK_CODE(view_cluster(state_view(&s), s.arena, &id, &epoch, &err), CODE_OK);
	CHECK_STR(id, "c1");
	CHECK_NUM(epoch, 1);
	state_check_digest(&s);
	state_end(&s);
}

TEST(a_join_secret_makes_one_member_for_one_key)
{
	uint8_t bytes[32] = { 1 };
	ProtobufCBinaryData hash = { 32, bytes }, a = { 1, (uint8_t *)"a" }, b = { 1, (uint8_t *)"b" }, c = { 1, (uint8_t *)"c" };
	Pb__Member first = member_of("n1", &a), second = member_of("n2", &b), third = member_of("n3", &c);
	Pb__Outcome *out;
	struct state s;

	state_begin(&s);
	CHECK_NUM(found(&s, &first)->code, CODE_OK);
	CHECK_NUM(redeem(&s, hash, &second)->code, CODE_NOT_FOUND);
	create_join(&s, hash, 2000, 1);
	out = redeem(&s, hash, &second);
	CHECK_NUM(out->code, CODE_OK);
	CHECK_NUM(out->member->id, 2);
	out = redeem(&s, hash, &second); /* the same key again: the same answer */
	CHECK_NUM(out->code, CODE_OK);
	CHECK_NUM(out->member->id, 2);
	CHECK_NUM(redeem(&s, hash, &third)->code, CODE_FAILED_PRECONDITION);
	create_join(&s, hash, 2000, 1);
	third.name = "n2";
	CHECK_NUM(redeem(&s, hash, &third)->code, CODE_ALREADY_EXISTS);
	create_join(&s, hash, 999, 1);
	third.name = "n3";
	CHECK_NUM(redeem(&s, hash, &third)->code, CODE_FAILED_PRECONDITION); /* expired */
	state_check_digest(&s);
	state_end(&s);
}

TEST(join_secrets_go_a_day_after_their_end)
{
	uint8_t old_bytes[32] = { 1 }, new_bytes[32] = { 2 };
	ProtobufCBinaryData old = { 32, old_bytes }, new = { 32, new_bytes }, a = { 1, (uint8_t *)"a" }, b = { 1, (uint8_t *)"b" };
	Pb__Member first = member_of("n1", &a), second = member_of("n2", &b);
	const int64_t begin_ms = now_ms;
	struct state s;

	state_begin(&s);
	CHECK_NUM(found(&s, &first)->code, CODE_OK);
	create_join(&s, old, 2000, 1);
	now_ms = INT64_C(1000) * (2000 + 24 * 3600);
	create_join(&s, new, 2000000, 1);
	CHECK_NUM(redeem(&s, old, &second)->code, CODE_FAILED_PRECONDITION); /* why, is still known */
	now_ms++;
	create_join(&s, new, 2000000, 1);
	CHECK_NUM(redeem(&s, old, &second)->code, CODE_NOT_FOUND);
	CHECK_NUM(redeem(&s, new, &second)->code, CODE_OK);
	state_check_digest(&s);
	state_end(&s);
	now_ms = begin_ms;
}

/* V17, V19: where a node is to be dialled is what it says last: the first address may have been wrong. */
TEST(a_node_that_joins_again_may_have_another_address)
{
	uint8_t bytes[32] = { 1 };
	ProtobufCBinaryData hash = { 32, bytes }, a = { 1, (uint8_t *)"a" }, b = { 1, (uint8_t *)"b" };
	Pb__Member first = member_of("n1", &a), second = member_of("n2", &b);
	Pb__Outcome *out;
	struct state s;

	state_begin(&s);
	CHECK_NUM(found(&s, &first)->code, CODE_OK);
	create_join(&s, hash, 2000, 1);
	CHECK_NUM(redeem(&s, hash, &second)->member->id, 2);
	second.address = "127.0.0.1:2";
	second.api_address = "127.0.0.1:3";
	out = redeem(&s, hash, &second);
	CHECK_NUM(out->code, CODE_OK);
	CHECK_NUM(out->member->id, 2);
	CHECK_STR(out->member->address, "127.0.0.1:2");
	CHECK_STR(out->member->api_address, "127.0.0.1:3");
	state_check_digest(&s);
	state_end(&s);
}

/* V17: its first join was lost with its token; with another one it is the same member. */
TEST(a_node_whose_join_was_not_finished_takes_another_token)
{
	uint8_t bytes[32] = { 1 }, more[32] = { 2 };
	ProtobufCBinaryData hash = { 32, bytes }, other = { 32, more }, a = { 1, (uint8_t *)"a" }, b = { 1, (uint8_t *)"b" };
	Pb__Member first = member_of("n1", &a), second = member_of("n2", &b);
	Pb__Outcome *out;
	struct state s;

	state_begin(&s);
	CHECK_NUM(found(&s, &first)->code, CODE_OK);
	create_join(&s, hash, 2000, 1);
	create_join(&s, other, 2000, 1);
	CHECK_NUM(redeem(&s, hash, &second)->code, CODE_OK);
	second.address = "127.0.0.1:2";
	out = redeem(&s, other, &second);
	CHECK_NUM(out->code, CODE_OK);
	CHECK_NUM(out->member->id, 2);
	CHECK_STR(out->member->address, "127.0.0.1:2");
	create_join(&s, other, 2000, 1);
	second.node_id = "another";
	out = redeem(&s, other, &second);
	CHECK_NUM(out->code, CODE_ALREADY_EXISTS);
	CHECK(strstr(out->message, "copied from one node to another") != NULL);
	state_check_digest(&s);
	state_end(&s);
}

/* V18: signers need two voters; nine members are the most. */
TEST(v18_signers_need_two_voters_and_nine_are_the_most)
{
	uint8_t bytes[32] = { 1 }, more[32] = { 2 };
	ProtobufCBinaryData voters = { 32, bytes }, signers = { 32, more }, pins[11];
	char names[11][16], keys[11];
	Pb__MemberPut put = PB__MEMBER_PUT__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Member members[11];
	struct state s;

	for (int i = 0; i < 11; i++) {
		snprintf(names[i], sizeof names[i], "n%d", i + 1);
		keys[i] = (char)('a' + i);
		pins[i] = (ProtobufCBinaryData){ 1, (uint8_t *)&keys[i] };
		members[i] = member_of(names[i], &pins[i]);
	}
	state_begin(&s);
	CHECK_NUM(found(&s, &members[0])->code, CODE_OK);
	create_join_for(&s, voters, 2000, 20, false);
	create_join_for(&s, signers, 2000, 20, true);
	CHECK(strstr(redeem(&s, signers, &members[1])->message,
		     "cannot add a signer: the cluster needs at least two voters") != NULL);
	CHECK_NUM(redeem(&s, voters, &members[1])->code, CODE_OK);
	CHECK(redeem(&s, signers, &members[2])->member->signer);
	CHECK(strstr(set_role(&s, 2, true)->message, "a cluster with signers needs at least two voters") != NULL);
	CHECK(!set_role(&s, 3, false)->member->signer);
	members[2].id = 3;
	members[2].signer = true; /* others say what it is */
	put.member = &members[2];
	command.kind_case = PB__COMMAND__KIND_MEMBER_PUT;
	command.member_put = &put;
	CHECK(!carry_out(&s, &command)->member->signer);
	CHECK(set_role(&s, 2, true)->member->signer);
	CHECK_NUM(set_role(&s, 9, true)->code, CODE_NOT_FOUND);
	for (int i = 3; i < 9; i++)
		CHECK_NUM(redeem(&s, i % 2 == 0 ? voters : signers, &members[i])->code, CODE_OK);
	CHECK(strstr(redeem(&s, voters, &members[9])->message, "has the maximum of 9 members") != NULL);
	CHECK(strstr(redeem(&s, signers, &members[10])->message, "has the maximum of 9 members") != NULL);
	state_check_digest(&s);
	state_end(&s);
}

TEST(removed_members_stay_known_and_their_names_are_free)
{
	ProtobufCBinaryData a = { 1, (uint8_t *)"a" };
	Pb__Member first = member_of("n1", &a), **members;
	Pb__MemberRemove in = PB__MEMBER_REMOVE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct err err = { 0 };
	struct state s;
	size_t n;

	state_begin(&s);
	CHECK_NUM(found(&s, &first)->code, CODE_OK);
	in.id = 1;
	command.kind_case = PB__COMMAND__KIND_MEMBER_REMOVE;
	command.member_remove = &in;
	CHECK_NUM(carry_out(&s, &command)->code, CODE_OK);
	CHECK_NUM(carry_out(&s, &command)->code, CODE_NOT_FOUND);
	CHECK_CODE(view_members(state_view(&s), s.arena, &members, &n, &err), CODE_OK);
	CHECK_NUM(n, 1);
	CHECK(members[0]->removed);
	state_check_digest(&s);
	state_end(&s);
}

/* One token command in a parcel of that origin; was it carried out? */
static bool parcel(struct state *s, uint64_t boot, uint64_t sequence)
{
	static uint8_t number;
	Pb__TokenCreate in = PB__TOKEN_CREATE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct store_item item = { .command = &command };
	struct store_parcel parcel = { .boot = boot, .sequence = sequence, .items = &item, .n = 1 };
	struct store_step step = { .index = store_applied(s->store) + 1, .term = 3, .stamp_ms = 5, .parcels = &parcel, .n_parcels = 1 };
	struct err err = { 0 };

	in.hash = (ProtobufCBinaryData){ 1, &number };
	number++;
	command.format = COMMAND_FORMAT;
	command.kind_case = PB__COMMAND__KIND_TOKEN_CREATE;
	command.token_create = &in;
	CHECK_CODE(store_apply_steps(s->store, &step, 1, s->arena, &err), CODE_OK);
	return !parcel.repeated;
}

TEST(a_parcel_is_carried_out_once)
{
	struct state s;

	state_begin(&s);
	CHECK(parcel(&s, 7, 1));
	CHECK(!parcel(&s, 7, 1));
	CHECK(parcel(&s, 8, 1)); /* another start */
	CHECK(parcel(&s, 7, 3));
	CHECK(parcel(&s, 7, 2)); /* late, and for the first time */
	CHECK(!parcel(&s, 7, 2));
	CHECK(!parcel(&s, 7, 3));
	CHECK(parcel(&s, 7, 5000));
	CHECK(!parcel(&s, 7, 4)); /* below the window */
	CHECK(parcel(&s, 7, 4999));
	CHECK(!parcel(&s, 7, 4999));
	state_reopen(&s);
	CHECK(!parcel(&s, 7, 4999));
	state_check_digest(&s);
	state_end(&s);
}

TEST(the_triple_stands_with_the_rows)
{
	struct store_step step = { .index = 9, .term = 4, .stamp_ms = 5, .conf = { (const uint8_t *)"conf", 4 } };
	struct store_position triple;
	struct err err = { 0 };
	struct state s;

	state_begin(&s);
	CHECK_CODE(store_position(s.store, s.arena, &triple, &err), CODE_OK);
	CHECK_NUM(triple.conf_index, 0);
	CHECK_CODE(store_apply_steps(s.store, &step, 1, s.arena, &err), CODE_OK);
	step = (struct store_step){ .index = 10, .term = 5, .stamp_ms = 5 };
	CHECK_CODE(store_apply_steps(s.store, &step, 1, s.arena, &err), CODE_OK);
	state_reopen(&s);
	CHECK_CODE(store_position(s.store, s.arena, &triple, &err), CODE_OK);
	CHECK_NUM(triple.index, 10);
	CHECK_NUM(triple.term, 5);
	CHECK_NUM(triple.conf_index, 9);
	CHECK_BYTES(triple.conf.data, "conf", 4);
	state_end(&s);
}

/* --- the autopilot --- */

static Pb__Member *row(struct state *s, uint64_t id)
{
	struct err err = { 0 };
	Pb__Member **members;
	size_t n;

	CHECK_CODE(view_members(state_view(s), s->arena, &members, &n, &err), CODE_OK);
	return members[id - 1];
}

/* Members 1 to 3 vote, 4 is a spare because of the limit, and 5 is a signer. */
static void begin_with_spare(struct state *s)
{
	static const char *const names[] = { "n1", "n2", "n3", "n4", "n5" };
	uint8_t bytes[32] = { 1 };
	ProtobufCBinaryData hash = { 32, bytes };

	state_begin(s);
	for (size_t i = 0; i < 5; i++) {
		ProtobufCBinaryData pin = { 2, (uint8_t *)names[i] };
		Pb__Member member = member_of(names[i], &pin);
		Pb__JoinRedeem join = PB__JOIN_REDEEM__INIT;

		if (i == 0) {
			CHECK_NUM(found(s, &member)->code, CODE_OK);
			continue;
		}
		create_join_for(s, hash, INT32_MAX, 1, i == 4);
		member.spare = i == 1; /* a joiner cannot choose its role */
		join.hash = hash;
		join.member = &member;
		join.max_voters = 3;
		CHECK_NUM(state_do(s, PB__COMMAND__KIND_JOIN_REDEEM, &join)->code, CODE_OK);
		CHECK_NUM(row(s, i + 1)->spare, i == 3);
	}
}

static int plan_swap(struct state *s, uint64_t to_spare, uint64_t to_voter, uint64_t term)
{
	Pb__MemberPlan plan = PB__MEMBER_PLAN__INIT;

	plan.to_spare = to_spare;
	plan.to_voter = to_voter;
	plan.term = term;
	return state_do(s, PB__COMMAND__KIND_MEMBER_PLAN, &plan)->code;
}

TEST(a_plan_changes_both_roles_or_neither)
{
	struct state s;

	begin_with_spare(&s);
	CHECK_NUM(plan_swap(&s, 3, 4, 77), CODE_UNAVAILABLE); /* decided in another term */
	CHECK_NUM(plan_swap(&s, 3, 5, 0), CODE_FAILED_PRECONDITION);
	CHECK_NUM(plan_swap(&s, 5, 4, 0), CODE_FAILED_PRECONDITION);
	CHECK_NUM(plan_swap(&s, 3, 3, 0), CODE_FAILED_PRECONDITION);
	CHECK_NUM(plan_swap(&s, 3, 0, 0), CODE_NOT_FOUND);
	CHECK_NUM(plan_swap(&s, 9, 4, 0), CODE_NOT_FOUND);
	CHECK(!row(&s, 3)->spare && row(&s, 4)->spare);
	CHECK_NUM(plan_swap(&s, 3, 4, 0), CODE_OK);
	CHECK(row(&s, 3)->spare && !row(&s, 4)->spare);
	CHECK_NUM(row(&s, 4)->replaces, 3);
	CHECK_NUM(plan_swap(&s, 3, 4, 0), CODE_FAILED_PRECONDITION);
	CHECK_NUM(set_role(&s, 3, false)->code, CODE_OK); /* cluster promote */
	CHECK(!row(&s, 3)->spare);
	CHECK_NUM(row(&s, 4)->replaces, 0);
	state_check_digest(&s);
	state_end(&s);
}

TEST(a_member_cannot_overwrite_the_plan)
{
	Pb__MemberPlan__Zone zone = PB__MEMBER_PLAN__ZONE__INIT, *zones[] = { &zone };
	ProtobufCBinaryData pin = { 2, (uint8_t *)"n1" };
	Pb__MemberPlan plan = PB__MEMBER_PLAN__INIT;
	Pb__MemberPut put = PB__MEMBER_PUT__INIT;
	Pb__Member member = member_of("n1", &pin);
	struct state s;

	begin_with_spare(&s);
	zone.id = plan.to_spare = member.id = 1;
	zone.zone = "a";
	plan.to_voter = 4;
	plan.zones = zones;
	plan.n_zones = 1;
	plan.sets_pause = true;
	plan.paused_until_ms = 5000;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_MEMBER_PLAN, &plan)->code, CODE_OK);
	member.replaces = 2;
	put.member = &member;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_MEMBER_PUT, &put)->code, CODE_OK);
	CHECK(row(&s, 1)->spare);
	CHECK_STR(row(&s, 1)->zone, "a");
	CHECK_NUM(row(&s, 1)->replaces, 0);
	CHECK_NUM(row(&s, 1)->paused_until_ms, 5000);
	state_check_digest(&s);
	state_end(&s);
}
