/* SPDX-License-Identifier: Apache-2.0 */
/* Authorization and the derived tables, on random graphs with cycles, aliases and expiry, beside a reference that has
 * no index. SEED= repeats a run. */
#include "lib/state.h"
#include "lib/store_apply.h"

#include "base/rand.h"
#include "store/derived.h"
#include "store/read_cache.h"
#include "store/reader.h"
#include "store/recent_changes.h"
#include "store/revision_cache.h"

#include <stdlib.h>

#define TD "spiffe://example.org"

enum { SLOTS = 40, AGENTS = 5, NAMES = 12, TAGS = 4, PARENTS = AGENTS + NAMES };

static struct err err;

/* Parent p is agent p, or the name p - AGENTS. The parent -1 makes an entry a node alias. */
struct graph {
	struct state s;
	struct slot {
		bool exists;
		int parent, id, tags, hint; /* `id` is a parent's number; `tags` is a set of selectors */
		int64_t expires_s, revision;
	} slots[SLOTS];
	struct machine {
		int tags; /* 0: it has not attested */
		struct agent_cache *cache;
		struct sync_point *point;
		int64_t held[SLOTS]; /* what the deltas have left of each entry: its revision + 1 */
	} agents[AGENTS];
	struct reader *cached;
	int deltas, full_syncs;
};

static int pick(int n)
{
	return (int)(rand_u64() % (uint64_t)n);
}

static const char *path_of(struct graph *g, int parent)
{
	if (parent < 0)
		return "/spire/server";
	return arena_printf(g->s.arena, parent < AGENTS ? "/spire/agent/a/%d" : "/n%d", parent);
}

static const char *id_of(struct graph *g, int parent)
{
	return arena_printf(g->s.arena, TD "%s", path_of(g, parent));
}

static const char *tags_text(struct graph *g, int tags)
{
	const char *text = "";

	for (int i = 0; i < TAGS; i++)
		if (tags & 1 << i)
			text = arena_printf(g->s.arena, "%s x:hostname:%d", text, i);
	return text;
}

/* All states of a process share the recent changes, so each begins at a later index. */
static void begin(struct state *s)
{
	static uint64_t index;

	state_begin(s);
	CHECK_CODE(store_apply(s->store, index += 1000000, s->now_ms, NULL, 0, s->arena, &err), CODE_OK);
}

static int64_t now_ms(void *g)
{
	return ((struct graph *)g)->s.now_ms;
}

/* --- changes --- */

static void write_entry(struct graph *g, int i)
{
	struct slot *slot = &g->slots[i], new = { true, pick(5) == 0 ? -1 : pick(PARENTS), AGENTS + pick(NAMES),
						  1 + pick((1 << TAGS) - 1), pick(3) };
	Pb__EntryUpdate update = PB__ENTRY_UPDATE__INIT;
	Pb__Outcome *outcome;

	if (slot->exists && pick(2) == 0) { /* an edit that leaves the graph alone */
		new.parent = slot->parent;
		new.id = slot->id;
	}
	update.entry = state_entry(&g->s, arena_printf(g->s.arena, "%d", i), path_of(g, new.parent), path_of(g, new.id),
				   tags_text(g, new.tags));
	update.entry->expires_at = new.expires_s = pick(8) == 0 ? g->s.now_ms / 1000 + pick(30) : 0;
	update.entry->hint = (const char *[]){ "", "a", "b" }[new.hint];
	update.entry->dns_names = (const char *[]){ new.hint == 1 ? "One.example" : "two.example" };
	update.entry->n_dns_names = new.hint > 0;
	outcome = slot->exists ? state_do(&g->s, PB__COMMAND__KIND_ENTRY_UPDATE, &update)
			       : state_create(&g->s, update.entry);
	if (outcome->code == CODE_ALREADY_EXISTS)
		return;
	CHECK_NUM(outcome->code, CODE_OK);
	new.revision = outcome->entry->revision_number;
	*slot = new;
}

static void delete_entry(struct graph *g, int i)
{
	Pb__EntryDelete delete = PB__ENTRY_DELETE__INIT;

	delete.id = arena_printf(g->s.arena, "%d", i);
	state_do(&g->s, PB__COMMAND__KIND_ENTRY_DELETE, &delete);
	g->slots[i].exists = false;
}

