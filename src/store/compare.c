/* SPDX-License-Identifier: Apache-2.0 */
/* Each rule is checked against the state as it will be after all writes. So their order does not matter: an entry can
 * replace a similar one, and a bundle can come or go together with its entries. Stored objects can be much larger
 * than the command, so only one is decoded at a time. */
#include "store/compare.h"

#include "base/string_list.h"
#include "proto/pb.h"
#include "store/object.h"
#include "store/reader.h"

#include <stdlib.h>
#include <string.h>

OWNABLE_STRUCT(hasher, hasher_free)

struct comparison {
	struct db *db;
	struct arena *arena;
	struct hasher *hasher;
	struct compared_write *writes, **by_name;
	size_t n;
};

static void fail(struct comparison *c, struct compared_write *w, Pb__WriteProblem__Cause cause, const char *other)
{
	if (w->problem != NULL)
		return;
	w->problem = pb_new(&pb__write_problem__descriptor, c->arena);
	w->problem->index = (uint32_t)(w - c->writes);
	w->problem->cause = cause;
	w->problem->other = arena_strdup(c->arena, other);
}

static int order_names(const Pb__ObjectWrite *a, const Pb__ObjectWrite *b)
{
	return a->kind != b->kind ? (a->kind > b->kind ? 1 : -1) : strcmp(a->name, b->name);
}

/* A total order, because the C libraries of two members may sort equal elements differently. */
static int order_writes(const void *left, const void *right)
{
	const struct compared_write *a = *(struct compared_write *const *)left;
	const struct compared_write *b = *(struct compared_write *const *)right;

	return order_names(a->write, b->write) ?: (a > b) - (a < b);
}

static int order_key(const void *key, const void *element)
{
	return order_names(key, (*(struct compared_write *const *)element)->write);
}

static const Pb__ObjectWrite *find_write(const struct comparison *c, Pb__ObjectKind kind, const char *name)
{
	const Pb__ObjectWrite key = { .kind = kind, .name = name };
	struct compared_write **found = bsearch(&key, c->by_name, c->n, sizeof *c->by_name, order_key);

	return found != NULL ? (*found)->write : NULL;
}

/* --- checks of a single write --- */

static bool is_valid_entry(const Pb__ObjectWrite *write, struct arena *arena)
{
	const Pb__Entry *entry = write->value->entry;

	return strcmp(entry->id, write->name) == 0 && entry_check_create(entry) == NULL &&
	       !entry_has_duplicates(entry, arena) && entry->revision_number >= 0 &&
	       entry->revision_number < INT64_MAX / 2;
}

/* The API has checked this and more, and has given the cause. */
static bool is_valid(const Pb__ObjectWrite *write, const char *own_td, struct arena *arena)
{
	const Pb__ObjectValue *value = write->value;

	if (write->kind != PB__OBJECT_KIND__ENTRY && write->kind != PB__OBJECT_KIND__RELATIONSHIP &&
	    write->kind != PB__OBJECT_KIND__BUNDLE)
		return false;
	if (write->name[0] == '\0' || (write->kind != PB__OBJECT_KIND__ENTRY && strcmp(write->name, own_td) == 0))
		return false;
	if (value == NULL)
		return true;
	if (object_message(write->kind, value) == NULL ||
	    (value->entry != NULL) + (value->relationship != NULL) + (value->bundle != NULL) + (value->role != NULL) >
		    1)
		return false;
	if (value->entry != NULL)
		return is_valid_entry(write, arena);
	if (value->bundle != NULL)
		return strcmp(value->bundle->trust_domain, write->name) == 0;
	return value->relationship != NULL && strcmp(value->relationship->trust_domain, write->name) == 0;
}

static ProtobufCBinaryData identity_digest(const Pb__Entry *entry, struct arena *arena)
{
	OWN_STRUCT(arena) scratch = arena_new();
	Pb__Entry part = PB__ENTRY__INIT;
	ProtobufCBinaryData digest;

	part.spiffe_id = entry->spiffe_id;
	part.parent_id = entry->parent_id;
	part.selectors = entry->selectors;
	part.n_selectors = entry->n_selectors;
	digest = object_digest(object_value(PB__OBJECT_KIND__ENTRY, &part, scratch), scratch);
	digest.data = arena_memdup(arena, digest.data, digest.len);
	return digest;
}

