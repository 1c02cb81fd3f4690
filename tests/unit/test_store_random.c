/* SPDX-License-Identifier: Apache-2.0 */
/* Random commands against a model (lib/store_model.h). What the store answers and what its views show must be what the
 * model says, and the kept digest that of the rows. SEED= repeats a run. */
#include "lib/recorded.h"
#include "lib/store_model.h"
#include "store/codec.h"

#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* --- what the views must show --- */

struct seen {
	struct model *m;
	struct arena *arena;
	Pb__Entry *entries[ENTRIES];
	uint64_t seqs[ENTRIES];
	size_t n;
};

static enum code see(const struct entry_row *row, void *ctx, struct err *err __attribute__((unused)))
{
	struct seen *seen = ctx;
	Pb__Entry *e = message_unpack(&pb__entry__descriptor, row->blob, seen->arena);

	assert_non_null(e);
	assert_true(seen->n < ENTRIES);
	CHECK_STR(row->id, e->id);
	CHECK_STR(row->spiffe_id, model_id(seen->m, e->spiffe_id->path));
	CHECK_STR(row->parent_id, model_id(seen->m, e->parent_id->path));
	CHECK_NUM(row->revision, e->revision_number);
	CHECK_NUM(row->created_at, e->created_at);
	CHECK_NUM(row->admin, e->admin);
	CHECK_NUM(row->downstream, e->downstream);
	seen->seqs[seen->n] = row->seq;
	seen->entries[seen->n++] = e;
	return CODE_OK;
}

static bool behaves(int behaviour, size_t n_row, size_t n_filter, size_t hits)
{
	return behaviour == 0   ? hits == n_row && hits == n_filter
	       : behaviour == 1 ? n_row > 0 && hits == n_row
	       : behaviour == 2 ? hits == n_filter
				: hits > 0;
}

static bool passes(struct model *m, const struct entry_filter *f, const Pb__Entry *e)
{
	size_t n = 0, hits = 0;

	if (f->spiffe_id != NULL && strcmp(f->spiffe_id, model_id(m, e->spiffe_id->path)) != 0)
		return false;
	if (f->parent_id != NULL && strcmp(f->parent_id, model_id(m, e->parent_id->path)) != 0)
		return false;
	if (f->hint != NULL && f->hint[0] != '\0' && strcmp(f->hint, e->hint) != 0)
		return false;
	if (f->downstream && !e->downstream)
		return false;
	if (f->selectors != NULL) {
		for (size_t i = 0; i < f->selectors->n_selectors; i++)
			n += !model_has_selector(f->selectors->selectors, i, f->selectors->selectors[i]);
		for (size_t i = 0; i < e->n_selectors; i++)
			hits += model_has_selector(f->selectors->selectors, f->selectors->n_selectors, e->selectors[i]);
		if (!behaves((int)f->selectors->match, e->n_selectors, n, hits))
			return false;
	}
	if (f->federates_with == NULL)
		return true;
	n = hits = 0;
	for (size_t i = 0; i < f->federates_with->n_trust_domains; i++) {
		bool again = false;

		for (size_t k = 0; k < i; k++)
			again |= strcmp(f->federates_with->trust_domains[i], f->federates_with->trust_domains[k]) == 0;
		n += !again;
		hits += !again && model_federates(e, f->federates_with->trust_domains[i]);
	}
	return behaves((int)f->federates_with->match, e->n_federates_with, n, hits);
}

static void check_list(struct model *m, const struct entry_filter *filter, const struct seen *seen)
{
	size_t k = 0;

	for (size_t i = 0; i < m->n_entries; i++)
		if (passes(m, filter, m->entries[i])) {
			assert_true(k < seen->n);
			model_check_same(seen->entries[k++], m->entries[i]);
		}
	assert_int_equal(k, seen->n);
}

static void check_filter(struct model *m, struct view *view, const struct entry_filter *filter)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct seen *whole = arena_zalloc(arena, sizeof *whole), *pages = arena_zalloc(arena, sizeof *pages);
	struct err err = { 0 };
	uint64_t count, after = 0;
	size_t before;

	whole->m = pages->m = m;
	whole->arena = pages->arena = arena;
	CHECK_CODE(view_entries(view, filter, 0, 0, see, whole, &err), CODE_OK);
	check_list(m, filter, whole);
	CHECK_CODE(view_entry_count(view, filter, &count, &err), CODE_OK);
	CHECK_NUM(count, whole->n);
	do {
		before = pages->n;
		CHECK_CODE(view_entries(view, filter, after, 3, see, pages, &err), CODE_OK);
		assert_true(pages->n - before <= 3);
		if (pages->n > before)
			after = pages->seqs[pages->n - 1];
	} while (pages->n > before);
	check_list(m, filter, pages);
}

