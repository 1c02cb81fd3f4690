/* SPDX-License-Identifier: Apache-2.0 */
/* Agents and join tokens. Serial numbers, bans, what is pruned: also under random commands in test_store_random.c. */
#include "lib/state.h"
#include "store/state.h"

#define ID "spiffe://example.org/spire/agent/t/1"

static Pb__AgentAttest attest_of(struct state *s, const char *id, const char *serial, int64_t not_after)
{
	Pb__AgentAttest message = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid *svid = arena_alloc(s->arena, sizeof *svid);

	*svid = (Pb__AgentSvid)PB__AGENT_SVID__INIT;
	svid->serial = serial;
	svid->not_before = 1;
	svid->not_after = not_after;
	message.id = id;
	message.attestation_type = "t";
	message.svid = svid;
	return message;
}

static Pb__Outcome *attest(struct state *s, const char *id, const char *serial)
{
	Pb__AgentAttest message = attest_of(s, id, serial, 2000000);

	return state_do(s, PB__COMMAND__KIND_AGENT_ATTEST, &message);
}

static Pb__Outcome *renew(struct state *s, const char *id, const char *presented, const char *serial)
{
	Pb__AgentRenew message = PB__AGENT_RENEW__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = serial;
	svid.not_before = 10;
	svid.not_after = 3000000;
	message.id = id;
	message.presented = presented;
	message.svid = &svid;
	return state_do(s, PB__COMMAND__KIND_AGENT_RENEW, &message);
}

static Pb__Outcome *activate(struct state *s, const char *id, const char *serial)
{
	Pb__AgentActivate message = PB__AGENT_ACTIVATE__INIT;

	message.id = id;
	message.serial = serial;
	return state_do(s, PB__COMMAND__KIND_AGENT_ACTIVATE, &message);
}

static Pb__Outcome *ban(struct state *s, const char *id)
{
	Pb__AgentBan message = PB__AGENT_BAN__INIT;

	message.id = id;
	return state_do(s, PB__COMMAND__KIND_AGENT_BAN, &message);
}

static Pb__Outcome *evict(struct state *s, const char *id)
{
	Pb__AgentDelete message = PB__AGENT_DELETE__INIT;

	message.id = id;
	return state_do(s, PB__COMMAND__KIND_AGENT_DELETE, &message);
}

static struct agent_record get(struct state *s, const char *id)
{
	struct err err = { 0 };
	struct agent_record out;

	CHECK_CODE(view_agent(state_view(s), id, s->arena, &out, &err), CODE_OK);
	return out;
}

static void check_refused(const Pb__Outcome *out, enum code code, int reason, const char *message)
{
	CHECK_STR(out->message, message);
	CHECK_NUM(out->code, code);
	CHECK_NUM(out->reason, reason);
}

enum { BANNED = 4, NOT_ACTIVE = 3, MUST_REATTEST = 5 }; /* PermissionDeniedDetails.Reason */

TEST(renewed_serial_waits_for_its_first_use)
{
	struct state s;
	struct agent_record agent;

	state_begin(&s);
	CHECK_NUM(attest(&s, ID, "100")->code, CODE_OK);
	CHECK_NUM(renew(&s, ID, "100", "200")->code, CODE_OK);
	agent = get(&s, ID);
	CHECK_STR(agent.serial, "100");
	CHECK_NUM(agent.not_after, 2000000);
	CHECK_STR(agent.new_serial, "200");
	CHECK_NUM(agent.new_not_before, 10);
	CHECK_NUM(agent.new_not_after, 3000000);
	CHECK_NUM(renew(&s, ID, "100", "201")->code, CODE_OK); /* overwrites the pending one */
	check_refused(activate(&s, ID, "200"), CODE_PERMISSION_DENIED, NOT_ACTIVE, "agent is not active");
	CHECK(activate(&s, ID, "201")->changed);
	agent = get(&s, ID);
	CHECK_STR(agent.serial, "201");
	CHECK_STR(agent.new_serial, "");
	CHECK_NUM(agent.not_before, 10);
	CHECK_NUM(agent.not_after, 3000000);
	CHECK(!activate(&s, ID, "201")->changed); /* another call was faster */
	check_refused(renew(&s, ID, "100", "300"), CODE_PERMISSION_DENIED, NOT_ACTIVE, "agent is not active");
	CHECK_NUM(renew(&s, ID, "201", "301")->code, CODE_OK);
	CHECK_NUM(renew(&s, ID, "301", "302")->code, CODE_OK); /* presented the pending one: that is its first use */
	agent = get(&s, ID);
	CHECK_STR(agent.serial, "301");
	CHECK_STR(agent.new_serial, "302");
	CHECK_NUM(agent.incarnation, 1);
	state_check_digest(&s);
	state_end(&s);
}