static enum code compare_content(struct comparison *c, struct compared_write *w, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	ProtobufCBinaryData current;
	Pb__ObjectValue *stored;

	TRY(object_read(c->db, w->write->kind, w->write->name, scratch, &stored, err));
	if (stored != NULL && stored->entry != NULL && w->write->value != NULL)
		w->identity = identity_digest(stored->entry, c->arena);
	current = object_digest(stored, scratch);
	w->unchanged = object_digests_equal(current, object_digest(w->write->value, scratch));
	if (!w->unchanged && !object_digests_equal(current, w->write->expected))
		fail(c, w, PB__WRITE_PROBLEM__CAUSE__CHANGED, "");
	return CODE_OK;
}

/* --- bundles --- */

static enum code check_bundles_exist(struct comparison *c, struct compared_write *w, struct err *err)
{
	const Pb__Entry *entry = w->write->value->entry;

	for (size_t i = 0; i < entry->n_federates_with; i++) {
		const char *td = entry->federates_with[i];
		const Pb__ObjectWrite *bundle = find_write(c, PB__OBJECT_KIND__BUNDLE, td);
		bool exists = bundle != NULL && bundle->value != NULL;
		OWN_QUERY q = { 0 };

		if (bundle == NULL)
			TRY(query_first(c->db, SQL_BUNDLE_VERSION, CELLS(TEXT(td)), &q, &exists, err));
		if (!exists)
			fail(c, w, PB__WRITE_PROBLEM__CAUSE__NO_BUNDLE, td);
	}
	return CODE_OK;
}

/* An entry that the command writes has its own check, check_bundles_exist. */
static enum code check_bundle_unused(struct comparison *c, struct compared_write *w, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(c->db, SQL_FEDERATES_NEXT, CELLS(TEXT(w->write->name), INT(0)), &q, &row, err));
	while (row && w->problem == NULL) {
		OWN_STRUCT(arena) scratch = arena_new();
		int64_t key = column_int(&q, 0);
		Pb__Entry *entry;

		query_done(&q);
		TRY(entry_by_key(c->db, key, scratch, &entry, err));
		if (entry != NULL && find_write(c, PB__OBJECT_KIND__ENTRY, entry->id) == NULL)
			fail(c, w, PB__WRITE_PROBLEM__CAUSE__BUNDLE_IN_USE, entry->id);
		TRY(query_first(c->db, SQL_FEDERATES_NEXT, CELLS(TEXT(w->write->name), INT(key)), &q, &row, err));
	}
	return CODE_OK;
}

/* --- similar entries --- */

struct identity { /* of a written entry: its SPIFFE ID, parent and selectors */
	ProtobufCBinaryData digest;
	bool is_new; /* SPIRE lets an update make two entries similar, and such a pair may stay as it is */
	struct compared_write *w;
};

static int order_identities(const void *left, const void *right)
{
	const struct identity *a = left, *b = right;

	return memcmp(a->digest.data, b->digest.data, OBJECT_DIGEST_LEN)
		       ?: (a->is_new - b->is_new ?: (a->w > b->w) - (a->w < b->w));
}

struct search {
	struct comparison *c;
	struct compared_write *w;
};

static bool fail_unless_written(void *ctx, const struct entry_at *at)
{
	const struct search *search = ctx;
	struct entry_peek other = { 0 };
	OWN_BUF id = { 0 };

	entry_peek(at->blob, &other);
	buf_append(&id, other.id.data, other.id.len);
	if (find_write(search->c, PB__OBJECT_KIND__ENTRY, buf_text(&id)) == NULL)
		fail(search->c, search->w, PB__WRITE_PROBLEM__CAUSE__SIMILAR, buf_text(&id));
	return search->w->problem != NULL;
}

static enum code check_entries(struct comparison *c, struct err *err)
{
	struct identity *all = arena_alloc(c->arena, c->n * sizeof *all);
	size_t n = 0;

