/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_FIELD_DIFF_H
#define CMD_CHANGES_FIELD_DIFF_H

#include "base/arena.h"

#include "objects.pb-c.h"

/* Compares two values of an object field by field. The fields come from the schema, so a new one needs nothing here. */

struct field_diff {
	const char *name;           /* in the schema */
	const char *before, *after; /* safe for a terminal */
};

/* The fields that differ, and their number. A NULL value counts as one with only defaults. The object's name and what
 * object_digest ignores are left out. */
size_t field_diffs(Pb__ObjectKind kind, const Pb__ObjectValue *before, const Pb__ObjectValue *after,
		   struct arena *arena, struct field_diff **out);

#endif
