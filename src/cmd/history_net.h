/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_HISTORY_NET_H
#define CMD_HISTORY_NET_H

#include "base/arena.h"
#include "history.pb-c.h"

#include <stdbool.h>

/* Groups records by object. Their net effect on the object leads from first->before to last->after. */
struct object_history {
	Pb__ObjectKind kind;
	const char *name;
	const Pb__HistoryRecord *first, *last;
	const Pb__HistoryRecord *const *records; /* oldest first */
	size_t n_records;
};

struct object_histories {
	struct object_history *items; /* sorted by kind and name */
	size_t n;
};

struct object_histories history_by_object(const Pb__HistoryRecords *records, struct arena *arena);
/* NULL: the object has no record. */
const struct object_history *history_of_object(const struct object_histories *all, Pb__ObjectKind kind,
					       const char *name);

/* Whether the object has the same content after its last record as before its first. */
bool history_cancels_out(const struct object_history *object);
/* Whether something else changed the object between two of these records. */
bool history_has_gap(const struct object_history *object);

#endif
