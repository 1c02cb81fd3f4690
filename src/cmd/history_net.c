/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/history_net.h"

#include "store/object.h"

#include <stdlib.h>
#include <string.h>

static int compare_objects(Pb__ObjectKind a, const char *a_name, Pb__ObjectKind b, const char *b_name)
{
	return a != b ? (a > b) - (a < b) : strcmp(a_name, b_name);
}

static int by_object_and_number(const void *a, const void *b)
{
	const Pb__HistoryRecord *left = *(Pb__HistoryRecord *const *)a, *right = *(Pb__HistoryRecord *const *)b;
	int order = compare_objects(left->kind, left->name, right->kind, right->name);

	return order != 0 ? order : (left->number > right->number) - (left->number < right->number);
}

static int by_object(const void *a, const void *b)
{
	const struct object_history *left = a, *right = b;

	return compare_objects(left->kind, left->name, right->kind, right->name);
}

struct object_histories history_by_object(const Pb__HistoryRecords *records, struct arena *arena)
{
	const Pb__HistoryRecord **sorted = arena_alloc(arena, records->n_records * sizeof *sorted);
	struct object_histories all = { arena_alloc(arena, records->n_records * sizeof *all.items) };
	struct object_history *object = NULL;

	for (size_t i = 0; i < records->n_records; i++)
		sorted[i] = records->records[i];
	qsort(sorted, records->n_records, sizeof *sorted, by_object_and_number);
	for (size_t i = 0; i < records->n_records; i++) {
		const Pb__HistoryRecord *record = sorted[i];

		if (object == NULL || compare_objects(object->kind, object->name, record->kind, record->name) != 0) {
			object = &all.items[all.n++];
			*object = (struct object_history){ record->kind, record->name, record, .records = sorted + i };
		}
		object->last = record;
		object->n_records++;
	}
	return all;
}

const struct object_history *history_of_object(const struct object_histories *all, Pb__ObjectKind kind,
					       const char *name)
{
	const struct object_history wanted = { kind, name };

	return all->n > 0 ? bsearch(&wanted, all->items, all->n, sizeof *all->items, by_object) : NULL;
}

static bool have_same_content(const Pb__ObjectValue *a, const Pb__ObjectValue *b)
{
	OWN_STRUCT(arena) arena = NULL;

	if (a == NULL || b == NULL)
		return a == b;
	arena = arena_new();
	return object_digests_equal(object_digest(a, arena), object_digest(b, arena));
}

bool history_cancels_out(const struct object_history *object)
{
	return have_same_content(object->first->before, object->last->after);
}

bool history_has_gap(const struct object_history *object)
{
	for (size_t i = 1; i < object->n_records; i++)
		if (!have_same_content(object->records[i - 1]->after, object->records[i]->before))
			return true;
	return false;
}

