/* SPDX-License-Identifier: Apache-2.0 */
/* A restore into a running cluster (availability.md V20): entries, relationships and bundles of other trust domains
 * become those of a snapshot file; all else stays. What is the same already is not written. The order of everything is
 * that of the file and of the rows, so the outcome is the same on every member.
 *
 * An entry that differs gets a revision above both, so that no agent takes what it has cached for it. */
#include "base/span_text.h"
#include "base/string_list.h"
#include "proto/pb.h"
#include "store/snapshot_sum.h"
#include "store/state.h"

#include <stdlib.h>
#include <string.h>

/* What the file holds, by name. */
struct names {
	const char **items;
	size_t n;
};

struct restoring {
	struct apply *a;
	struct names entries, bundles, relationships;
	Pb__Restored *out;
	const char *foreign; /* the file is of this trust domain, which is not ours */
};

static void add_name(struct names *names, const char *name, struct arena *arena)
{
	ARENA_PUSH(arena, names->items, names->n, arena_strdup(arena, name));
}

/* --- the file, record by record --- */

typedef enum code record_fn(struct restoring *r, enum snapshot_kind kind, void *message, struct span bytes,
			    struct err *err);

static enum code each_record(struct restoring *r, record_fn *run, struct err *err)
{
	struct store *store = r->a->store;
	struct arena *outer = store->arena;
	OWN_STRUCT(snapshot) in = NULL;
	enum snapshot_kind kind;

	TRY(snapshot_open(store->snapshot, &in, err));
	do {
		OWN_STRUCT(arena) arena = arena_new();
		struct span bytes;
		void *message;
		enum code rc;

		TRY(snapshot_next(in, &kind, &bytes, err));
		message = snapshot_message(kind, bytes, arena);
		if (message == NULL)
			return err_set(err, CODE_DATA_LOSS, "snapshot '%s' is damaged", store->snapshot);
		store->arena = arena;
		rc = run(r, kind, message, bytes, err);
		store->arena = outer;
		TRY(rc);
	} while (kind != SNAPSHOT_END);
	return CODE_OK;
}

static bool is_own(const struct restoring *r, const char *td)
{
	return strcmp(td, r->a->store->trust_domain) == 0;
}

static enum code note(struct restoring *r, enum snapshot_kind kind, void *message,
		      struct span bytes __attribute__((unused)), struct err *err __attribute__((unused)))
{
	struct arena *arena = r->a->arena;

	if (kind == SNAPSHOT_HEAD && !is_own(r, ((const Pb__SnapshotHead *)message)->trust_domain))
		r->foreign = arena_strdup(arena, ((const Pb__SnapshotHead *)message)->trust_domain);
	if (kind == SNAPSHOT_ENTRY)
		add_name(&r->entries, ((const Pb__Entry *)message)->id, arena);
	else if (kind == SNAPSHOT_BUNDLE && !is_own(r, ((const Pb__Bundle *)message)->trust_domain))
		add_name(&r->bundles, ((const Pb__Bundle *)message)->trust_domain, arena);
	else if (kind == SNAPSHOT_RELATIONSHIP)
		add_name(&r->relationships, ((const Pb__FederationRelationship *)message)->trust_domain, arena);
	return CODE_OK;
}

/* --- what is not in it goes --- */

static enum code drop_entries(struct restoring *r, struct err *err)
{
	struct store *store = r->a->store;
	uint64_t seq = 0;

	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		OWN_QUERY q = { 0 };
		struct entry_peek peek;
		int64_t key;
		bool row;

		TRY(query_first(store->db, SQL_ENTRY_ALL, CELLS(INT(seq)), &q, &row, err));
		if (!row)
			return CODE_OK;
		seq = (uint64_t)column_int(&q, 0);
		key = column_int(&q, 1);
		if (!entry_peek(column_blob(&q, 2), &peek))
			return err_set(err, CODE_DATA_LOSS, "an entry in '%s' is damaged", store->db->path);
		if (strings_sorted_have(r->entries.items, r->entries.n,
					arena_strndup(arena, (const char *)peek.id.data, peek.id.len)))
			continue;
		query_done(&q);
		TRY(entry_drop_by_key(store, key, err));
		r->out->deleted++;
	}
}

/* Rows of (seq, td, blob). */
static enum code drop_by_td(struct restoring *r, enum sql sql, enum table table, const struct names *names,
			    struct err *err)
{
	struct store *store = r->a->store;
	uint64_t seq = 0;

	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		OWN_QUERY q = { 0 };
		const char *td;
		bool row;

		TRY(query_first(store->db, sql, CELLS(INT(seq)), &q, &row, err));
		if (!row)
			return CODE_OK;
		seq = (uint64_t)column_int(&q, 0);
		td = arena_strdup(arena, column_text(&q, 1));
		query_done(&q);
		if (strings_sorted_have(names->items, names->n, td) || (table == TABLE_BUNDLE && is_own(r, td)))
			continue;
		TRY(table == TABLE_BUNDLE ? bundle_drop(store, td, err) : relationship_drop(store, td, NULL, err));
		(table == TABLE_BUNDLE ? r->out->bundle_changes : r->out->relationship_changes)->deleted++;
		r->a->out->changed = true;
	}
}

