/* SPDX-License-Identifier: Apache-2.0 */
/* Request ids (V14): once, and for how long; a right that an entry gave. */
#include "lib/state.h"

#include "lib/store_apply.h"

static Pb__Outcome *delete (struct state *s, const char *id)
{
	Pb__EntryDelete message = PB__ENTRY_DELETE__INIT;

	message.id = id;
	return state_do(s, PB__COMMAND__KIND_ENTRY_DELETE, &message);
}

static void check_refused(const Pb__Outcome *out, enum code code, const char *message)
{
	CHECK_STR(out->message, message);
	CHECK_NUM(out->code, code);
	CHECK(!out->changed);
}

static Pb__Outcome *create_as(struct state *s, const char *caller, const char *request, const char *digest,
			      const char *id, const char *path)
{
	Pb__EntryCreate *create = arena_alloc(s->arena, sizeof *create);
	Pb__Command command = PB__COMMAND__INIT;

	*create = (Pb__EntryCreate)PB__ENTRY_CREATE__INIT;
	create->entry = state_entry(s, id, "/p", path, "t:1");
	command.caller = caller;
	command.request_id = (ProtobufCBinaryData){ strlen(request), (uint8_t *)(uintptr_t)request };
	command.request_digest = (ProtobufCBinaryData){ strlen(digest), (uint8_t *)(uintptr_t)digest };
	command.kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command.entry_create = create;
	return state_apply(s, &command);
}

TEST(same_request_id_is_done_once)
{
	struct state s;
	Pb__Outcome *first, *again;

	state_begin(&s);
	first = create_as(&s, "spiffe://example.org/admin", "request-1", "", "a", "/w");
	CHECK_NUM(first->code, CODE_OK);
	delete (&s, "a");
	again = create_as(&s, "spiffe://example.org/admin", "request-1", "", "a", "/w");
	CHECK_NUM(again->code, CODE_OK);
	CHECK(again->replayed);
	CHECK_NUM(again->revision, first->revision);
	CHECK_STR(again->entry->id, "a");
	CHECK_NUM(delete (&s, "a")->code, CODE_NOT_FOUND); /* it was not made again */
	check_refused(create_as(&s, "spiffe://example.org/admin", "request-1", "", "b", "/x"), CODE_INVALID_ARGUMENT,
		      "the request ID was already used for a different request");
	CHECK_NUM(create_as(&s, "spiffe://example.org/other", "request-1", "", "b", "/x")->code,
		  CODE_OK); /* its own ids */
	/* a refusal is kept as well */
	first = create_as(&s, "", "request-2", "", "b", "/y");
	CHECK_NUM(first->code, CODE_ALREADY_EXISTS);
	delete (&s, "b");
	CHECK_NUM(create_as(&s, "", "request-2", "", "b", "/y")->code, CODE_ALREADY_EXISTS);
	state_check_digest(&s);
	state_end(&s);
}

TEST(request_digest_stands_for_the_content)
{
	struct state s;
	Pb__Outcome *again;

	state_begin(&s);
	create_as(&s, "", "request-1", "what the client sent", "made-up-1", "/w");
	again = create_as(&s, "", "request-1", "what the client sent", "made-up-2", "/w");
	CHECK_NUM(again->code, CODE_OK);
	CHECK_STR(again->entry->id, "made-up-1");
	check_refused(create_as(&s, "", "request-1", "something else", "made-up-1", "/w"), CODE_INVALID_ARGUMENT,
		      "the request ID was already used for a different request");
	state_end(&s);
}

TEST(request_ids_end_after_a_day)
{
	struct state s;

	state_begin(&s);
	create_as(&s, "", "request-1", "", "a", "/w");
	s.now_ms += INT64_C(24) * 3600 * 1000 - 1;
	CHECK(create_as(&s, "", "request-1", "", "a", "/w")->replayed);
	s.now_ms += 1;
	CHECK_NUM(create_as(&s, "", "request-1", "", "b", "/x")->code, CODE_OK); /* other content: a new request */
	s.now_ms += INT64_C(24) * 3600 * 1000;
	delete (&s, "a");
	state_check_empty(&s, "request");
	state_check_empty(&s, "request_count");
	state_check_digest(&s);
	state_end(&s);
}

static Pb__Outcome *create_for_now(struct state *s, const char *request, int64_t until_ms, int64_t kept_ms, const char *id, const char *path)
{
	Pb__EntryCreate create = PB__ENTRY_CREATE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	create.entry = state_entry(s, id, "/p", path, "t:1");
	command.request_id = (ProtobufCBinaryData){ strlen(request), (uint8_t *)(uintptr_t)request };
	command.request_until_ms = until_ms;
	command.request_kept_ms = kept_ms;
	command.kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command.entry_create = &create;
	return state_apply(s, &command);
}

