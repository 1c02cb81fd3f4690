/* SPDX-License-Identifier: Apache-2.0 */
/* V11: readers go over to the file that has become the state; the one before goes when the last of them has left it. */
#include "lib/state.h"
#include "store/current_file.h"

#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

enum { FOLLOWERS = 4, MOVES = 15 };

static bool is_there(const char *path)
{
	return access(path, F_OK) == 0;
}

/* A state file of its own with `n` entries; nobody has it open. */
static const char *make_file(unsigned n)
{
	static char paths[8 + MOVES][128];
	static unsigned made;
	struct state s;
	char *path = paths[made++ % (8 + MOVES)];

	state_begin(&s);
	for (unsigned i = 0; i < n; i++)
		state_create(&s, state_entry(&s, arena_printf(s.arena, "e%u", i), "/p",
					     arena_printf(s.arena, "/e%u", i), "t:1"));
	snprintf(path, 128, "%s/seat-%u.db", test_dir(), made);
	state_end(&s); /* the last to close it checkpoints */
	CHECK_NUM(rename(s.path, path), 0);
	return path;
}

static uint64_t entries(struct view *view)
{
	struct err err = { 0 };
	uint64_t n;

	CHECK_CODE(view_entry_count(view, NULL, &n, &err), CODE_OK);
	return n;
}

static uint64_t look(struct reader *reader)
{
	OWN_STRUCT(view) view = NULL;
	struct err err = { 0 };

	CHECK_CODE(view_open(reader, &view, &err), CODE_OK);
	return entries(view);
}

TEST(V11_an_idle_reader_leaves_at_once_and_reads_the_new_file)
{
	const char *first = make_file(1), *second = make_file(2);
	OWN_STRUCT(seat) seat = seat_new(first);
	OWN_STRUCT(arena) arena = arena_new();
	struct reader *reader;
	struct err err = { 0 };

	CHECK_CODE(reader_follow(seat, &reader, &err), CODE_OK);
	CHECK_NUM(look(reader), 1);
	seat_move(seat, second);
	CHECK(!is_there(first));
	CHECK_STR(seat_path(seat, arena), second);
	CHECK_NUM(look(reader), 2);
	reader_close(reader);
	CHECK(is_there(second));
}

TEST(V11_a_view_stays_of_the_file_it_began_with_and_that_goes_with_it)
{
	const char *first = make_file(1), *second = make_file(2);
	struct seat *seat = seat_new(first);
	struct reader *reader;
	struct view *view;
	struct err err = { 0 };

	CHECK_CODE(reader_follow(seat, &reader, &err), CODE_OK);
	CHECK_CODE(view_open(reader, &view, &err), CODE_OK);
	seat_move(seat, second);
	CHECK(is_there(first));
	CHECK_NUM(entries(view), 1);
	view_close(view);
	CHECK(!is_there(first));
	CHECK_NUM(look(reader), 2);
	seat_unref(seat);
	CHECK_NUM(look(reader), 2); /* the reader has a reference of its own */
	reader_close(reader);
}

TEST(V11_a_file_that_is_held_stays)
{
	const char *first = make_file(1), *second = make_file(2);
	OWN_STRUCT(seat) seat = seat_new(first);
	struct seat_file *held = seat_hold(seat);

	seat_move(seat, second);
	CHECK_STR(seat_file_path(held), first);
	CHECK(is_there(first));
	seat_leave(seat, held);
	CHECK(!is_there(first));
	seat_leave(seat, seat_hold(seat));
	CHECK(is_there(second));
}

TEST(V11_what_is_kept_by_version_does_not_outlive_the_file)
{
	struct state s;
	struct err err = { 0 };
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	char copy[160];
	uint64_t before = 0, after = 0;
	struct reader *reader;
	struct view *view;
	struct seat *seat;

	state_begin(&s);
	bundle.trust_domain = "other.test";
	set.bundle = &bundle;
	CHECK_NUM(state_do(&s, PB__COMMAND__KIND_BUNDLE_SET, &set)->code, CODE_OK);
	state_end(&s);
	snprintf(copy, sizeof copy, "%s-other", s.path);
	CHECK_NUM(link(s.path, copy), 0);
	seat = seat_new(s.path);
	CHECK_CODE(reader_follow(seat, &reader, &err), CODE_OK);
	CHECK_CODE(view_open(reader, &view, &err), CODE_OK);
	CHECK_CODE(view_bundle_version(view, "other.test", &before, &err), CODE_OK);
	view_close(view);
	seat_move(seat, copy);
	CHECK_CODE(view_open(reader, &view, &err), CODE_OK);
	CHECK_CODE(view_bundle_version(view, "other.test", &after, &err), CODE_OK);
	view_close(view);
	CHECK(before != 0 && after != 0 && before != after);
	reader_close(reader);
	seat_unref(seat);
}

TEST(a_file_that_is_missing_is_said_and_another_one_helps)
{
	const char *second = make_file(2);
	OWN_STRUCT(seat) seat = seat_new(second);
	struct reader *reader, *other;
	struct view *view;
	struct err err = { 0 };
	char none[160];

	CHECK_CODE(reader_follow(seat, &reader, &err), CODE_OK);
	snprintf(none, sizeof none, "%s/none.db", test_dir());
	seat_move(seat, none);
	CHECK_CODE(view_open(reader, &view, &err), CODE_INTERNAL);
	CHECK_CODE(reader_follow(seat, &other, &err), CODE_INTERNAL);
	seat_move(seat, make_file(3));
	CHECK_NUM(look(reader), 3);
	reader_close(reader);
}

struct follower {
	struct seat *seat;
	atomic_uint *least; /* entries of the file that is the state already */
	atomic_bool *over;
	unsigned looks;
};

static void *follow(void *arg)
{
	struct follower *f = arg;
	struct reader *reader;
	struct err err = { 0 };

	if (reader_follow(f->seat, &reader, &err) != CODE_OK)
		return "cannot follow";
	while (!atomic_load(f->over) || f->looks == 0) {
		unsigned least = atomic_load(f->least);
		struct view *view;
		uint64_t n = 0;

		if (view_open(reader, &view, &err) != CODE_OK)
			return "no view";
		if (view_entry_count(view, NULL, &n, &err) != CODE_OK)
			return "no count";
		view_close(view);
		if (n < least)
			return "a view of a file that had been left";
		f->looks++;
	}
	reader_close(reader);
	return NULL;
}

TEST(V11_many_threads_go_over_while_they_read)
{
	struct seat *seat = seat_new(make_file(0));
	struct follower followers[FOLLOWERS] = { 0 };
	pthread_t threads[FOLLOWERS];
	atomic_uint least = 0;
	atomic_bool over = false;
	OWN_STRUCT(arena) arena = arena_new();
	const char *last = seat_path(seat, arena);

	for (int i = 0; i < FOLLOWERS; i++) {
		followers[i] = (struct follower){ .seat = seat, .least = &least, .over = &over };
		CHECK_NUM(pthread_create(&threads[i], NULL, follow, &followers[i]), 0);
	}
	for (unsigned i = 1; i <= MOVES; i++) {
		const char *next = make_file(i);

		seat_move(seat, next);
		atomic_store(&least, i);
		if (i < MOVES)
			last = next;
	}
	atomic_store(&over, true);
	for (int i = 0; i < FOLLOWERS; i++) {
		void *why;

		CHECK_NUM(pthread_join(threads[i], &why), 0);
		if (why != NULL)
			fail_msg("%s", (char *)why);
	}
	CHECK(!is_there(last));
	seat_unref(seat);
}
