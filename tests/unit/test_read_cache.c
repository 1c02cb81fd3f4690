/* SPDX-License-Identifier: Apache-2.0 */
/* After any change, the read caches return what a new view returns. */
#include "lib/store_model.h"
#include "store/read_cache.h"
#include "store/topics.h"

#include <stdlib.h>
#include <string.h>

#define AGENT "spiffe://example.org/spire/agent/a"

static struct err err;

/* The number of reads that needed no transaction. */
struct hits {
	unsigned records, entries, bundles;
};

static void check_record(struct reader *reader, struct view *fresh, struct agent_cache **cache, const char *id,
			 struct hits *hits)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	struct agent_record got, want;
	enum code rc = view_agent(fresh, id, arena, &want, NULL);

	CHECK_CODE(cached_agent(reader, &view, cache, id, arena, &got, &err), rc);
	hits->records += view == NULL;
	if (rc != CODE_OK)
		return;
	CHECK_STR(got.id, want.id);
	CHECK_STR(got.serial, want.serial);
	CHECK_STR(got.new_serial, want.new_serial);
	CHECK_STR(got.attestation_type, want.attestation_type);
	CHECK_STR(got.agent_version, want.agent_version);
	CHECK(got.seq == want.seq && got.incarnation == want.incarnation && got.can_reattest == want.can_reattest);
	CHECK(got.not_after == want.not_after && got.new_not_after == want.new_not_after);
}

static void check_entry(struct reader *reader, struct view *fresh, struct agent_cache **cache, const char *agent_id,
			const char *entry_id, int64_t now_s, struct hits *hits)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Entry *got, *want;
	enum code rc = view_authorized_entry(fresh, agent_id, entry_id, now_s, arena, &want, NULL);

	CHECK_CODE(cached_authorized_entry(reader, &view, cache, agent_id, entry_id, now_s, arena, &got, &err), rc);
	hits->entries += view == NULL;
	if (rc == CODE_OK)
		model_check_same(got, want);
}

static void check_bundle(struct reader *reader, struct view *fresh, const char *td, struct hits *hits)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	struct span got, want;
	enum code rc = view_bundle_blob(fresh, td, arena, &want, NULL);

	CHECK_CODE(cached_bundle_blob(reader, &view, td, arena, &got, &err), rc);
	hits->bundles += view == NULL;
	if (rc == CODE_OK)
		CHECK(got.len == want.len && memcmp(got.data, want.data, got.len) == 0);
}

static enum code ignore_blob(struct span blob __attribute__((unused)), uint32_t, void *ctx __attribute__((unused)),
			     struct err *error __attribute__((unused)))
{
	return CODE_OK;
}

static void list_entries(struct reader *reader, const char *agent_id, size_t n_cached)
{
	OWN_STRUCT(view) view = NULL;

	CHECK_CODE(view_open(reader, &view, &err), CODE_OK);
	cache_listed_entries(view, n_cached);
	CHECK_CODE(view_authorized_blobs(view, agent_id, 0, ignore_blob, NULL, &err), CODE_OK);
}

/* Asks for the entries that existed before each step, so that a deleted entry is among them. */
static void run(uint64_t seed, int steps, struct hits *hits)
{
	struct model *m = calloc(1, sizeof *m);
	struct agent_cache *caches[AGENTS] = { 0 };
	const char *ids[ENTRIES];
	struct reader *reader;

	model_seed(seed);
	state_begin(&m->s);
	m->s.now_ms = INT64_C(1000) * 10000;
	m->arena = m->s.arena;
	CHECK_CODE(reader_open(m->s.path, &reader, &err), CODE_OK);
	for (int i = 0; i < steps; i++) {
		size_t n_ids = m->n_entries;

		for (size_t k = 0; k < n_ids; k++)
			ids[k] = m->entries[k]->id;
		model_step(m);
		check_bundle(reader, state_view(&m->s), model_domain(1), hits);
		for (unsigned n = 0; n < AGENTS; n++) {
			const char *id = model_id(m, model_agent_path(n));

			check_record(reader, state_view(&m->s), &caches[n], id, hits);
			list_entries(reader, id, seed % 3);
			for (size_t k = 0; k < n_ids; k++)
				check_entry(reader, state_view(&m->s), &caches[n], id, ids[k],
					    model_any(16) == 0 ? m->s.now_ms / 1000 : 0, hits);
		}
	}
	for (unsigned n = 0; n < AGENTS; n++)
		agent_cache_free(caches[n]);
	reader_close(reader);
	state_end(&m->s);
	free(m);
}

TEST(cached_reads_equal_new_views_after_random_changes)
{
	uint64_t first = test_seed();
	struct hits hits = { 0 };

	for (uint64_t seed = first; seed < first + 12; seed++)
		run(seed, 120, &hits);
	CHECK(hits.records > 500 && hits.entries > 500 && hits.bundles > 50);
}

/* Returns whether the read needed no transaction. */
static bool is_hit(struct state *s, struct reader *reader, struct agent_cache **cache, const char *entry_id)
{
	struct hits hits = { 0 };

	check_entry(reader, state_view(s), cache, AGENT, entry_id, 0, &hits);
	return hits.entries > 0;
}