static Pb__AgentSvid svid_of(const char *serial, int64_t not_before)
{
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = serial;
	svid.not_before = not_before;
	svid.not_after = not_before + 3600;
	return svid;
}

/* "" for what is absent. */
static Pb__Outcome *replay(struct state *s, uint64_t incarnation, const char *parent, const char *current,
			   const char *renewed)
{
	Pb__AgentReplay message = PB__AGENT_REPLAY__INIT;
	Pb__AgentSvid now = svid_of(current, 50), later = svid_of(renewed, 60);

	message.id = ID;
	message.incarnation = incarnation;
	message.parent = parent;
	message.current = current[0] == '\0' ? NULL : &now;
	message.renewed = renewed[0] == '\0' ? NULL : &later;
	return state_do(s, PB__COMMAND__KIND_AGENT_REPLAY, &message);
}

static void check_serials(struct state *s, const char *serial, const char *renewed)
{
	struct agent_record agent = get(s, ID);

	CHECK_STR(agent.serial, serial);
	CHECK_STR(agent.new_serial, renewed);
}

TEST(v4_what_a_node_alone_gave_out_is_set_if_the_record_is_as_it_was)
{
	struct state s;

	state_begin(&s);
	check_refused(replay(&s, 1, "100", "", "200"), CODE_NOT_FOUND, 0, "agent not found");
	attest(&s, ID, "100");
	CHECK_NUM(replay(&s, 1, "100", "", "200")->code, CODE_OK); /* renewed once, not used yet */
	check_serials(&s, "100", "200");
	CHECK_NUM(get(&s, ID).new_not_before, 60);
	CHECK_NUM(replay(&s, 1, "100", "300", "301")->code, CODE_OK); /* several times: the last two count */
	check_serials(&s, "300", "301");
	CHECK_NUM(get(&s, ID).not_before, 50);
	CHECK_NUM(get(&s, ID).new_not_after, 3660);
	CHECK(!replay(&s, 1, "100", "300", "301")->changed);    /* again: fine */
	CHECK_NUM(replay(&s, 1, "301", "", "")->code, CODE_OK); /* it was a first use, and no more */
	check_serials(&s, "301", "");
	CHECK_NUM(renew(&s, ID, "301", "400")->code, CODE_OK); /* a leader renewed it meanwhile; the answer was lost */
	CHECK_NUM(replay(&s, 1, "301", "", "500")->code, CODE_OK);
	check_serials(&s, "301", "500");
	state_check_digest(&s);
	state_end(&s);
}

TEST(v4_ban_and_attestation_win_over_what_a_node_alone_gave_out)
{
	struct state s;

	state_begin(&s);
	attest(&s, ID, "100");
	check_refused(replay(&s, 1, "", "", "200"), CODE_PERMISSION_DENIED, NOT_ACTIVE,
		      "agent has since renewed on another node");
	renew(&s, ID, "100", "101");
	activate(&s, ID, "101");
	check_refused(replay(&s, 1, "100", "", "200"), CODE_PERMISSION_DENIED, NOT_ACTIVE,
		      "agent has since renewed on another node");
	attest(&s, ID, "101");
	check_refused(replay(&s, 1, "101", "", "200"), CODE_FAILED_PRECONDITION, 0, "agent has attested again");
	ban(&s, ID);
	check_refused(replay(&s, 2, "101", "", "200"), CODE_PERMISSION_DENIED, BANNED, "agent is banned");
	check_refused(replay(&s, 2, "", "", "200"), CODE_PERMISSION_DENIED, BANNED, "agent is banned");
	check_serials(&s, "", "");
	evict(&s, ID);
	check_refused(replay(&s, 2, "101", "", "200"), CODE_NOT_FOUND, 0, "agent not found");
	state_end(&s);
}

static Pb__Outcome *adopt(struct state *s, uint64_t incarnation, const char *serial, int64_t not_before)
{
	Pb__AgentAdopt message = PB__AGENT_ADOPT__INIT;
	Pb__AgentSvid svid = svid_of(serial, not_before);

	message.id = ID;
	message.incarnation = incarnation;
	message.svid = &svid;
	return state_do(s, PB__COMMAND__KIND_AGENT_ADOPT, &message);
}