/* --- what is in it comes --- */

/* snapshot_diff.c predicts this comparison. */
static bool same(enum snapshot_kind kind, struct span stored, struct span wanted, struct arena *arena)
{
	return span_equal(snapshot_content(kind, stored, arena), snapshot_content(kind, wanted, arena));
}

static void count_written(struct restoring *r, Pb__RestoredChanges *changes, bool existed)
{
	changes->created += !existed;
	changes->updated += existed;
	r->a->out->changed = true;
}

static enum code bring_entry(struct restoring *r, Pb__Entry *entry, struct span bytes, struct err *err)
{
	struct store *store = r->a->store;
	struct entry_at at;
	Pb__Entry *old;

	TRY(entry_by_id(store->db, entry->id, store->arena, &at, err));
	if (!at.found) {
		r->out->created++;
		return entry_bring(store, entry, err);
	}
	old = message_unpack(&pb__entry__descriptor, at.blob, store->arena);
	if (old == NULL)
		return err_set(err, CODE_DATA_LOSS, "an entry in '%s' is damaged", store->db->path);
	if (same(SNAPSHOT_ENTRY, at.blob, bytes, store->arena)) {
		r->out->kept++;
		return CODE_OK;
	}
	if (entry->revision_number < old->revision_number)
		entry->revision_number = old->revision_number;
	entry->revision_number++;
	r->out->updated++;
	return entry_replace(store, at.key, old, entry, err);
}

static enum code bring_bundle(struct restoring *r, Pb__Bundle *bundle, struct span bytes, struct err *err)
{
	struct store *store = r->a->store;
	OWN_QUERY q = { 0 };
	bool row;

	if (is_own(r, bundle->trust_domain))
		return CODE_OK;
	r->out->bundles++;
	TRY(query_first(store->db, SQL_BUNDLE_GET, CELLS(TEXT(bundle->trust_domain)), &q, &row, err));
	if (row && same(SNAPSHOT_BUNDLE, column_blob(&q, 3), bytes, store->arena))
		return CODE_OK;
	query_done(&q);
	count_written(r, r->out->bundle_changes, row);
	return bundle_put(store, bundle, err);
}

static enum code bring_relationship(struct restoring *r, Pb__FederationRelationship *relationship, struct span bytes,
				    struct err *err)
{
	struct store *store = r->a->store;
	OWN_QUERY q = { 0 };
	bool row;

	r->out->relationships++;
	TRY(query_first(store->db, SQL_RELATIONSHIP_GET, CELLS(TEXT(relationship->trust_domain)), &q, &row, err));
	if (row && same(SNAPSHOT_RELATIONSHIP, column_blob(&q, 2), bytes, store->arena))
		return CODE_OK;
	query_done(&q);
	count_written(r, r->out->relationship_changes, row);
	/* Released versions store the file's bytes, which need not be the canonical ones. */
	return relationship_put_bytes(store, relationship, bytes, err);
}

static enum code bring(struct restoring *r, enum snapshot_kind kind, void *message, struct span bytes, struct err *err)
{
	if (kind == SNAPSHOT_ENTRY)
		return bring_entry(r, message, bytes, err);
	if (kind == SNAPSHOT_BUNDLE)
		return bring_bundle(r, message, bytes, err);
	return kind == SNAPSHOT_RELATIONSHIP ? bring_relationship(r, message, bytes, err) : CODE_OK;
}

enum code apply_restore(struct apply *a, struct err *err)
{
	struct restoring r = { .a = a, .out = arena_alloc(a->arena, sizeof *r.out) };

	if (a->command->restore->digest.len != SNAPSHOT_DIGEST)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "a restore names its snapshot by a digest of %d bytes",
				      SNAPSHOT_DIGEST);
	if (a->store->snapshot == NULL)
		return err_set(err, CODE_INTERNAL, "cannot restore into '%s': the snapshot file is missing",
			       a->store->db->path);
	pb__restored__init(r.out);
	r.out->bundle_changes = pb_new(&pb__restored_changes__descriptor, a->arena);
	r.out->relationship_changes = pb_new(&pb__restored_changes__descriptor, a->arena);
	TRY(each_record(&r, note, err));
	if (r.foreign != NULL)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION,
				      "the snapshot is of trust domain '%s', this cluster of '%s'", r.foreign,
				      a->store->trust_domain);
	strings_sort(r.entries.items, r.entries.n);
	strings_sort(r.bundles.items, r.bundles.n);
	strings_sort(r.relationships.items, r.relationships.n);
	TRY(drop_entries(&r, err));
	TRY(drop_by_td(&r, SQL_RELATIONSHIP_ALL, TABLE_RELATIONSHIP, &r.relationships, err));
	TRY(drop_by_td(&r, SQL_BUNDLE_ALL, TABLE_BUNDLE, &r.bundles, err));
	TRY(each_record(&r, bring, err));
	a->out->changed |= r.out->created + r.out->updated + r.out->deleted > 0;
	/* Members store the outcome. A log entry without unique_versions is from a release without these fields. */
	if (!a->command->unique_versions)
		r.out->bundle_changes = r.out->relationship_changes = NULL;
	a->out->restored = r.out;
	return CODE_OK;
}
