/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_HISTORY_COUNTERS_H
#define STORE_HISTORY_COUNTERS_H

#include "store/history.h"

/* The counters of the history, which history.c and history_prune.c share. */

struct recorder {
	Pb__HistoryState state; /* current */
	Pb__HistoryState saved; /* as in the table */
	bool must_save;         /* the records after saved.last_record no longer explain the difference */
	uint64_t added;         /* by this log entry */
	struct buf pruned;      /* by this log entry: blocks of the index (int64_t), which may repeat */

	/* What history_owner lacks. */
	int64_t owner, owner_growth;
	int64_t owner_oldest; /* 0: unchanged */

	/* The last author of this log entry so far, and its hash. */
	const Pb__Author *previous_author; /* NULL: none */
	int64_t previous_owner;

	/* The latest change with a token, which saves a lookup for each further command of a batch. */
	struct {
		int64_t owner;
		uint64_t token;
		uint64_t change; /* 0: none, or its row may be gone */
	} continued;

	/* The current command. */
	const Pb__Author *author; /* NULL: it is not recorded */
	uint64_t change;          /* 0 until its first record */
};

enum { OWNER_ID, OWNER_SIZE, OWNER_OLDEST }; /* the columns of history_owner */

/* Sets store->recorder. */
enum code counters_load(struct store *store, struct err *err);
/* At the end of a log entry: writes the counters if that is due. */
enum code counters_save(struct store *store, struct err *err);
/* Brings history_owner up to date. */
enum code counters_save_owner(struct store *store, struct err *err);
/* Chooses the owner of the following growth. */
enum code counters_switch_owner(struct store *store, int64_t owner, struct err *err);
void counters_grow(struct recorder *r, int64_t size);
/* Notes that records up to this number and time may be missing. */
void counters_note_gap(struct recorder *r, int64_t record, int64_t stamp_ms);

/* How much a record counts against max_records. */
int64_t record_size(const char *name, size_t before, size_t after);
int64_t record_row_size(const struct query *q);

/* At the end of a log entry: prunes until the history fits into max_records, or until the log entry has done enough.
 * Then updates the index for all that the log entry has pruned (history_prune.c). */
enum code history_enforce_size(struct store *store, struct err *err);

#endif