static void check_filters(struct model *m, struct view *view)
{
	Pb__SelectorMatch selectors = PB__SELECTOR_MATCH__INIT;
	Pb__FederatesWithMatch domains = PB__FEDERATES_WITH_MATCH__INIT;
	const char *names[] = { model_domain((unsigned)model_any(DOMAINS)),
				model_domain((unsigned)model_any(DOMAINS)) };
	struct entry_filter filter = { 0 };

	check_filter(m, view, &filter);
	filter.spiffe_id = model_any(3) == 0 ? model_id(m, model_name_path(m)) : NULL;
	filter.parent_id = model_any(3) == 0 ? model_id(m, model_parent_path(m)) : NULL;
	filter.hint = model_any(4) == 0 ? "h" : model_any(2) ? "" : NULL;
	filter.downstream = model_any(6) == 0;
	selectors.selectors = model_selectors(m, 1, &selectors.n_selectors);
	selectors.match = (Pb__SelectorMatch__MatchBehavior)model_any(4);
	filter.selectors = model_any(3) == 0 ? &selectors : NULL;
	domains.trust_domains = names;
	domains.n_trust_domains = 1 + model_any(2);
	domains.match = (Pb__FederatesWithMatch__MatchBehavior)model_any(4);
	filter.federates_with = model_any(3) == 0 ? &domains : NULL;
	check_filter(m, view, &filter);
}

/* Which entries agent `n` may have: round and round until nothing is added. */
static void authorize(struct model *m, unsigned n, bool *may)
{
	const struct model_agent *agent = &m->agents[n];
	bool alias[ENTRIES], more = true;
	int64_t now_s = m->s.now_ms / 1000;

	for (size_t i = 0; i < m->n_entries; i++) {
		const Pb__Entry *e = m->entries[i];

		may[i] = false;
		alias[i] = strcmp(e->parent_id->path, "/spire/server") == 0 && agent->there &&
			   agent->not_after > now_s &&
			   model_subset(e->selectors, e->n_selectors, agent->selectors, agent->n_selectors);
	}
	while (more) {
		more = false;
		for (size_t i = 0; i < m->n_entries; i++) {
			const char *parent = m->entries[i]->parent_id->path;
			bool now = strcmp(parent, model_agent_path(n)) == 0;

			if (may[i] || strcmp(parent, "/spire/server") == 0)
				continue;
			for (size_t k = 0; k < m->n_entries; k++)
				now |= (alias[k] || may[k]) && strcmp(m->entries[k]->spiffe_id->path, parent) == 0;
			may[i] = now;
			more |= now;
		}
	}
}

static enum code see_blob(struct span blob, uint32_t, void *ctx, struct err *err __attribute__((unused)))
{
	struct seen *seen = ctx;

	assert_true(seen->n < ENTRIES);
	seen->entries[seen->n] = message_unpack(&pb__entry__descriptor, blob, seen->arena);
	assert_non_null(seen->entries[seen->n++]);
	return CODE_OK;
}

static void check_authorized(struct model *m, struct view *view, unsigned n)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct seen *seen = arena_zalloc(arena, sizeof *seen);
	bool may[ENTRIES];
	size_t want = 0;
	struct err err = { 0 };
	const char *id = model_id(m, model_agent_path(n));

	seen->m = m;
	seen->arena = arena;
	authorize(m, n, may);
	CHECK_CODE(view_authorized_blobs(view, id, m->s.now_ms / 1000, see_blob, seen, &err), CODE_OK);
	for (size_t i = 0; i < m->n_entries; i++) {
		Pb__Entry *one;
		enum code code =
			view_authorized_entry(view, id, m->entries[i]->id, m->s.now_ms / 1000, arena, &one, &err);
		size_t times = 0;

		want += may[i];
		assert_int_equal(code, may[i] ? CODE_OK : CODE_NOT_FOUND);
		if (may[i])
			model_check_same(one, m->entries[i]);
		for (size_t k = 0; k < seen->n; k++)
			times += strcmp(seen->entries[k]->id, m->entries[i]->id) == 0;
		assert_int_equal(times, may[i] ? 1 : 0);
	}
	assert_int_equal(seen->n, want);
}