	for (struct compared_write *w = c->writes; w < c->writes + c->n; w++) {
		const Pb__Entry *entry = object_message(PB__OBJECT_KIND__ENTRY, w->write->value);
		struct identity *identity = &all[n];

		if (entry == NULL || w->problem != NULL)
			continue;
		n++;
		*identity = (struct identity){ identity_digest(entry, c->arena), true, w };
		identity->is_new = !object_digests_equal(identity->digest, w->identity);
		if (identity->is_new)
			TRY(entries_similar(c->db, c->hasher, entry, c->arena, fail_unless_written,
					    &(struct search){ c, w }, err));
		TRY(check_bundles_exist(c, w, err));
	}
	if (n > 1)
		qsort(all, n, sizeof *all, order_identities);
	for (size_t i = 1, first = 0; i < n; i++) {
		if (!object_digests_equal(all[i].digest, all[first].digest))
			first = i;
		else if (all[i].is_new)
			fail(c, all[i].w, PB__WRITE_PROBLEM__CAUSE__SIMILAR, all[first].w->write->name);
	}
	return CODE_OK;
}

/* --- all writes --- */

static enum code check_each(struct comparison *c, struct err *err)
{
	OWN_QUERY meta = { 0 };
	bool row;

	TRY(query_first(c->db, SQL_META_GET, NULL, &meta, &row, err));
	for (size_t i = 0; i < c->n; i++) {
		struct compared_write *w = c->by_name[i];

		if (!is_valid(w->write, row ? column_text(&meta, 0) : "", c->arena) ||
		    (i > 0 && order_names(w->write, c->by_name[i - 1]->write) == 0))
			fail(c, w, PB__WRITE_PROBLEM__CAUSE__INVALID, "");
		else
			TRY(compare_content(c, w, err));
	}
	return CODE_OK;
}

enum code compare_writes(struct db *db, const Pb__CompareAndSet *command, struct arena *arena,
			 struct compared_write **out, struct err *err)
{
	OWN_STRUCT(hasher) hasher = hasher_new();
	struct comparison c = { .db = db, .arena = arena, .hasher = hasher, .n = command->n_writes };

	*out = c.writes = arena_alloc(arena, c.n * sizeof *c.writes);
	if (c.n == 0)
		return CODE_OK;
	c.by_name = arena_alloc(arena, c.n * sizeof *c.by_name);
	for (size_t i = 0; i < c.n; i++) {
		c.writes[i] = (struct compared_write){ .write = command->writes[i] };
		c.by_name[i] = &c.writes[i];
	}
	qsort(c.by_name, c.n, sizeof *c.by_name, order_writes);
	TRY(check_each(&c, err));
	TRY(check_entries(&c, err));
	for (struct compared_write *w = c.writes; w < c.writes + c.n; w++)
		if (w->write->kind == PB__OBJECT_KIND__BUNDLE && w->write->value == NULL && w->problem == NULL)
			TRY(check_bundle_unused(&c, w, err));
	return CODE_OK;
}

void compare_summarize(const struct compared_write *writes, size_t n, size_t max_problems, struct arena *arena,
		       Pb__CompareAndSetResult *out)
{
	for (size_t i = 0; i < n; i++) {
		out->written += !writes[i].unchanged;
		if (writes[i].problem == NULL || out->n_problems == max_problems)
			continue;
		ARENA_PUSH(arena, out->problems, out->n_problems, writes[i].problem);
	}
	if (out->n_problems > 0)
		out->written = 0;
}

enum code view_compare(struct view *view, const Pb__CompareAndSet *command, struct arena *arena,
		       Pb__CompareAndSetResult *out, struct err *err)
{
	struct compared_write *writes;

	TRY(compare_writes(view->db, command, arena, &writes, err));
	compare_summarize(writes, command->n_writes, SIZE_MAX, arena, out);
	out->unchanged = arena_alloc(arena, command->n_writes * sizeof *out->unchanged);
	for (size_t i = 0; i < command->n_writes; i++)
		if (writes[i].unchanged && writes[i].problem == NULL)
			out->unchanged[out->n_unchanged++] = (uint32_t)i;
	return CODE_OK;
}
