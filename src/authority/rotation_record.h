/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_ROTATION_RECORD_H
#define AUTHORITY_ROTATION_RECORD_H

#include "authorities.pb-c.h"
#include "store/view.h"

/* The record of the last `ca rotate`: the IDs of the authorities that existed when it began. The record holds no
 * progress. The next step follows from the state of these authorities, so any client can continue the rotation. */

/* An empty record if there has been no rotation. */
enum code rotation_record_read(struct view *view, struct arena *arena, Pb__RotationRecord **out, struct err *err);
bool rotation_record_has(const Pb__RotationRecord *record, const char *id);

/* The body of the command that stores the record. `expires_at`: when the last of its authorities expires. */
Pb__JournalSet *rotation_record_write(const Pb__RotationRecord *record, int64_t expires_at, struct arena *arena);

#endif