/* V14 for a client that retries for a short time: never twice, and its ids do not fill a day. */
TEST(v14_a_request_id_may_be_kept_for_a_short_time)
{
	struct state s;
	int64_t t;

	state_begin(&s);
	t = s.now_ms;
	CHECK_NUM(create_for_now(&s, "request-1", t + 60000, t + 90000, "a", "/w")->code, CODE_OK);
	delete (&s, "a");
	s.now_ms = t + 89999; /* the last retry, at the end of its time */
	CHECK(create_for_now(&s, "request-1", t + 89999, t + 120000, "a", "/w")->replayed);
	s.now_ms = t + 90000; /* that retry once more, later than it may be */
	check_refused(create_for_now(&s, "request-1", t + 89999, t + 120000, "a", "/w"), CODE_DEADLINE_EXCEEDED,
		      "the request reached the Raft log too late to check its request ID for duplicates; this attempt "
		      "changed nothing");
	delete (&s, "a");
	state_check_empty(&s, "request");
	state_check_empty(&s, "request_count");
	create_as(&s, "", "for a day", "", "b", "/x");
	s.now_ms += 3600 * 1000;
	CHECK(create_as(&s, "", "for a day", "", "b", "/x")->replayed);
	state_check_digest(&s);
	state_end(&s);
}

TEST(caller_with_too_many_request_ids_is_refused)
{
	enum { LIMIT = 10000 };
	struct state s;
	struct err err = { 0 };
	Pb__Outcome *out;
	Pb__EntryDelete gone = PB__ENTRY_DELETE__INIT;

	state_begin(&s);
	gone.id = "none";
	for (int done = 0; done < LIMIT; done += 500) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__Command *commands = arena_alloc(arena, 500 * sizeof *commands);
		struct store_item *items = arena_alloc(arena, 500 * sizeof *items);

		for (int i = 0; i < 500; i++) {
			commands[i] = (Pb__Command)PB__COMMAND__INIT;
			commands[i].format = 1;
			commands[i].caller = "spiffe://example.org/greedy";
			commands[i].request_id = (ProtobufCBinaryData){ 4, (uint8_t *)&(int){ 0 } };
			commands[i].request_id.data = arena_memdup(arena, &(int){ done + i }, sizeof(int));
			commands[i].kind_case = PB__COMMAND__KIND_ENTRY_DELETE;
			commands[i].entry_delete = &gone;
			items[i].command = &commands[i];
		}
		CHECK_CODE(store_apply(s.store, store_applied(s.store) + 1, s.now_ms, items, 500, arena, &err),
			   CODE_OK);
		CHECK_NUM(items[499].outcome->code, CODE_NOT_FOUND);
	}
	out = create_as(&s, "spiffe://example.org/greedy", "one more", "", "a", "/w");
	check_refused(out, CODE_RESOURCE_EXHAUSTED,
		      "'spiffe://example.org/greedy' has reached the limit of 10000 stored request IDs: retry later, "
		      "omit the request ID, or set "
		      "a shorter retention with the metadata " NAME "-request-keep (default 24 hours)");
	CHECK_NUM(create_as(&s, "spiffe://example.org/greedy", "", "", "a", "/w")->code, CODE_OK);
	CHECK_NUM(create_as(&s, "spiffe://example.org/modest", "one", "", "b", "/x")->code, CODE_OK);
	s.now_ms += INT64_C(24) * 3600 * 1000;
	for (int i = 0; i < 6; i++) /* some are dropped with each batch */
		delete (&s, "none");
	CHECK_NUM(create_as(&s, "spiffe://example.org/greedy", "one more", "", "c", "/y")->code, CODE_OK);
	state_check_digest(&s);
	state_end(&s);
}

TEST(large_outcomes_are_not_kept_twice)
{
	struct state s;
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *out;

	state_begin(&s);
	bundle.trust_domain = "a.test";
	bundle.refresh_hint = 60;
	set.bundle = &bundle;
	command.request_id = (ProtobufCBinaryData){ 3, (uint8_t *)"abc" };
	command.kind_case = PB__COMMAND__KIND_BUNDLE_SET;
	command.bundle_set = &set;
	state_apply(&s, &command);
	out = state_apply(&s, &command);
	CHECK(out->replayed);
	CHECK_NUM(out->bundle->refresh_hint, 60);
	state_end(&s);
}

TEST(right_by_entry_is_checked_again)
{
	struct state s;
	Pb__Entry *admin;
	Pb__EntryDelete message = PB__ENTRY_DELETE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	state_begin(&s);
	admin = state_entry(&s, "boss", "/p", "/admin", "t:1");
	admin->admin = true;
	state_create(&s, admin);
	state_create(&s, state_entry(&s, "a", "/p", "/w", "t:1"));
	message.id = "a";
	command.caller = "spiffe://example.org/admin";
	command.kind_case = PB__COMMAND__KIND_ENTRY_DELETE;
	command.entry_delete = &message;
	command.right = PB__COMMAND__RIGHT__DOWNSTREAM_ENTRY;
	check_refused(
		state_apply(&s, &command), CODE_PERMISSION_DENIED,
		"the registration entry that authorized 'spiffe://example.org/admin' no longer grants this permission");
	command.right = PB__COMMAND__RIGHT__ADMIN_ENTRY;
	CHECK_NUM(state_apply(&s, &command)->code, CODE_OK);
	delete (&s, "boss");
	CHECK_NUM(state_apply(&s, &command)->code, CODE_PERMISSION_DENIED);
	state_end(&s);
}