static void check_agents(struct model *m, struct view *view)
{
	struct err err = { 0 };
	uint64_t count = 0, there = 0;

	for (unsigned n = 0; n < AGENTS; n++) {
		const struct model_agent *want = &m->agents[n];
		struct agent_record got;
		Pb__Selector **selectors;
		size_t n_selectors;

		there += want->there;
		CHECK_CODE(view_agent(view, model_id(m, model_agent_path(n)), m->arena, &got, &err),
			   want->there ? CODE_OK : CODE_NOT_FOUND);
		if (!want->there)
			continue;
		CHECK_STR(got.serial, want->serial);
		CHECK_STR(got.new_serial, want->new_serial);
		CHECK_NUM(got.not_after, want->not_after);
		CHECK_NUM(got.can_reattest, want->can_reattest);
		CHECK_NUM(got.incarnation, want->incarnation);
		CHECK_NUM(got.seq, want->order);
		CHECK_CODE(view_agent_selectors(view, model_id(m, model_agent_path(n)), m->arena, &selectors,
						&n_selectors, &err),
			   CODE_OK);
		CHECK(model_subset(selectors, n_selectors, want->selectors, want->n_selectors));
		CHECK(model_subset(want->selectors, want->n_selectors, selectors, n_selectors));
		for (size_t i = 0; i < n_selectors; i++)
			CHECK(!model_has_selector(selectors, i, selectors[i]));
	}
	CHECK_CODE(view_agent_count(view, NULL, &count, &err), CODE_OK);
	CHECK_NUM(count, there);
}

static void check_rights(struct model *m, struct view *view)
{
	struct err err = { 0 };

	for (int n = 0; n < NAMES; n++) {
		const char *path = arena_printf(m->arena, "/n%d", n);
		bool admin = false, downstream = false, got_admin, got_downstream;

		for (size_t i = 0; i < m->n_entries; i++)
			if (strcmp(m->entries[i]->spiffe_id->path, path) == 0) {
				admin |= m->entries[i]->admin;
				downstream |= m->entries[i]->downstream;
			}
		CHECK_CODE(view_caller_rights(view, model_id(m, path), &got_admin, &got_downstream, &err), CODE_OK);
		CHECK_NUM(got_admin, admin);
		CHECK_NUM(got_downstream, downstream);
	}
}

static void check_all(struct model *m)
{
	struct view *view = state_view(&m->s);
	struct err err = { 0 };
	uint64_t count, there = 0;

	check_filters(m, view);
	for (unsigned n = 0; n < AGENTS; n++)
		check_authorized(m, view, n);
	check_agents(m, view);
	check_rights(m, view);
	for (unsigned n = 0; n < DOMAINS; n++) {
		Pb__Bundle *bundle;

		there += m->bundles[n] != NULL;
		CHECK_CODE(view_bundle(view, model_domain(n), m->arena, &bundle, &err),
			   m->bundles[n] != NULL ? CODE_OK : CODE_NOT_FOUND);
		if (m->bundles[n] != NULL)
			model_check_same(bundle, m->bundles[n]);
	}
	CHECK_CODE(view_bundle_count(view, &count, &err), CODE_OK);
	CHECK_NUM(count, there);
	state_check_digest(&m->s);
}

static void run(uint64_t seed, int steps)
{
	struct model *m = calloc(1, sizeof *m);

	model_seed(seed);
	print_message("seed %llu\n", (unsigned long long)seed);
	state_begin(&m->s);
	m->s.now_ms = INT64_C(1000) * 10000;
	m->arena = m->s.arena;
	for (int i = 0; i < steps; i++) {
		model_step(m);
		if (i % 16 == 0)
			check_all(m);
		if (i % 500 == 499)
			state_reopen(&m->s);
	}
	check_all(m);
	/* everything goes: nothing is left behind, not even the numbers of parents */
	while (m->n_entries > 0)
		model_delete(m, m->entries[model_any(m->n_entries)]->id);
	check_all(m);
	state_check_empty(&m->s, "parent");
	state_check_empty(&m->s, "entry");
	state_check_empty(&m->s, "alias");
	state_check_empty(&m->s, "federates");
	state_end(&m->s);
	free(m);
}

TEST(random_commands_do_what_the_model_does)
{
	uint64_t seed = test_seed();

	run(seed, 1200);
	run(seed * 2654435761u, 1200);
}

/* --- the history --- */

struct moment { /* the model's entries and bundles, and the last record at that time */
	const void *objects[2][ENTRIES];
	size_t n[2];
	uint64_t record;
};

enum { OF_ENTRIES, OF_BUNDLES };

static void remember(struct model *m, struct moment *moment)
{
	*moment = (struct moment){ .record = recorded_state(&m->s)->last_record };
	for (size_t i = 0; i < m->n_entries; i++)
		moment->objects[OF_ENTRIES][moment->n[OF_ENTRIES]++] = message_copy(m->entries[i], m->arena);
	for (size_t i = 0; i < DOMAINS; i++)
		if (m->bundles[i] != NULL)
			moment->objects[OF_BUNDLES][moment->n[OF_BUNDLES]++] = message_copy(m->bundles[i], m->arena);
}

static const char *name_of(int list, const void *object)
{
	return list == OF_ENTRIES ? ((const Pb__Entry *)object)->id : ((const Pb__Bundle *)object)->trust_domain;
}

