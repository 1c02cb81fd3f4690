/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_RECORDED_H
#define TESTS_LIB_RECORDED_H

#include "lib/state.h"
#include "store/history.h"
#include "store/object.h"

/* The history of a test's state, read from its tables, and conditional writes. Everything is in state->arena. */

void recorded_start(struct state *state, uint64_t max_records);
/* The author of the following commands; NULL: none. */
void recorded_as(struct state *state, const char *by, uint64_t change);

Pb__HistoryState *recorded_state(struct state *state);
size_t recorded_after(struct state *state, uint64_t record, Pb__HistoryRecord ***out);
int64_t recorded_number(struct state *state, const char *sql); /* the result of a query */

/* `before` and `after` are messages of the kind, or NULL. */
Pb__ObjectWrite *write_of(struct state *state, Pb__ObjectKind kind, const char *name, const void *before,
			  const void *after);
/* Applies the command, and checks that a dry run has predicted the result. */
Pb__CompareAndSetResult *state_compare(struct state *state, Pb__CompareAndSet *command);
/* Takes back the net effect of the records in (after, last]. */
Pb__CompareAndSetResult *recorded_undo(struct state *state, uint64_t after, uint64_t last);

#endif
