/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SNAPSHOT_SUM_H
#define STORE_SNAPSHOT_SUM_H

#include "store/codec.h"
#include "store/snapshot.h"

/* The digest of what a restore brings back: in any order the same, and an entry counts without its revision number,
 * which a restore may raise. */

/* Adds one row (`where`: for errors). */
enum code snapshot_sum(struct hasher *hasher, uint64_t sum[4], enum snapshot_kind kind, struct span blob,
		       const char *where, struct err *err);

/* What a restore compares of a record: its encoding, without an entry's revision number. A restore writes the record if
 * this differs, so the result must never change. NULL data: an entry is malformed. */
struct span snapshot_content(enum snapshot_kind kind, struct span blob, struct arena *arena);

#endif
