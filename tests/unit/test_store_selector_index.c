/* SPDX-License-Identifier: Apache-2.0 */
/* A search with the selector index finds what a plain scan finds, and reads few entries. SEED= repeats a run. */
#include "lib/state.h"

#include "base/rand.h"
#include "proto/pb.h"
#include "store/reader.h"
#include "store/role.h"
#include "store/selector_index.h"
#include "store/snapshot_token.h"

#define PARENT "spiffe://example.org/p0"

enum { BLOCKS = 5, ENTRIES = BLOCKS * SELECTOR_BLOCK, BEHAVIORS = 4 };

static struct err err;

static int pick(int n)
{
	return (int)(rand_u64() % (uint64_t)n);
}

static const char *random_selectors(struct state *s)
{
	const char *text = pick(10) > 0 ? "k:common" : "k:other";

	if (pick(2) == 0)
		text = arena_printf(s->arena, "%s k:group%d", text, pick(4));
	if (pick(10) > 0)
		text = arena_printf(s->arena, "%s u:%d", text, pick(60));
	for (int i = pick(150) == 0 ? 251 + pick(5) : 0; i > 0; i--)
		text = arena_printf(s->arena, "m:%d %s", i, text);
	return text;
}

static Pb__Entry *entry(struct state *s, int i, const char *parent, const char *selectors)
{
	return state_entry(s, arena_printf(s->arena, "e%d", i), parent, arena_printf(s->arena, "/w%d", i), selectors);
}

static Pb__Entry *random_entry(struct state *s, int i)
{
	return entry(s, i, pick(3) > 0 ? "/p0" : "/p1", random_selectors(s));
}

static void delete_entry(struct state *s, int i)
{
	Pb__EntryDelete command = PB__ENTRY_DELETE__INIT;

	command.id = arena_printf(s->arena, "e%d", i);
	state_do(s, PB__COMMAND__KIND_ENTRY_DELETE, &command);
}

static Pb__SelectorMatch *match_of(struct state *s, const char *selectors, int behavior)
{
	Pb__SelectorMatch *match = pb_new(&pb__selector_match__descriptor, s->arena);

	match->selectors = state_selectors(s, selectors, &match->n_selectors);
	match->match = (Pb__SelectorMatch__MatchBehavior)behavior;
	return match;
}

struct found {
	const struct selector_set *set; /* NULL: takes every row */
	int behavior;
	uint64_t n, sum, last;
};

static enum code collect(const struct entry_row *row, void *ctx, struct err *unused __attribute__((unused)))
{
	struct found *found = ctx;

	if (found->set == NULL || selectors_match(row->blob, ENTRY_SELECTORS, found->set, found->behavior)) {
		found->n++;
		found->sum = found->sum * 1000003 + row->seq;
		found->last = row->seq;
	}
	return CODE_OK;
}

static void compare_with_scan(struct state *s)
{
	const char *text = pick(4) > 0 ? random_selectors(s) : arena_printf(s->arena, "u:%d", pick(70));
	Pb__SelectorMatch *match = match_of(s, text, pick(BEHAVIORS));
	struct entry_filter filter = { .parent_id = pick(2) == 0 ? PARENT : NULL };
	struct selector_set set;
	struct found scanned = { &set, (int)match->match }, searched = { 0 };
	uint64_t before, count;

	set.n = selectors_set(match->selectors, match->n_selectors, s->arena, &set.items);
	CHECK_CODE(view_entries(state_view(s), &filter, 0, 0, collect, &scanned, &err), CODE_OK);
	filter.selectors = match;
	do {
		size_t limit = (size_t)pick(100);

		before = searched.last;
		CHECK_CODE(view_entries(state_view(s), &filter, before, limit, collect, &searched, &err), CODE_OK);
	} while (searched.last != before);
	CHECK_CODE(view_entry_count(state_view(s), &filter, &count, &err), CODE_OK);
	CHECK_NUM(count, scanned.n);
	CHECK_NUM(searched.sum, scanned.sum);
}

static int64_t index_rows(struct state *s)
{
	OWN_QUERY q = { 0 };
	int64_t n = -1;

	CHECK_CODE(query_open_table(s->store->db, "selector_block", &q, &err), CODE_OK);
	for (bool row = true; row; n++)
		CHECK_CODE(query_step(&q, &row, &err), CODE_OK);
	return n;
}