static size_t place_of(const struct moment *moment, int list, const char *name)
{
	size_t i = 0;

	while (i < moment->n[list] && strcmp(name_of(list, moment->objects[list][i]), name) != 0)
		i++;
	return i;
}

/* As `entry show -at` does it. */
static void take_back(struct moment *moment, const Pb__HistoryRecord *record)
{
	int list = record->kind == PB__OBJECT_KIND__ENTRY ? OF_ENTRIES : OF_BUNDLES;
	size_t i = place_of(moment, list, record->name);

	if (record->kind == PB__OBJECT_KIND__AGENT)
		return;
	CHECK_NUM(i < moment->n[list], record->after != NULL);
	if (record->after != NULL) {
		model_check_same(object_message(record->kind, record->after), moment->objects[list][i]);
		moment->objects[list][i] = moment->objects[list][--moment->n[list]];
	}
	if (record->before != NULL)
		moment->objects[list][moment->n[list]++] = object_message(record->kind, record->before);
}

static void check_same_moment(const struct moment *got, const struct moment *want)
{
	for (int list = OF_ENTRIES; list <= OF_BUNDLES; list++) {
		CHECK_NUM(got->n[list], want->n[list]);
		for (size_t i = 0; i < want->n[list]; i++) {
			size_t k = place_of(got, list, name_of(list, want->objects[list][i]));

			CHECK(k < got->n[list]);
			model_check_same(got->objects[list][k], want->objects[list][i]);
		}
	}
}

/* The store has these objects and no others, whatever their revisions. */
static void check_store_has(struct model *m, const struct moment *want)
{
	Pb__ObjectWrite *writes[ENTRIES + DOMAINS];
	Pb__CompareAndSet command = PB__COMPARE_AND_SET__INIT;
	Pb__CompareAndSetResult result = PB__COMPARE_AND_SET_RESULT__INIT;
	struct err err = { 0 };

	command.writes = writes;
	for (int list = OF_ENTRIES; list <= OF_BUNDLES; list++)
		for (size_t i = 0; i < want->n[list]; i++)
			writes[command.n_writes++] =
				write_of(&m->s, list == OF_ENTRIES ? PB__OBJECT_KIND__ENTRY : PB__OBJECT_KIND__BUNDLE,
					 name_of(list, want->objects[list][i]), NULL, want->objects[list][i]);
	CHECK_CODE(view_compare(state_view(&m->s), &command, m->arena, &result, &err), CODE_OK);
	CHECK_NUM(result.n_unchanged, command.n_writes);
	CHECK_NUM(recorded_number(&m->s, "SELECT count(*) FROM entry"), want->n[OF_ENTRIES]);
	CHECK_NUM(recorded_number(&m->s, "SELECT count(*) FROM bundle"), want->n[OF_BUNDLES]);
}

/* An update can make two entries similar. An undo restores no such pair, so the step ends without one of them. */
static void delete_similar(struct model *m)
{
	for (size_t i = 0; i < m->n_entries; i++)
		for (size_t k = 0; k < i; k++) {
			const Pb__Entry *a = m->entries[i], *b = m->entries[k];

			if (strcmp(a->spiffe_id->path, b->spiffe_id->path) == 0 &&
			    strcmp(a->parent_id->path, b->parent_id->path) == 0 && a->n_selectors == b->n_selectors &&
			    model_subset(a->selectors, a->n_selectors, b->selectors, b->n_selectors))
				return model_delete(m, a->id);
		}
}

TEST(the_history_leads_back_through_every_state_of_the_model)
{
	enum { STEPS = 500 };
	struct moment *moments = calloc(STEPS + 1, sizeof *moments), walked;
	struct model *m = calloc(1, sizeof *m);
	Pb__HistoryRecord **records;
	size_t n;

	model_seed(test_seed());
	state_begin(&m->s);
	m->s.now_ms = INT64_C(1000) * 10000;
	m->arena = m->s.arena;
	recorded_start(&m->s, 100000);
	recorded_as(&m->s, "alice", 0);
	for (int i = 1; i <= STEPS; i++) {
		model_step(m);
		delete_similar(m);
		remember(m, &moments[i]);
	}
	n = recorded_after(&m->s, 0, &records);
	CHECK(n > STEPS / 4);
	walked = moments[STEPS];
	for (int i = STEPS - 1; i >= 0; i--) {
		while (n > moments[i].record)
			take_back(&walked, records[--n]);
		check_same_moment(&walked, &moments[i]);
		CHECK_NUM(recorded_undo(&m->s, moments[i].record, moments[i + 1].record)->n_problems, 0);
		check_store_has(m, &moments[i]);
	}
	state_check_empty(&m->s, "parent");
	state_check_empty(&m->s, "alias");
	state_check_empty(&m->s, "federates");
	state_check_digest(&m->s);
	state_end(&m->s);
	free(moments);
	free(m);
}
