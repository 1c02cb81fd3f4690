/* SPDX-License-Identifier: Apache-2.0 */
/* What the state records, and how it bounds the records. test_store_random.c checks the recorded values. */
#include "lib/recorded.h"

#include <stdlib.h>

static void create(struct state *s, const char *id)
{
	CHECK_NUM(state_create(s, state_entry(s, id, "/host", arena_printf(s->arena, "/%s", id), "unix:uid:1"))->code,
		  CODE_OK);
}

static void create_many(struct state *s, const char *prefix, int n)
{
	for (int i = 0; i < n; i++)
		create(s, arena_printf(s->arena, "%s-%d", prefix, i));
}

static void delete_entry(struct state *s, const char *id)
{
	Pb__EntryDelete in = PB__ENTRY_DELETE__INIT;

	in.id = id;
	CHECK_NUM(state_do(s, PB__COMMAND__KIND_ENTRY_DELETE, &in)->code, CODE_OK);
}

static void set_hint(struct state *s, const char *id, const char *hint)
{
	Pb__EntryUpdate in = PB__ENTRY_UPDATE__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	Pb__Entry entry = PB__ENTRY__INIT;

	entry.id = id;
	entry.hint = hint;
	mask.hint = true;
	in.entry = &entry;
	in.mask = &mask;
	CHECK_NUM(state_do(s, PB__COMMAND__KIND_ENTRY_UPDATE, &in)->code, CODE_OK);
}

static const Pb__Entry *stored(struct state *s, const char *id)
{
	struct err err = { 0 };
	Pb__Entry *entry;

	CHECK_CODE(view_entry(state_view(s), id, s->arena, &entry, &err), CODE_OK);
	return entry;
}

static uint64_t last(struct state *s)
{
	return recorded_state(s)->last_record;
}

static int64_t records_by(struct state *s, const char *by)
{
	return recorded_number(s, arena_printf(s->arena,
					       "SELECT count(*) FROM history_record r JOIN history_change c "
					       "ON r.change = c.number WHERE c.author = '%s'",
					       by));
}

static void check_counters(struct state *s)
{
	CHECK_NUM(recorded_number(s, "SELECT coalesce(sum((length(name) + length(old_value) + length(new_value)) / 1024"
				     " + 1), 0) FROM history_record"),
		  recorded_state(s)->size);
	CHECK_NUM(recorded_number(s, "SELECT count(DISTINCT change) FROM history_record"),
		  recorded_number(s, "SELECT count(*) FROM history_change"));
	state_check_digest(s);
}

TEST(the_format_stays_until_the_recording_starts)
{
	Pb__HistoryPrune prune = PB__HISTORY_PRUNE__INIT;
	Pb__HistorySet off = PB__HISTORY_SET__INIT;
	struct state s;

	state_begin(&s);
	recorded_as(&s, "alice", 0);
	create(&s, "a");
	prune.before_ms = INT64_MAX;
	CHECK(!state_do(&s, PB__COMMAND__KIND_HISTORY_PRUNE, &prune)->changed);
	CHECK(!state_do(&s, PB__COMMAND__KIND_HISTORY_SET, &off)->changed);
	CHECK_NUM(recorded_number(&s, "PRAGMA user_version"), FORMAT_FIRST);
	CHECK(recorded_state(&s) == NULL);

	recorded_start(&s, 100);
	CHECK_NUM(recorded_number(&s, "PRAGMA user_version"), FORMAT_HISTORY);
	CHECK(recorded_state(&s)->complete_from_ms > s.now_ms); /* "a" has this timestamp, and no record */
	create(&s, "b");
	state_reopen(&s);
	create(&s, "c");
	CHECK_NUM(last(&s), 2);

	/* What happens while the recording is off is a gap. */
	CHECK(state_do(&s, PB__COMMAND__KIND_HISTORY_SET, &off)->changed);
	create(&s, "d");
	CHECK_NUM(records_by(&s, "alice"), 2);
	s.now_ms += 5000;
	recorded_start(&s, 100);
	CHECK_NUM(recorded_state(&s)->complete_from_record, 3);
	CHECK(recorded_state(&s)->complete_from_ms > s.now_ms);
	check_counters(&s);
	state_end(&s);
}

TEST(commands_with_one_author_and_token_are_one_change)
{
	static const struct {
		const char *by;
		uint64_t token, change;
	} steps[] = { { "alice", 7, 1 }, { "bob", 7, 2 },   { "alice", 0, 3 },
		      { "alice", 0, 4 }, { "alice", 7, 1 }, { "alice", 8, 5 } };
	Pb__HistoryRecord **records;
	struct state s;

	state_begin(&s);
	recorded_start(&s, 100);
	for (size_t i = 0; i < 6; i++) {
		recorded_as(&s, steps[i].by, steps[i].token);
		create(&s, arena_printf(s.arena, "e%zu", i));
	}
	CHECK_NUM(recorded_after(&s, 0, &records), 6);
	for (size_t i = 0; i < 6; i++)
		CHECK_NUM(records[i]->change, steps[i].change);
	check_counters(&s);
	state_end(&s);
}