static void bring_back(struct state *s, uint64_t want)
{
	struct err err = { 0 };
	uint64_t n;

	CHECK_CODE(agents_bring_back(s->store, &n, &err), CODE_OK);
	CHECK_NUM(n, want);
	CHECK_CODE(agents_bring_back(s->elsewhere, &n, &err), CODE_OK);
}

TEST(v4_a_record_that_was_brought_back_adopts_one_later_svid)
{
	struct state s;

	state_begin(&s);
	check_refused(adopt(&s, 1, "200", 50), CODE_NOT_FOUND, 0, "agent not found");
	attest(&s, ID, "100");
	attest(&s, ID "2", "900");
	ban(&s, ID "2");
	check_refused(adopt(&s, 1, "200", 50), CODE_PERMISSION_DENIED, NOT_ACTIVE, "agent is not active");
	bring_back(&s, 1); /* all but the banned one */
	CHECK(get(&s, ID).brought_back);
	CHECK(!get(&s, ID).can_reattest);
	check_refused(adopt(&s, 2, "200", 50), CODE_PERMISSION_DENIED, NOT_ACTIVE, "agent is not active");
	check_refused(adopt(&s, 1, "200", 1), CODE_PERMISSION_DENIED, NOT_ACTIVE,
		      "agent is not active"); /* not later */
	check_refused(adopt(&s, 1, "", 50), CODE_INVALID_ARGUMENT, 0, "cannot adopt an SVID without a serial number");
	CHECK_NUM(adopt(&s, 1, "200", 50)->code, CODE_OK);
	check_serials(&s, "200", "");
	CHECK(!adopt(&s, 1, "200", 50)->changed); /* another call of the agent was faster */
	check_refused(adopt(&s, 1, "300", 60), CODE_PERMISSION_DENIED, NOT_ACTIVE, "agent is not active"); /* once */
	bring_back(&s, 1);
	renew(&s, ID, "200", "201"); /* the record was as new as the agent */
	CHECK(!get(&s, ID).brought_back);
	bring_back(&s, 1);
	ban(&s, ID);
	check_refused(adopt(&s, 1, "300", 60), CODE_PERMISSION_DENIED, BANNED, "agent is banned");
	state_end(&s);
}

TEST(attestation_ends_both_serials)
{
	struct state s;
	struct agent_record agent;
	Pb__AgentAttest message;

	state_begin(&s);
	attest(&s, ID, "100");
	renew(&s, ID, "100", "200");
	message = attest_of(&s, ID, "300", 5000000);
	message.attestation_type = "other";
	message.can_reattest = true;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_AGENT_ATTEST, &message)->code, CODE_OK);
	agent = get(&s, ID);
	CHECK_STR(agent.serial, "300");
	CHECK_STR(agent.new_serial, "");
	CHECK_STR(agent.attestation_type, "t"); /* is not changed */
	CHECK(agent.can_reattest);
	CHECK_NUM(agent.incarnation, 2);
	CHECK_NUM(agent.seq, 1);
	check_refused(renew(&s, ID, "300", "301"), CODE_PERMISSION_DENIED, MUST_REATTEST,
		      "agent must reattest instead of renew");
	state_end(&s);
}

TEST(selectors_are_replaced_sorted_and_once)
{
	struct state s;
	struct err err = { 0 };
	Pb__AgentAttest message;
	Pb__Selector **selectors;
	size_t n;

	state_begin(&s);
	message = attest_of(&s, ID, "1", 2000000);
	message.selectors = state_selectors(&s, "b:2 a:1 b:1 a:1", &message.n_selectors);
	state_do(&s, PB__COMMAND__KIND_AGENT_ATTEST, &message);
	CHECK_CODE(view_agent_selectors(state_view(&s), ID, s.arena, &selectors, &n, &err), CODE_OK);
	CHECK_NUM(n, 3);
	CHECK_STR(selectors[0]->type, "a");
	CHECK_STR(selectors[1]->value, "1");
	CHECK_STR(selectors[2]->value, "2");
	attest(&s, ID, "2");
	CHECK_CODE(view_agent_selectors(state_view(&s), ID, s.arena, &selectors, &n, &err), CODE_OK);
	CHECK_NUM(n, 0);
	CHECK_CODE(view_agent_selectors(state_view(&s), "spiffe://example.org/none", s.arena, &selectors, &n, &err),
		   CODE_NOT_FOUND);
	state_check_empty(&s, "agent_selectors");
	state_end(&s);
}