static void attest(struct graph *g, int agent, int tags)
{
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__AgentDelete delete = PB__AGENT_DELETE__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;

	svid.serial = "77";
	svid.not_after = 5000000;
	attest.id = delete.id = id_of(g, agent);
	attest.attestation_type = "x";
	attest.svid = &svid;
	attest.selectors = state_selectors(&g->s, tags_text(g, tags), &attest.n_selectors);
	if (tags == 0)
		state_do(&g->s, PB__COMMAND__KIND_AGENT_DELETE, &delete);
	else
		CHECK_NUM(state_do(&g->s, PB__COMMAND__KIND_AGENT_ATTEST, &attest)->code, CODE_OK);
	g->agents[agent].tags = tags;
}

static void change(struct graph *g)
{
	int kind = pick(10);

	for (int n = pick(5); n > 0; n--) { /* so that the entries spread over several blocks of the index */
		Pb__EntryDelete delete = PB__ENTRY_DELETE__INIT;

		delete.id = "99";
		state_create(&g->s, state_entry(&g->s, delete.id, "/other", "/unused", "x:1"));
		state_do(&g->s, PB__COMMAND__KIND_ENTRY_DELETE, &delete);
	}
	if (kind < 6)
		write_entry(g, pick(SLOTS));
	else if (kind < 8)
		delete_entry(g, pick(SLOTS));
	else if (kind < 9)
		attest(g, pick(AGENTS), pick(1 << TAGS));
	else
		g->s.now_ms += 1000 * pick(5);
}

/* --- the reference --- */

static bool is_valid(const struct graph *g, const struct slot *slot)
{
	return slot->exists && (slot->expires_s == 0 || slot->expires_s > g->s.now_ms / 1000);
}

static void find_reached(const struct graph *g, int agent, bool reached[PARENTS])
{
	memset(reached, 0, PARENTS * sizeof *reached);
	reached[agent] = true;
	for (int round = 0; round < PARENTS; round++)
		for (const struct slot *slot = g->slots; slot < g->slots + SLOTS; slot++)
			if (is_valid(g, slot) &&
			    (slot->parent < 0 ? (slot->tags & ~g->agents[agent].tags) == 0 : reached[slot->parent]))
				reached[slot->id] = true;
}

/* --- comparisons --- */

static enum code hold(struct span blob, uint32_t, void *held, struct err *)
{
	struct entry_peek peek;

	CHECK(entry_peek(blob, &peek));
	((int64_t *)held)[atoi(strndupa((const char *)peek.id.data, peek.id.len))] = peek.revision + 1;
	return CODE_OK;
}

static void sync_agent(struct graph *g, struct machine *agent, const char *id)
{
	struct entry_changes changes = { hold, agent->held };
	uint64_t moment = topics_now();
	OWN_STRUCT(view) view = NULL;
	bool is_known = false;

	CHECK_CODE(view_open(g->cached, &view, &err), CODE_OK);
	CHECK_CODE(cache_agent_parents(view, &agent->cache, id, &err), CODE_OK);
	if (agent->point != NULL)
		CHECK_CODE(sync_point_advance(view, id, agent->point, g->s.arena, &changes, &is_known, &err), CODE_OK);
	for (size_t i = 0; i < changes.removed.n; i++)
		agent->held[atoi(changes.removed.items[i])] = 0;
	g->deltas += is_known;
	if (is_known)
		return;
	g->full_syncs++;
	free(agent->point);
	memset(agent->held, 0, sizeof agent->held);
	CHECK_CODE(view_authorized_blobs(view, id, 0, hold, agent->held, &err), CODE_OK);
	CHECK_CODE(sync_point_new(view, id, moment, &agent->point, &err), CODE_OK);
}

static enum code put_revision(struct span blob, uint32_t, void *out, struct err *)
{
	CHECK(revision_put(out, blob));
	return CODE_OK;
}

static void append(struct span field, void *out)
{
	buf_append(out, field.data, field.len);
}

