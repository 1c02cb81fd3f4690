/* SPDX-License-Identifier: Apache-2.0 */
/* The appliers of logins. tests/e2e/access/t_login.py covers the protocol. */
#include "lib/state.h"
#include "store/login.h"

enum { DAY_S = 24 * 3600 };

static ProtobufCBinaryData bytes(const char *text)
{
	return (ProtobufCBinaryData){ strlen(text), (uint8_t *)text };
}

static Pb__Outcome *create(struct state *s, const char *id, const char *name, const char *token_key)
{
	Pb__LoginCreate in = PB__LOGIN_CREATE__INIT;

	in.id = id;
	in.name = name;
	in.token_ttl_s = 600;
	in.lifetime_s = DAY_S;
	in.token_public_key = bytes(token_key);
	return state_do(s, PB__COMMAND__KIND_LOGIN_CREATE, &in);
}

static Pb__Outcome *redeem(struct state *s, const char *id, const char *key)
{
	Pb__LoginRedeem in = PB__LOGIN_REDEEM__INIT;

	in.id = id;
	in.key_hash = bytes(key);
	return state_do(s, PB__COMMAND__KIND_LOGIN_REDEEM, &in);
}

static Pb__Outcome *revoke_logins(struct state *s, const char *which)
{
	Pb__LoginRevoke in = PB__LOGIN_REVOKE__INIT;

	in.which = which;
	return state_do(s, PB__COMMAND__KIND_LOGIN_REVOKE, &in);
}

static const Pb__Login *find(struct state *s, const char *id)
{
	struct err err = { 0 };
	Pb__Login *login;

	CHECK_CODE(view_login(state_view(s), id, s->arena, &login, &err), CODE_OK);
	return login;
}

static void check_digest(struct state *s)
{
	uint8_t kept[32], counted[32];
	struct err err = { 0 };

	store_digest(s->store, kept);
	CHECK_CODE(store_recount_digest(s->store, counted, &err), CODE_OK);
	CHECK_BYTES(kept, counted, sizeof kept);
}

TEST(a_login_token_admits_one_key_until_it_expires)
{
	struct err err = { 0 };
	struct state s;

	state_begin(&s);
	CHECK(find(&s, "a") == NULL); /* the table does not exist yet */
	CHECK_NUM(redeem(&s, "a", "laptop")->code, CODE_UNAUTHENTICATED);
	CHECK(create(&s, "a", "alice", "token")->changed);
	CHECK(!create(&s, "a", "alice", "token")->changed);
	CHECK_NUM(create(&s, "a", "alice", "another token")->code, CODE_ALREADY_EXISTS);
	CHECK(create(&s, "b", "bob", "token")->changed);
	CHECK_CODE(login_check(find(&s, "a"), s.now_ms / 1000, &err), CODE_UNAUTHENTICATED);
	CHECK(redeem(&s, "a", "laptop")->changed);
	CHECK_NUM(redeem(&s, "a", "thief")->code, CODE_UNAUTHENTICATED);
	s.now_ms += 700 * 1000;
	CHECK_NUM(redeem(&s, "a", "laptop")->code, CODE_OK);
	CHECK_NUM(redeem(&s, "b", "laptop")->code, CODE_UNAUTHENTICATED);
	state_reopen(&s);
	CHECK_CODE(login_check(find(&s, "a"), s.now_ms / 1000, &err), CODE_OK);
	CHECK_CODE(login_check(find(&s, "a"), s.now_ms / 1000 + DAY_S, &err), CODE_UNAUTHENTICATED);
	check_digest(&s);
	state_end(&s);
}

static int write_as(struct state *s, const char *id)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__LoginRevoke nothing = PB__LOGIN_REVOKE__INIT;

	nothing.which = "nobody";
	command.format = COMMAND_FORMAT;
	command.caller = login_caller(find(s, id), s->arena);
	command.right = PB__COMMAND__RIGHT__VALID_LOGIN;
	command.kind_case = PB__COMMAND__KIND_LOGIN_REVOKE;
	command.login_revoke = &nothing;
	return state_apply(s, &command)->code;
}

TEST(a_write_that_follows_the_revocation_of_its_login_is_refused)
{
	struct state s;

	state_begin(&s);
	create(&s, "a", "alice", "token");
	create(&s, "b", "bob", "token");
	create(&s, "c", "alice", "token");
	redeem(&s, "a", "key");
	redeem(&s, "b", "key");
	CHECK_NUM(write_as(&s, "a"), CODE_OK);
	CHECK(revoke_logins(&s, "alice")->changed);
	CHECK_NUM(write_as(&s, "a"), CODE_PERMISSION_DENIED);
	CHECK_NUM(write_as(&s, "b"), CODE_OK);
	CHECK_NUM(redeem(&s, "c", "key")->code, CODE_UNAUTHENTICATED);
	CHECK(revoke_logins(&s, "")->changed);
	CHECK_NUM(write_as(&s, "b"), CODE_PERMISSION_DENIED);
	state_end(&s);
}

TEST(a_login_is_forgotten_30_days_after_its_end)
{
	struct state s;

	state_begin(&s);
	create(&s, "a", "alice", "token");
	s.now_ms += INT64_C(29) * DAY_S * 1000;
	create(&s, "b", "bob", "token");
	CHECK(find(&s, "a") != NULL);
	s.now_ms += INT64_C(2) * DAY_S * 1000;
	create(&s, "c", "carol", "token");
	CHECK(find(&s, "a") == NULL && find(&s, "b") != NULL);
	check_digest(&s);
	state_end(&s);
}