TEST(ban_outlives_everything_but_delete)
{
	struct state s;
	struct agent_record agent;

	state_begin(&s);
	check_refused(ban(&s, ID), CODE_NOT_FOUND, 0, "agent not found");
	attest(&s, ID, "100");
	renew(&s, ID, "100", "200");
	CHECK(ban(&s, ID)->changed);
	CHECK_NUM(ban(&s, ID)->code, CODE_OK);
	agent = get(&s, ID);
	CHECK_STR(agent.serial, "");
	CHECK_STR(agent.new_serial, "");
	CHECK_NUM(agent.not_after, 2000000); /* still shown */
	check_refused(attest(&s, ID, "300"), CODE_PERMISSION_DENIED, 0, "failed to attest: agent is banned");
	check_refused(renew(&s, ID, "100", "300"), CODE_PERMISSION_DENIED, BANNED, "agent is banned");
	check_refused(activate(&s, ID, "200"), CODE_PERMISSION_DENIED, BANNED, "agent is banned");
	check_refused(activate(&s, ID, ""), CODE_PERMISSION_DENIED, BANNED, "agent is banned");
	CHECK_NUM(evict(&s, ID)->code, CODE_OK);
	check_refused(evict(&s, ID), CODE_NOT_FOUND, 0, "agent not found");
	check_refused(renew(&s, ID, "100", "300"), CODE_NOT_FOUND, 0, "agent not found");
	check_refused(activate(&s, ID, "200"), CODE_NOT_FOUND, 0, "agent not found");
	CHECK_NUM(attest(&s, ID, "300")->code, CODE_OK);
	CHECK_NUM(get(&s, ID).seq, 2);
	state_end(&s);
}

TEST(tofu_attestor_attests_once)
{
	struct state s;
	Pb__AgentAttest message;

	state_begin(&s);
	message = attest_of(&s, ID, "1", 2000000);
	message.must_be_new = true;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_AGENT_ATTEST, &message)->code, CODE_OK);
	check_refused(state_do(&s, PB__COMMAND__KIND_AGENT_ATTEST, &message), CODE_PERMISSION_DENIED, 0,
		      "nodeattestor(t): attestation data has already been used to attest an agent");
	message.svid = NULL;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_AGENT_ATTEST, &message)->code, CODE_INVALID_ARGUMENT);
	state_end(&s);
}

static Pb__Outcome *token_create(struct state *s, const char *token, int64_t expires_at, Pb__Entry *alias)
{
	Pb__TokenCreate message = PB__TOKEN_CREATE__INIT;
	uint8_t hash[32];

	store_token_hash(token, hash);
	message.hash = (ProtobufCBinaryData){ sizeof hash, hash };
	message.expires_at = expires_at;
	message.alias = alias;
	return state_do(s, PB__COMMAND__KIND_TOKEN_CREATE, &message);
}

static Pb__Outcome *token_attest(struct state *s, const char *token)
{
	Pb__AgentAttest message = attest_of(
		s, arena_printf(s->arena, "spiffe://example.org/spire/agent/join_token/%s", token), "1", 2000000);
	uint8_t hash[32];

	store_token_hash(token, hash);
	message.attestation_type = "join_token";
	message.token_hash = (ProtobufCBinaryData){ sizeof hash, hash };
	return state_do(s, PB__COMMAND__KIND_AGENT_ATTEST, &message);
}

#define NO_TOKEN "failed to attest: join token does not exist or has already been used"