static void check_revisions(struct graph *g, int n)
{
	OWN_STRUCT(view) view = NULL;
	OWN_BUF want = { 0 };
	OWN_BUF got = { 0 };

	CHECK_CODE(view_authorized_blobs(state_view(&g->s), id_of(g, n), 0, put_revision, &want, &err), CODE_OK);
	CHECK_CODE(view_open(g->cached, &view, &err), CODE_OK);
	CHECK_CODE(cache_agent_parents(view, &g->agents[n].cache, id_of(g, n), &err), CODE_OK);
	CHECK_CODE(view_authorized_revisions(view, id_of(g, n), 0, append, &got, &err), CODE_OK);
	CHECK_NUM(got.len, want.len);
	CHECK_BYTES(buf_text(&got), buf_text(&want), want.len);
}

static void check_agent(struct graph *g, int n)
{
	int64_t want[SLOTS], listed[SLOTS] = { 0 };
	struct machine *agent = &g->agents[n];
	OWN_STRUCT(arena) arena = arena_new();
	struct view *view = state_view(&g->s);
	const char *id = id_of(g, n);
	bool reached[PARENTS], yes;

	find_reached(g, n, reached);
	CHECK_CODE(view_authorized_blobs(view, id, 0, hold, listed, &err), CODE_OK);
	for (int i = 0; i < SLOTS; i++) {
		const struct slot *slot = &g->slots[i];
		const char *entry_id = arena_printf(arena, "%d", i);
		bool may = is_valid(g, slot) && slot->parent >= 0 && reached[slot->parent];
		OWN_STRUCT(view) own = NULL;
		Pb__Entry *entry;

		want[i] = may ? slot->revision + 1 : 0;
		CHECK_NUM(listed[i], want[i]);
		CHECK_NUM(view_authorized_entry(view, id, entry_id, 0, arena, &entry, &err),
			  may ? CODE_OK : CODE_NOT_FOUND);
		CHECK_NUM(cached_authorized_entry(g->cached, &own, &agent->cache, id, entry_id, 0, arena, &entry, &err),
			  may ? CODE_OK : CODE_NOT_FOUND);
	}
	for (int p = 0; p < PARENTS; p++) {
		CHECK_CODE(view_agent_reaches(view, id, id_of(g, p), 0, &yes, &err), CODE_OK);
		CHECK_NUM(yes, reached[p]);
	}
	check_revisions(g, n);
	if (pick(3) == 0) { /* so that a delta spans several changes */
		sync_agent(g, agent, id);
		CHECK_BYTES(agent->held, want, sizeof want);
	}
}

static void check_agents_of_parent(struct graph *g, int parent)
{
	struct strings found;
	size_t n = 0;

	CHECK_CODE(view_agents_of_parent(state_view(&g->s), id_of(g, parent), 1, 3600, 100, g->s.arena, &found, &err),
		   CODE_OK);
	for (int i = 0; i < AGENTS; i++) {
		bool reached[PARENTS], is_wanted;

		find_reached(g, i, reached);
		is_wanted = g->agents[i].tags != 0 && reached[parent];
		CHECK_NUM(strings_have(&found, id_of(g, i)), is_wanted);
		n += is_wanted;
	}
	CHECK_NUM(found.n, n);
}

static void check_agent_search(struct graph *g)
{
	Pb__SelectorMatch match = { .match = (Pb__SelectorMatch__MatchBehavior)pick(4) };
	struct agent_filter filter = AGENT_FILTER_ALL, by_name = AGENT_FILTER_ALL;
	int tags = 1 + pick((1 << TAGS) - 1), want = 0, named = 0;
	uint64_t count;

	match.selectors = state_selectors(&g->s, tags_text(g, tags), &match.n_selectors);
	filter.selectors = &match;
	by_name.name = "1";
	for (const struct machine *agent = g->agents; agent < g->agents + AGENTS; agent++) {
		int common = agent->tags & tags;

		want += common != 0 &&
			(bool[]){ agent->tags == tags, common == agent->tags, common == tags, true }[match.match];
		named += (agent->tags & 3) == 2; /* the first selector gives the name */
	}
	CHECK_CODE(view_agent_count(state_view(&g->s), &filter, &count, &err), CODE_OK);
	CHECK_NUM(count, want);
	CHECK_CODE(view_agent_count(state_view(&g->s), &by_name, &count, &err), CODE_OK);
	CHECK_NUM(count, named);
}

static enum code count_row(const struct entry_row *, void *n, struct err *)
{
	++*(uint64_t *)n;
	return CODE_OK;
}

