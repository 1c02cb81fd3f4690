/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/rotation_record.h"

#include "store/record.h"

#include <string.h>

#define JOURNAL_NAME "ca-rotation"

enum code rotation_record_read(struct view *view, struct arena *arena, Pb__RotationRecord **out, struct err *err)
{
	return view_record(view, JOURNAL_NAME, &pb__rotation_record__descriptor, arena, out, err);
}

bool rotation_record_has(const Pb__RotationRecord *record, const char *id)
{
	for (size_t i = 0; i < record->n_ids; i++)
		if (strcmp(record->ids[i], id) == 0)
			return true;
	return false;
}

Pb__JournalSet *rotation_record_write(const Pb__RotationRecord *record, int64_t expires_at, struct arena *arena)
{
	return record_write(JOURNAL_NAME, record, expires_at, arena);
}
