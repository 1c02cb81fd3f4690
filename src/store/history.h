/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_HISTORY_H
#define STORE_HISTORY_H

#include "store/state.h"

#include "history.pb-c.h"

/* Records what commands change, in the transaction that applies them. Private to the store. */

/* The columns of the tables history_change and history_record. A value is an encoded message, or empty. */
enum {
	CHANGE_NUMBER,
	CHANGE_OWNER,
	CHANGE_TOKEN,
	CHANGE_STAMP_MS,
	CHANGE_INCOMPLETE,
	CHANGE_AUTHOR,
	CHANGE_NOTE,
	CHANGE_FIRST_RECORD,
	CHANGE_COLUMNS,
};
enum { RECORD_NUMBER, RECORD_CHANGE, RECORD_STAMP_MS, RECORD_KIND, RECORD_ACTION, RECORD_NAME, RECORD_OLD, RECORD_NEW };

/* Around each applier. Outside of these calls, and for commands that the history ignores, nothing is recorded. */
enum code history_begin_command(struct store *store, const Pb__Command *command, struct err *err);
void history_end_command(struct store *store);
/* After each log entry: enforces max_records, and writes the counters. */
enum code history_end_step(struct store *store, struct err *err);
void history_close(struct store *store);

bool history_is_recording(const struct store *store); /* the current command */
/* `before` and `after` are messages of the kind, or NULL if the object does not exist then. */
enum code history_record(struct store *store, Pb__ObjectKind kind, const char *name, const void *before,
			 const void *after, struct err *err);
/* The same for values that are already encoded. The value of an object that does not exist has no data. */
enum code history_record_encoded(struct store *store, Pb__ObjectKind kind, const char *name, struct span before,
				 struct span after, struct err *err);
/* For the kinds that have no value. */
enum code history_event(struct store *store, Pb__ObjectKind kind, Pb__HistoryAction action, const char *name,
			struct err *err);
uint64_t history_change_number(const struct store *store); /* of the current command; 0: it has recorded nothing */

/* The highest revision number among the recorded deletions of an entry; -1: none. */
enum code history_last_revision(struct store *store, const char *entry_id, int64_t *out, struct err *err);

/* *out is NULL if the recording has never started. */
enum code history_state_read(struct db *db, struct arena *arena, Pb__HistoryState **out, struct err *err);

#endif