TEST(a_token_starts_a_new_change_after_its_change_was_pruned)
{
	Pb__HistoryPrune prune = PB__HISTORY_PRUNE__INIT;
	Pb__HistoryRecord **records;
	struct state s;

	state_begin(&s);
	recorded_start(&s, 100);
	recorded_as(&s, "alice", 7);
	create_many(&s, "old", 3);
	prune.before_ms = INT64_MAX;
	CHECK(state_do(&s, PB__COMMAND__KIND_HISTORY_PRUNE, &prune)->changed);
	create_many(&s, "new", 3);
	CHECK_NUM(recorded_after(&s, 0, &records), 3);
	for (size_t i = 0; i < 3; i++)
		CHECK_NUM(records[i]->change, 2);
	check_counters(&s);
	state_end(&s);
}

TEST(the_servers_own_writes_and_refused_or_replayed_ones_are_not_recorded)
{
	Pb__EntryCreate in = PB__ENTRY_CREATE__INIT;
	Pb__EntryPrune prune = PB__ENTRY_PRUNE__INIT;
	Pb__BundleSet fetched = PB__BUNDLE_SET__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	struct state s;

	state_begin(&s);
	recorded_start(&s, 100);
	create(&s, "registrar.c.pod");
	bundle.trust_domain = "partner.org";
	fetched.bundle = &bundle;
	state_do(&s, PB__COMMAND__KIND_BUNDLE_SET, &fetched);
	CHECK_NUM(last(&s), 0);

	recorded_as(&s, "alice", 0);
	state_do(&s, PB__COMMAND__KIND_BUNDLE_SET, &fetched); /* the same content */
	in.entry = state_entry(&s, "a", "/host", "/a", "unix:uid:1");
	in.entry->expires_at = 5;
	command.kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command.entry_create = &in;
	command.author = s.author;
	command.request_id = (ProtobufCBinaryData){ 2, (uint8_t *)"id" };
	state_apply(&s, &command);
	CHECK(state_apply(&s, &command)->replayed);
	CHECK_NUM(state_create(&s, in.entry)->code, CODE_ALREADY_EXISTS);
	CHECK_NUM(last(&s), 1);

	recorded_as(&s, NULL, 0);
	prune.before = 6;
	state_do(&s, PB__COMMAND__KIND_ENTRY_PRUNE, &prune);
	CHECK_NUM(records_by(&s, "the cluster"), 1);
	check_counters(&s);
	state_end(&s);
}

TEST(a_restored_entry_never_repeats_a_revision)
{
	int64_t created_at;
	uint64_t deletion;
	struct state s;

	state_begin(&s);
	recorded_start(&s, 100);
	recorded_as(&s, "alice", 0);
	create(&s, "a");
	created_at = stored(&s, "a")->created_at;
	s.now_ms += 60000;
	delete_entry(&s, "a");
	deletion = last(&s);
	CHECK_NUM(recorded_undo(&s, deletion - 1, deletion)->written, 1);
	CHECK_NUM(stored(&s, "a")->revision_number, 1);
	CHECK_NUM(stored(&s, "a")->created_at, created_at);

	set_hint(&s, "a", "x");
	CHECK_NUM(recorded_undo(&s, deletion - 1, deletion)->n_problems, 1);
	delete_entry(&s, "a");
	CHECK_NUM(recorded_undo(&s, deletion - 1, deletion)->written, 1);
	CHECK_NUM(stored(&s, "a")->revision_number, 3);
	CHECK_STR(stored(&s, "a")->hint, "");
	state_end(&s);
}

TEST(a_busy_author_does_not_displace_the_others)
{
	Pb__HistoryRecord **records;
	struct state s;

	state_begin(&s);
	recorded_start(&s, 100);
	recorded_as(&s, "alice", 1);
	create_many(&s, "alice", 30);
	recorded_as(&s, "controller", 0);
	create_many(&s, "pod", 300);
	CHECK(recorded_state(&s)->size <= 100 && recorded_state(&s)->size > 95);
	CHECK_NUM(records_by(&s, "alice"), 30);
	CHECK_NUM(recorded_number(&s, "SELECT count(*) FROM history_change WHERE incomplete"), 0);
	recorded_after(&s, 30, &records);
	CHECK_NUM(recorded_state(&s)->complete_from_record, records[0]->number);
	CHECK(recorded_state(&s)->complete_from_ms > s.now_ms);

	/* Nor does a controller that shares a socket with a person. */
	s.author->named = true;
	create_many(&s, "typed", 20);
	s.author->named = false;
	create_many(&s, "more", 200);
	CHECK_NUM(recorded_number(&s, "SELECT count(*) FROM history_record WHERE name LIKE 'typed%'"), 20);
	CHECK_NUM(recorded_undo(&s, 0, 30)->written, 30);
	check_counters(&s);
	state_end(&s);
}