TEST(only_related_changes_invalidate_an_entry)
{
	struct agent_cache *cache = NULL;
	struct buf topics = { 0 };
	struct reader *reader;
	struct state s;

	state_begin(&s);
	state_add_agent(&s, AGENT);
	state_create(&s, state_entry(&s, "own", "/spire/agent/a", "/own", "unix:uid:1"));
	CHECK_CODE(reader_open(s.path, &reader, &err), CODE_OK);
	CHECK(!is_hit(&s, reader, &cache, "own"));
	state_add_agent(&s, "spiffe://example.org/spire/agent/b");
	state_create(&s, state_entry(&s, "other", "/spire/agent/b", "/other", "unix:uid:1"));
	CHECK(is_hit(&s, reader, &cache, "own"));

	topics_add(&topics, topic_of(AGENT));
	topics_announce(&topics); /* the commit may happen at any moment now */
	CHECK(!is_hit(&s, reader, &cache, "own"));
	CHECK(!is_hit(&s, reader, &cache, "own"));
	topics_publish(&topics);
	CHECK(!is_hit(&s, reader, &cache, "own"));
	CHECK(is_hit(&s, reader, &cache, "own"));

	topics_add(&topics, TOPIC_ALL); /* as when a snapshot replaces the file */
	topics_publish(&topics);
	CHECK(!is_hit(&s, reader, &cache, "own"));
	agent_cache_free(cache);
	reader_close(reader);
	state_end(&s);
}

TEST(listed_entries_are_cached_but_still_need_authorization)
{
	struct agent_cache *cache = NULL;
	struct reader *reader;
	struct state s;

	state_begin(&s);
	state_add_agent(&s, AGENT);
	state_create(&s, state_entry(&s, "first", "/spire/agent/a", "/first", "unix:uid:1"));
	state_create(&s, state_entry(&s, "second", "/spire/agent/a", "/second", "unix:uid:1"));
	state_create(&s, state_entry(&s, "third", "/spire/agent/a", "/third", "unix:uid:1"));
	state_create(&s, state_entry(&s, "other", "/spire/agent/b", "/other", "unix:uid:1"));
	CHECK_CODE(reader_open(s.path, &reader, &err), CODE_OK);
	list_entries(reader, AGENT, 2);
	list_entries(reader, "spiffe://example.org/spire/agent/b", 2);
	CHECK(!is_hit(&s, reader, &cache, "first"));
	CHECK(is_hit(&s, reader, &cache, "second"));
	CHECK(!is_hit(&s, reader, &cache, "third"));
	CHECK(!is_hit(&s, reader, &cache, "other"));
	agent_cache_free(cache);
	reader_close(reader);
	state_end(&s);
}

TEST(a_large_entry_is_read_from_a_view_and_a_long_chain_is_cached)
{
	struct agent_cache *cache = NULL;
	const char *parent = "/spire/agent/a";
	struct reader *reader;
	Pb__Entry *large;
	struct state s;

	state_begin(&s);
	large = state_entry(&s, "large", parent, "/large", "unix:uid:1");
	large->hint = arena_printf(s.arena, "%01000d", 0);
	CHECK_CODE((enum code)state_create(&s, large)->code, CODE_OK);
	for (int i = 0; i < 80; i++) {
		const char *path = arena_printf(s.arena, "/%d", i);

		state_create(&s, state_entry(&s, path + 1, parent, path, "unix:uid:1"));
		parent = path;
	}
	CHECK_CODE(reader_open(s.path, &reader, &err), CODE_OK);
	for (int i = 0; i < 80; i++)
		CHECK(!is_hit(&s, reader, &cache, arena_printf(s.arena, "%d", i)));
	CHECK(is_hit(&s, reader, &cache, "79"));
	CHECK(!is_hit(&s, reader, &cache, "large"));
	CHECK(!is_hit(&s, reader, &cache, "large"));
	CHECK(is_hit(&s, reader, &cache, "0"));
	agent_cache_free(cache);
	reader_close(reader);
	state_end(&s);
}

TEST(entries_that_share_a_slot_are_not_confused)
{
	enum { MANY = 600 }; /* dozens of them share one of the cache's 4,096 slots */
	struct agent_cache *cache = NULL;
	struct reader *reader;
	struct state s;
	int hits = 0;

	state_begin(&s);
	for (int i = 0; i < MANY; i++) {
		const char *path = arena_printf(s.arena, "/entry-%d", i * 7919);

		state_create(&s, state_entry(&s, path + 1, "/spire/agent/a", path, "unix:uid:1"));
	}
	CHECK_CODE(reader_open(s.path, &reader, &err), CODE_OK);
	for (int i = 0; i < 2 * MANY; i++)
		hits += is_hit(&s, reader, &cache, arena_printf(s.arena, "entry-%d", i % MANY * 7919));
	CHECK(hits > MANY / 2 && hits < MANY);
	agent_cache_free(cache);
	reader_close(reader);
	state_end(&s);
}