static void check_entry_search(struct graph *g)
{
	uint64_t hinted = 0, prefixed = 0, count;

	for (int i = 0; i < SLOTS; i++) {
		hinted += g->slots[i].exists && g->slots[i].hint == 1;
		prefixed += g->slots[i].exists && (i == 1 || i / 10 == 1);
	}
	CHECK_CODE(view_entry_count(state_view(&g->s), &(struct entry_filter){ .hint = "a" }, &count, &err), CODE_OK);
	CHECK_NUM(count, hinted);
	CHECK_CODE(view_entry_count(state_view(&g->s), &(struct entry_filter){ .id_prefix = "1" }, &count, &err),
		   CODE_OK);
	CHECK_NUM(count, prefixed);
	count = 0;
	CHECK_CODE(view_entries_by_text(state_view(&g->s), TEXT_DNS_NAME, (const char *[]){ "none", "oNE.example" }, 2,
					SLOTS, count_row, &count, &err),
		   CODE_OK);
	CHECK_NUM(count, hinted);
}

static const char *dump_derived(struct state *s)
{
	OWN_BUF text = { 0 };

	for (int i = 0; i < 3; i++) {
		OWN_QUERY q = { 0 };
		bool row;

		CHECK_CODE(
			query_open_table(s->store->db, (const char *[]){ "edge", "term", "entry_block" }[i], &q, &err),
			CODE_OK);
		while (query_step(&q, &row, &err) == CODE_OK && row)
			for (int k = 0; k < sqlite3_column_count(q.statement); k++)
				buf_hex(&text, column_blob(&q, k).data, column_blob(&q, k).len);
	}
	return arena_strdup(s->arena, buf_text(&text));
}

static void run(struct graph *g)
{
	begin(&g->s);
	CHECK_CODE(reader_open(g->s.path, &g->cached, &err), CODE_OK);
	reader_set_clock(g->cached, now_ms, g);
	reader_set_clock(g->s.reader, now_ms, g);
	for (int step = 0; step < 400; step++) {
		view_close(TAKE(g->s.view));
		change(g);
		for (int i = 0; i < AGENTS; i++)
			check_agent(g, i);
		check_agents_of_parent(g, pick(PARENTS));
		check_agent_search(g);
		check_entry_search(g);
		if (step % 50 == 49) {
			const char *kept = dump_derived(&g->s);

			CHECK_CODE(derived_rebuild(g->s.store, &err), CODE_OK);
			CHECK_STR(dump_derived(&g->s), kept);
			state_check_digest(&g->s);
		}
	}
	for (int i = 0; i < AGENTS; i++) {
		agent_cache_free(g->agents[i].cache);
		free(g->agents[i].point);
	}
	reader_close(g->cached);
	state_end(&g->s);
}

TEST(reads_of_random_graphs_equal_the_reference)
{
	rand_use_seed(test_seed());
	for (int i = 0; i < 4; i++) {
		struct graph *g = xcalloc(1, sizeof *g);

		run(g);
		CHECK(g->deltas > 100 && g->full_syncs > 100);
		free(g);
	}
}

/* --- another version, and costs --- */

#define AGENT TD "/spire/agent/a"

static enum code authorize(struct state *s, const char *entry_id)
{
	return view_authorized_entry(state_view(s), AGENT, entry_id, 0, s->arena, &(Pb__Entry *){ 0 }, &err);
}

TEST(tables_that_another_version_has_not_maintained_are_rebuilt)
{
	Pb__EntryDelete delete = PB__ENTRY_DELETE__INIT;
	struct state s;

	begin(&s);
	state_create(&s, state_entry(&s, "own", "/spire/agent/a", "/own", "x:1"));
	state_create(&s, state_entry(&s, "link", "/spire/agent/a", "/group", "x:1"));
	state_create(&s, state_entry(&s, "leaf", "/group", "/leaf", "x:1"));
	CHECK_CODE(db_exec(s.store->db, "CREATE TEMP TABLE old AS SELECT edge.*, digest FROM edge, meta", &err),
		   CODE_OK);
	delete.id = "link";
	state_do(&s, PB__COMMAND__KIND_ENTRY_DELETE, &delete);
	CHECK_CODE(db_exec(s.store->db,
			   "INSERT INTO edge SELECT key, child, expires_at FROM old;"
			   "UPDATE meta SET derived_digest = (SELECT digest FROM old)",
			   &err),
		   CODE_OK);
	CHECK_CODE(authorize(&s, "leaf"), CODE_OK);
	state_reopen(&s);
	CHECK_CODE(authorize(&s, "leaf"), CODE_NOT_FOUND);
	state_end(&s);
}