TEST(join_token_is_taken_once)
{
	struct state s;
	struct err err = { 0 };
	int64_t expires_at;

	state_begin(&s);
	check_refused(token_attest(&s, "t1"), CODE_INVALID_ARGUMENT, 0, NO_TOKEN);
	CHECK_NUM(token_create(&s, "t1", 1000600, NULL)->code, CODE_OK);
	check_refused(token_create(&s, "t1", 1000600, NULL), CODE_INTERNAL, 0,
		      "datastore-sql: UNIQUE constraint failed: join_tokens.token");
	CHECK_CODE(view_token(state_view(&s), "t1", &expires_at, &err), CODE_OK);
	CHECK_NUM(expires_at, 1000600);
	CHECK_NUM(token_attest(&s, "t1")->code, CODE_OK);
	check_refused(token_attest(&s, "t1"), CODE_INVALID_ARGUMENT, 0, NO_TOKEN);
	CHECK_CODE(view_token(state_view(&s), "t1", &expires_at, &err), CODE_NOT_FOUND);
	/* expired: taken all the same */
	token_create(&s, "t2", 1000600, NULL);
	s.now_ms = INT64_C(1000600) * 1000;
	token_create(&s, "t3", 1000600, NULL);
	CHECK_NUM(token_attest(&s, "t3")->code, CODE_OK); /* the very millisecond */
	s.now_ms++;
	check_refused(token_attest(&s, "t2"), CODE_INVALID_ARGUMENT, 0, "join token expired");
	check_refused(token_attest(&s, "t2"), CODE_INVALID_ARGUMENT, 0, NO_TOKEN);
	/* so is that of a banned agent */
	token_create(&s, "t1", 2000000, NULL);
	ban(&s, "spiffe://example.org/spire/agent/join_token/t1");
	check_refused(token_attest(&s, "t1"), CODE_PERMISSION_DENIED, 0, "failed to attest: agent is banned");
	check_refused(token_attest(&s, "t1"), CODE_INVALID_ARGUMENT, 0, NO_TOKEN);
	state_check_digest(&s);
	state_end(&s);
}

TEST(token_makes_its_alias_and_the_agent_takes_it_along)
{
	struct state s;
	struct err err = { 0 };
	Pb__Outcome *out;
	uint64_t n;
	const char *parent = "/spire/agent/join_token/t1";
	const char *own = "spiffe_id:spiffe://example.org/spire/agent/join_token/t1";

	state_begin(&s);
	out = token_create(&s, "t1", 2000000, state_entry(&s, "alias", parent, "/db", own));
	CHECK_NUM(out->code, CODE_OK);
	CHECK_STR(out->entry->id, "alias");
	out = token_create(&s, "t2", 2000000, state_entry(&s, "other", parent, "/db", own)); /* a similar one is fine */
	CHECK_NUM(out->code, CODE_OK);
	CHECK_STR(out->entry->id, "alias");
	out = token_create(&s, "t3", 2000000, state_entry(&s, "bad id", parent, "/x", own));
	check_refused(out, CODE_INVALID_ARGUMENT, 0,
		      "failed to create join token registration entry: datastore-validation: invalid registration "
		      "entry: entry ID "
		      "contains invalid characters");
	CHECK_NUM(token_attest(&s, "t3")->code, CODE_OK); /* the token stays, as in SPIRE */
	CHECK_NUM(token_attest(&s, "t1")->code, CODE_OK);
	state_create(&s, state_entry(&s, "child", parent, "/child", "unix:uid:0"));
	state_create(&s, state_entry(&s, "more", parent, "/db", arena_printf(s.arena, "%s unix:uid:0", own)));
	CHECK_NUM(evict(&s, "spiffe://example.org/spire/agent/join_token/t1")->code, CODE_OK);
	CHECK_CODE(view_entry_count(state_view(&s), NULL, &n, &err), CODE_OK);
	CHECK_NUM(n, 2); /* the alias alone went */
	state_check_digest(&s);
	state_end(&s);
}

TEST(status_keeps_the_version)
{
	struct state s;
	Pb__AgentStatus message = PB__AGENT_STATUS__INIT;

	state_begin(&s);
	message.id = ID;
	message.agent_version = "1.14.0";
	check_refused(state_do(&s, PB__COMMAND__KIND_AGENT_STATUS, &message), CODE_NOT_FOUND, 0, "agent not found");
	attest(&s, ID, "1");
	CHECK(state_do(&s, PB__COMMAND__KIND_AGENT_STATUS, &message)->changed);
	CHECK(!state_do(&s, PB__COMMAND__KIND_AGENT_STATUS, &message)->changed);
	message.agent_version = "";
	CHECK(!state_do(&s, PB__COMMAND__KIND_AGENT_STATUS, &message)->changed);
	CHECK_STR(get(&s, ID).agent_version, "1.14.0");
	attest(&s, ID, "2");
	CHECK_STR(get(&s, ID).agent_version, "1.14.0");
	state_end(&s);
}