SLOW_TEST(a_search_finds_what_a_scan_finds)
{
	struct state s;
	int n = 0;

	rand_use_seed(test_seed());
	state_begin(&s);
	for (int round = 0; round < 20; round++) {
		for (int i = 0; i < 80; i++)
			CHECK_NUM(state_create(&s, random_entry(&s, n++))->code, CODE_OK);
		if (round % 7 == 6) /* as after a rollback; the next writes rebuild it */
			CHECK_CODE(db_exec(s.store->db, "DELETE FROM selector_block WHERE block > 0", NULL), CODE_OK);
		if (round % 7 >= 5)
			state_reopen(&s);
		for (int i = 0; i < 30; i++) {
			Pb__EntryUpdate update = PB__ENTRY_UPDATE__INIT;

			compare_with_scan(&s);
			update.entry = random_entry(&s, pick(n));
			state_do(&s, PB__COMMAND__KIND_ENTRY_UPDATE, &update);
			delete_entry(&s, round < 10 ? pick(n) : 230 + 30 * (round - 10) + i); /* empties block 1 */
		}
	}
	CHECK_NUM(index_rows(&s), n / SELECTOR_BLOCK - 1);
	state_check_digest(&s);
	state_end(&s);
}

/* The instructions that SQLite runs for a search with one match. */
static int search_cost(struct state *s, const struct entry_filter *filter)
{
	uint64_t count, before = s->reader->db->steps;

	CHECK_CODE(view_entry_count(state_view(s), filter, &count, &err), CODE_OK);
	CHECK_NUM(count, 1);
	return (int)(s->reader->db->steps - before);
}

TEST(an_older_file_gets_an_index_that_serves_every_match_behavior)
{
	struct state s;

	state_begin(&s);
	for (int i = 0; i < ENTRIES; i++)
		state_create(&s, entry(&s, i, "/p0", arena_printf(s.arena, "k:common u:%d", i)));
	CHECK_CODE(db_exec(s.store->db, "DROP TRIGGER selector_block_stale; DROP TABLE selector_block", NULL), CODE_OK);
	state_reopen(&s);
	CHECK(search_cost(&s, &(struct entry_filter){ .selectors = match_of(&s, "k:common u:700", 0) }) > ENTRIES);
	while (store_needs_indexing(s.store))
		CHECK_CODE(store_index_step(s.store, &err), CODE_OK);
	state_reopen(&s);
	CHECK(!store_needs_indexing(s.store));
	for (int behavior = 0; behavior < BEHAVIORS; behavior++) {
		bool is_any = behavior == PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY;
		Pb__SelectorMatch *match = match_of(&s, is_any ? "k:none u:700" : "k:common u:700", behavior);

		CHECK(search_cost(&s, &(struct entry_filter){ .selectors = match }) < ENTRIES);
		CHECK(search_cost(&s, &(struct entry_filter){ .selectors = match, .parent_id = PARENT }) < ENTRIES);
	}
	state_check_digest(&s);
	state_end(&s);
}

TEST(a_role_finds_an_entry_by_its_hidden_join_token)
{
	const char *selector = "spiffe_id:spiffe://example.org/spire/agent/join_token/secret", *hidden;
	Pb__Role role = PB__ROLE__INIT;
	struct roles roles = { (Pb__Role *[]){ &role }, 1, "example.org" };
	struct state s;

	role.permissions = (const char *[]){ "entries:read" };
	role.paths = (const char *[]){ "/" };
	role.n_permissions = role.n_paths = 1;
	state_begin(&s);
	state_add_token(&s, "secret");
	for (int i = 0; i < SELECTOR_BLOCK; i++)
		state_create(&s, entry(&s, i, "/p0", i == 100 ? selector : "k:common"));
	CHECK_CODE(snapshot_hide_token_in(s.store->db, selector, s.arena, &hidden, &err), CODE_OK);
	CHECK(hidden != selector);
	search_cost(&s, &(struct entry_filter){
				.selectors = match_of(&s, hidden, 0), .parent_id = PARENT, .roles = &roles });
	state_end(&s);
}