TEST(a_change_that_has_lost_records_is_marked)
{
	struct state s;

	state_begin(&s);
	recorded_start(&s, 20);
	recorded_as(&s, "alice", 1);
	create_many(&s, "a", 20);
	CHECK_NUM(recorded_number(&s, "SELECT incomplete FROM history_change"), 0);
	create(&s, "one-more");
	CHECK_NUM(recorded_number(&s, "SELECT incomplete FROM history_change"), 1);
	recorded_start(&s, 5);
	CHECK(recorded_state(&s)->size <= 5);
	check_counters(&s);
	state_end(&s);
}

TEST(large_values_count_by_their_size)
{
	char hint[4000] = "";
	struct state s;

	state_begin(&s);
	recorded_start(&s, 100);
	recorded_as(&s, "alice", 0);
	create(&s, "a");
	for (int i = 0; i < 50; i++) {
		memset(hint, 'a' + i % 2, sizeof hint - 1);
		set_hint(&s, "a", hint);
	}
	CHECK(recorded_number(&s, "SELECT sum(length(old_value) + length(new_value)) FROM history_record") <=
	      100 * 1024);
	check_counters(&s);
	state_end(&s);
}

TEST(old_records_are_pruned_by_a_command)
{
	Pb__HistoryPrune prune = PB__HISTORY_PRUNE__INIT;
	Pb__HistoryRecord **records;
	int64_t start_ms;
	struct state s;

	state_begin(&s);
	start_ms = s.now_ms;
	recorded_start(&s, 100);
	recorded_as(&s, "alice", 0);
	s.now_ms = start_ms + INT64_C(1000000000); /* a wrong clock */
	create(&s, "future");
	s.now_ms = start_ms + 1000;
	create(&s, "old");
	recorded_as(&s, "alice", 1);
	create(&s, "begun");
	s.now_ms = start_ms + 3000;
	create(&s, "continued");
	recorded_as(&s, "bob", 0);
	create(&s, "new");

	prune.before_ms = start_ms + 2000;
	CHECK(state_do(&s, PB__COMMAND__KIND_HISTORY_PRUNE, &prune)->changed);
	CHECK_NUM(recorded_after(&s, 0, &records), 3);
	CHECK_STR(records[1]->name, "continued");
	CHECK_NUM(recorded_number(&s, "SELECT sum(incomplete) FROM history_change"), 1);
	CHECK_NUM(recorded_state(&s)->complete_from_ms, start_ms + 1001);
	CHECK(!state_do(&s, PB__COMMAND__KIND_HISTORY_PRUNE, &prune)->changed);
	check_counters(&s);

	prune.before_ms = INT64_MAX;
	state_do(&s, PB__COMMAND__KIND_HISTORY_PRUNE, &prune);
	state_check_empty(&s, "history_owner");
	state_check_empty(&s, "history_change");
	create(&s, "next");
	recorded_after(&s, 0, &records);
	CHECK_NUM(records[0]->change, 5); /* numbers are not used again */
	state_end(&s);
}

/* Only this member restarts. state_apply compares its digest with that of a member that keeps running. */
TEST(a_restart_does_not_change_when_the_counters_are_saved)
{
	static const char *const authors[] = { "alice", "bob", "carol" };
	Pb__HistoryPrune prune = PB__HISTORY_PRUNE__INIT;
	unsigned seed = (unsigned)test_seed();
	struct state s;

	state_begin(&s);
	recorded_start(&s, 300);
	recorded_as(&s, "alice", 0);
	for (int i = 0; i < 900; i++) {
		s.now_ms += 10;
		if (rand_r(&seed) % 40 == 0)
			recorded_as(&s, authors[rand_r(&seed) % 3], (uint64_t)(rand_r(&seed) % 3));
		if (rand_r(&seed) % 15 == 0)
			state_reopen(&s);
		prune.before_ms = s.now_ms - 4000;
		if (rand_r(&seed) % 100 == 0)
			state_do(&s, PB__COMMAND__KIND_HISTORY_PRUNE, &prune);
		create(&s, arena_printf(s.arena, "e%d", i));
		CHECK_NUM(last(&s), i + 1);
	}
	check_counters(&s);
	prune.before_ms = INT64_MAX;
	state_do(&s, PB__COMMAND__KIND_HISTORY_PRUNE, &prune);
	state_check_empty(&s, "history_owner");
	state_end(&s);
}

TEST(counters_of_one_busy_author_are_saved_rarely_and_survive_restarts)
{
	const char *const saved = "SELECT coalesce(sum(size), 0) FROM history_owner";
	int64_t before = 0, saves = 0;
	struct state s;

	state_begin(&s);
	recorded_start(&s, 10000);
	recorded_as(&s, "alice", 0);
	for (int i = 0; i < 1100; i++) {
		if (i % 97 == 0)
			state_reopen(&s);
		create(&s, arena_printf(s.arena, "e%d", i));
		saves += recorded_number(&s, saved) != before;
		before = recorded_number(&s, saved);
	}
	CHECK_NUM(saves, 2);
	CHECK_NUM(last(&s), 1100);
	check_counters(&s);
	state_end(&s);
}
