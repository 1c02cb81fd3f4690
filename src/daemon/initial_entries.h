/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_INITIAL_ENTRIES_H
#define DAEMON_INITIAL_ENTRIES_H

#include "preflight/preflight.h"
#include "server/server.h"

/* server { initial_entries }: the node that creates the state writes these files once, as the set `initial`. `run`
 * calls the first three functions in this order. */

/* Reads and checks the files if they are due, and creates nothing. *out is NULL if they are not due.
 * `may_create_state`: with the given flags, a node without data would create the state, and not join a cluster. */
enum code initial_entries_read(const struct config *config, bool may_create_state, struct arena *arena,
			       Pb__CompareAndSet **out, struct err *err);
/* Notes in the locked data directory that the write is due. Call it before the state is created. */
enum code initial_entries_mark(const struct config *config, const Pb__CompareAndSet *writes, struct err *err);
/* Writes them, and removes the note. Call it from a task, before the API starts. It may block. */
enum code initial_entries_write(struct server *server, Pb__CompareAndSet *writes, struct err *err);

/* The preflight step for `validate`. */
enum code initial_entries_check(struct preflight *preflight, struct err *err);

#endif
