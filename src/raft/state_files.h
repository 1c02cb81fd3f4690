/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_STATE_FILES_H
#define RAFT_STATE_FILES_H

#include "base/arena.h"
#include "base/err.h"
#include "base/own.h"

#include <stdint.h>

/* Which of the state files in the data directory counts (availability.md V11). Generation 0 is "state.db"; an installed copy
 * is a new generation "state.<number>.db", and a synced pointer, "state.current", says which one it is. Numbers rise: the
 * copy's index, or one more than the present number where that is higher. */

struct generations;

#define STATE_IS_DAMAGED "in the state database" /* the subject of PROBLEM_DATA_LOST if that file cannot be read */

/* Reads the pointer, or makes it (generation 0) in a directory without any; removes what no longer counts: files of
 * other generations, copies that were not finished. Before the state is opened; the data directory's lock is held.
 * DATA_LOSS, by name: the pointer is damaged or missing, the file it points to is missing. The file of generation 0
 * need not be there yet. */
enum code generations_open(const char *data_dir, const char *owner, struct generations **out, struct err *err);
void generations_close(struct generations *generations); /* NULL is fine */
OWNABLE_STRUCT(generations, generations_close)

/* A state file of that directory, the newest; NULL: there is none, or this user may not look. Changes nothing: for who does not
 * hold the lock. */
const char *generations_peek(const char *data_dir, struct arena *arena);

const char *generations_path(const struct generations *generations); /* of the state; until the next install */
/* Where a copy that is taken here, or arrives, is written: removed at the next start. `what`: a word without '/' */
char *generations_temporary(const struct generations *generations, const char *what, struct arena *arena);

/* The copy at `temporary` (whole, checked, synced) becomes the state: durable when it returns. The file before it stays
 * for those who read it, who remove it when nobody has it open (store/current_file.h). A disk that fails ends the process. From
 * one thread at a time. */
void generations_install(struct generations *generations, const char *temporary, uint64_t index);

/* After an install: keeps the `former` state file as "diverged-<index>.db", in place of any earlier such file. If that
 * file exists, an interrupted rebuild has kept it, and nothing changes. The process exits if the disk fails. */
void generations_keep_diverged(const struct generations *generations, const char *former, uint64_t index);

#endif