TEST(v2_agents_that_need_a_leader_are_counted)
{
	struct state s;
	struct err err = { 0 };
	uint64_t n;
	int64_t end_s;

	state_begin(&s);
	CHECK_CODE(view_reattestable(state_view(&s), 0, &n, &end_s, &err), CODE_OK);
	CHECK_NUM(n, 0);
	CHECK_NUM(end_s, 0);
	for (int i = 0; i < 5; i++) {
		Pb__AgentAttest message = attest_of(&s, arena_printf(s.arena, ID "%d", i),
						    arena_printf(s.arena, "%d", i + 1), 100 * (i + 1));

		message.can_reattest = i != 2;
		state_do(&s, PB__COMMAND__KIND_AGENT_ATTEST, &message);
	}
	ban(&s, ID "1");
	CHECK_CODE(view_reattestable(state_view(&s), 100, &n, &end_s, &err), CODE_OK);
	CHECK_NUM(n, 2); /* 0 has ended, 1 is banned, 2 renews */
	CHECK_NUM(end_s, 400);
	bring_back(&s, 4);
	CHECK_CODE(view_reattestable(state_view(&s), 0, &n, &end_s, &err), CODE_OK);
	CHECK_NUM(n, 3);
	CHECK_NUM(end_s, 100);
	state_end(&s);
}

TEST(prune_takes_what_ended_and_can_come_back)
{
	struct state s;
	struct err err = { 0 };
	Pb__AgentPrune prune = PB__AGENT_PRUNE__INIT;
	uint64_t n;

	state_begin(&s);
	for (int i = 0; i < 6; i++) {
		Pb__AgentAttest message = attest_of(&s, arena_printf(s.arena, ID "%d", i),
						    arena_printf(s.arena, "%d", i + 1), 100 * (i + 1));

		message.can_reattest = i != 0;
		state_do(&s, PB__COMMAND__KIND_AGENT_ATTEST, &message);
	}
	ban(&s, ID "1");
	prune.before = 500;
	prune.limit = 1;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_AGENT_PRUNE, &prune)->count, 1); /* 2: 0 is TOFU, 1 banned */
	prune.limit = 0;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_AGENT_PRUNE, &prune)->count, 1); /* 3; 4 ends at 500 */
	prune.tofu = true;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_AGENT_PRUNE, &prune)->count, 1); /* 0 */
	CHECK_CODE(view_agent_count(state_view(&s), NULL, &n, &err), CODE_OK);
	CHECK_NUM(n, 3);
	state_end(&s);
}

/* Else each member would remove other ones. */
TEST(prune_begins_with_those_that_ended_first)
{
	enum { ALL = 30, AT_ONCE = 10 };
	struct state s;
	struct err err = { 0 };
	Pb__AgentPrune prune = PB__AGENT_PRUNE__INIT;
	struct agent_record agent;

	state_begin(&s);
	for (int i = 0; i < ALL; i++) {
		Pb__AgentAttest message = attest_of(&s, arena_printf(s.arena, ID "%d", i),
						    arena_printf(s.arena, "%d", i + 1), 100 + i * 7 % ALL);

		message.can_reattest = true;
		state_do(&s, PB__COMMAND__KIND_AGENT_ATTEST, &message);
	}
	prune.before = 500;
	prune.limit = AT_ONCE;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_AGENT_PRUNE, &prune)->count, AT_ONCE);
	for (int i = 0; i < ALL; i++)
		CHECK_CODE(view_agent(state_view(&s), arena_printf(s.arena, ID "%d", i), s.arena, &agent, &err),
			   i * 7 % ALL < AT_ONCE ? CODE_NOT_FOUND : CODE_OK);
	state_end(&s);
}

/* In a large fleet, each index that a write touches costs a page of its own. */
TEST(renewal_writes_no_index)
{
	struct state s;
	struct err err = { 0 };
	uint64_t counted[4];
	uint32_t before, of_renewal;

	state_begin(&s);
	attest(&s, ID, "1");
	before = store_wal_frames(s.store);
	CHECK_CODE(renew(&s, ID, "1", "2")->code, CODE_OK);
	of_renewal = store_wal_frames(s.store) - before;
	CHECK_NUM(get(&s, ID).new_not_after, 3000000);

	before = store_wal_frames(s.store);
	CHECK_CODE(activate(&s, ID, "2")->code, CODE_OK); /* changes not_after, which has an index */
	CHECK_NUM(store_wal_frames(s.store) - before, of_renewal + 2);
	CHECK_NUM(get(&s, ID).not_after, 3000000);
	CHECK_CODE(state_digest(s.store, counted, &err), CODE_OK);
	CHECK(memcmp(counted, s.store->digest, sizeof counted) == 0);
	state_end(&s);
}