static enum code count_blob(struct span, uint32_t, void *n, struct err *)
{
	++*(int *)n;
	return CODE_OK;
}

/* n machines share an alias, and n entries are below it. Returns SQLite's steps for work on one object. */
static uint64_t cost_with(int n)
{
	struct entry_changes changes = { count_blob, &(int){ 0 } };
	struct sync_point *point;
	struct strings agents;
	bool is_known;
	struct state s;
	uint64_t steps;

	begin(&s);
	state_add_agent(&s, AGENT);
	state_create(&s, state_entry(&s, "own", "/spire/agent/a", "/group", "x:1"));
	for (int i = 0; i < n; i++) {
		const char *agent = arena_printf(s.arena, "/spire/agent/b/%d", i);

		state_add_agent(&s, arena_printf(s.arena, TD "%s", agent));
		state_create(&s, state_entry(&s, arena_printf(s.arena, "a%d", i), agent, "/group", "x:1"));
		state_create(&s, state_entry(&s, arena_printf(s.arena, "w%d", i), "/group", agent + 12, "x:1"));
	}
	CHECK_CODE(sync_point_new(state_view(&s), AGENT, topics_now(), &point, &err), CODE_OK);
	state_create(&s, state_entry(&s, "new", "/group", "/new", "x:1"));
	CHECK_CODE(authorize(&s, "new"), CODE_OK);
	CHECK_CODE(view_authorized_topics(state_view(&s), AGENT, 0, &s.store->topics, &err), CODE_OK);
	CHECK_CODE(sync_point_advance(state_view(&s), AGENT, point, s.arena, &changes, &is_known, &err), CODE_OK);
	CHECK(is_known && *(int *)changes.ctx == 1);
	CHECK_CODE(view_agents_of_parent(state_view(&s), TD "/group", 1, 3600, 1, s.arena, &agents, &err), CODE_OK);
	steps = s.reader->db->steps;
	free(point);
	state_end(&s);
	return steps;
}

TEST(the_size_of_a_group_does_not_change_the_work_for_one_agent)
{
	uint64_t small = cost_with(30); /* more than the upward walk reads at once */

	CHECK(small > 0);
	CHECK_NUM(cost_with(200), small);
}

TEST(the_agents_of_one_parent_share_its_revisions)
{
	OWN_BUF first = { 0 };
	OWN_BUF second = { 0 };
	uint64_t steps;
	struct state s;

	begin(&s);
	state_add_entries(&s, 300);
	state_create(&s, state_entry(&s, "a", "/spire/agent/a", "/parent", "x:1"));
	state_create(&s, state_entry(&s, "b", "/spire/agent/b", "/parent", "x:1"));
	CHECK_CODE(view_authorized_revisions(state_view(&s), AGENT, 0, append, &first, &err), CODE_OK);
	steps = s.reader->db->steps;
	CHECK_CODE(view_authorized_revisions(state_view(&s), TD "/spire/agent/b", 0, append, &second, &err), CODE_OK);
	CHECK_NUM(second.len, first.len);
	CHECK(s.reader->db->steps - steps < steps / 5);
	state_end(&s);
}

TEST(changes_that_are_no_longer_recent_need_a_full_sync)
{
	struct entry_changes changes = { count_blob, &(int){ 0 } };
	struct sync_point *point;
	bool is_known;
	struct state s;

	begin(&s);
	state_create(&s, state_entry(&s, "own", "/spire/agent/a", "/own", "x:1"));
	CHECK_CODE(sync_point_new(state_view(&s), AGENT, topics_now(), &point, &err), CODE_OK);
	state_create(&s, state_entry(&s, "new", "/spire/agent/a", "/new", "x:1"));
	for (int i = 0; i < 10000; i++)
		recent_changes_note(store_applied(s.store), 99, "other");
	CHECK_CODE(sync_point_advance(state_view(&s), AGENT, point, s.arena, &changes, &is_known, &err), CODE_OK);
	CHECK(!is_known);
	free(point);
	state_end(&s);
}
