/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_CHECKPOINT_WRITES_H
#define STORE_CHECKPOINT_WRITES_H

#include <sqlite3.h>
#include <stdint.h>

/* A SQLite VFS that syncs the database file in small steps during a checkpoint. */
#define CHECKPOINT_WRITES_VFS "stepped-checkpoint-writes"

int checkpoint_writes_register(void); /* once, after sqlite3_initialize; returns SQLite's code */

/* For a connection with this VFS. After `until_ms` (clock_mono_ms), only SQLite's own syncs remain. */
void checkpoint_writes_step_until(sqlite3 *handle, int64_t until_ms);

#endif
