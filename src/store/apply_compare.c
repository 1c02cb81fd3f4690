/* SPDX-License-Identifier: Apache-2.0 */
/* CompareAndSet: compare.c checks all writes first, so the writes themselves cannot be refused. */
#include "store/compare.h"

#include "base/little_endian.h"
#include "proto/pb.h"
#include "store/history.h"
#include "store/object.h"

#include <string.h>

#define SET_WRITES "writes of sets" /* in place of a caller, among the stored request IDs */

enum { PROBLEMS_KEPT = 20, SET_WRITE_KEPT_MS = 3600 * 1000 };

/* --- sets --- */

/* Two plans for one set can write different objects, and together leave a state that neither wants. So each write of a
 * set is noted with its index and its change. */
static struct span set_name(const struct apply *a)
{
	const char *set = a->command->compare_and_set->set;

	return (struct span){ (const uint8_t *)set, strlen(set) };
}

static uint64_t change_token(const struct apply *a)
{
	return a->command->author != NULL ? a->command->author->change : 0;
}

static bool is_later_write_of_another(const struct apply *a, struct span note)
{
	return note.len == 16 && le_get64(note.data) > a->command->compare_and_set->planned_at &&
	       (change_token(a) == 0 || le_get64(note.data + 8) != change_token(a));
}

/* A set without a note of its own may have been noted under the overflow key. */
static enum code set_has_changed(struct apply *a, bool *out, struct err *err)
{
	struct span own, shared;

	*out = false;
	if (set_name(a).len == 0)
		return CODE_OK;
	TRY(request_note_get(a->store, SET_WRITES, set_name(a), &own, err));
	TRY(request_note_get(a->store, SET_WRITES, REQUEST_NOTE_OVERFLOW, &shared, err));
	*out = is_later_write_of_another(a, own.len > 0 ? own : shared);
	return CODE_OK;
}

static enum code note_set_write(struct apply *a, struct err *err)
{
	uint8_t note[16];

	if (set_name(a).len == 0)
		return CODE_OK;
	le_put64(note, a->store->index);
	le_put64(note + 8, change_token(a));
	return request_note_put(a->store, SET_WRITES, set_name(a), (struct span){ note, sizeof note },
				a->store->now_ms + SET_WRITE_KEPT_MS, err);
}

/* --- writes --- */

/* Agents compare revision numbers, so a restored entry must not get one that it has had. */
static enum code raise_restored_revision(struct store *store, const Pb__Entry *restored, Pb__Entry *new,
					 struct err *err)
{
	int64_t highest;

	TRY(history_last_revision(store, new->id, &highest, err));
	if (restored->revision_number > highest)
		highest = restored->revision_number;
	if (new->revision_number <= highest)
		new->revision_number = highest + 1;
	return CODE_OK;
}

static enum code write_entry(struct apply *a, const Pb__ObjectWrite *write, struct err *err)
{
	struct store *store = a->store;
	const Pb__Entry *given = object_message(PB__OBJECT_KIND__ENTRY, write->value);
	bool is_undo = write->record != 0;
	Pb__Entry *old = NULL, *new;
	struct entry_at at;

	TRY(entry_by_id(store->db, write->name, store->arena, &at, err));
	if (at.found)
		TRY(entry_by_key(store->db, at.key, store->arena, &old, err));
	if (given == NULL)
		return old != NULL ? entry_drop(store, at.key, old, err) : CODE_OK;
	new = entry_normalized(given, store->arena);
	if (old != NULL) {
		new->revision_number = old->revision_number + 1;
		new->created_at = old->created_at;
	} else {
		TRY(entry_first_revision(store, new, &new->revision_number, err));
		new->created_at = is_undo ? given->created_at : entry_creation_s(store);
	}
	entry_reset_hint_age(a, old, new);
	if (is_undo)
		TRY(raise_restored_revision(store, given, new, err));
	return old != NULL ? entry_replace(store, at.key, old, new, err) : entry_bring(store, new, err);
}

static enum code write_federation(struct store *store, const Pb__ObjectWrite *write, struct err *err)
{
	if (write->kind == PB__OBJECT_KIND__BUNDLE)
		return write->value == NULL
			       ? bundle_drop(store, write->name, err)
			       : bundle_put(store, bundle_untainted(write->value->bundle, store->arena), err);
	return write->value == NULL ? relationship_drop(store, write->name, NULL, err)
				    : relationship_put(store, write->value->relationship, err);
}

/* Each write decodes the object that it replaces, so each has its own arena. */
static enum code write_object(struct apply *a, const struct compared_write *w, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	enum code rc;

	a->store->arena = scratch;
	rc = w->write->kind == PB__OBJECT_KIND__ENTRY ? write_entry(a, w->write, err)
						      : write_federation(a->store, w->write, err);
	a->store->arena = a->arena;
	return rc;
}

enum code apply_compare_and_set(struct apply *a, struct err *err)
{
	Pb__CompareAndSetResult *result = pb_new(&pb__compare_and_set_result__descriptor, a->arena);
	size_t n = a->command->compare_and_set->n_writes;
	struct compared_write *writes;
	bool set_changed;

	if (a->store->numbers[SEQ_ENTRY] + n >= UINT32_MAX || a->store->numbers[SEQ_PARENT] + n >= INT32_MAX)
		return outcome_refuse(a, CODE_RESOURCE_EXHAUSTED, "no numbers are left for entries");
	TRY(compare_writes(a->store->db, a->command->compare_and_set, a->arena, &writes, err));
	TRY(set_has_changed(a, &set_changed, err));
	compare_summarize(writes, n, PROBLEMS_KEPT, a->arena, result);
	a->out->compared = result;
	result->set_changed = set_changed && (result->written > 0 || result->n_problems > 0);
	if (result->set_changed)
		result->written = 0;
	if (result->written == 0)
		return CODE_OK;
	for (size_t i = 0; i < n; i++)
		if (!writes[i].unchanged)
			TRY(write_object(a, &writes[i], err));
	result->change = history_change_number(a->store);
	a->out->changed = true;
	return note_set_write(a, err);
}
