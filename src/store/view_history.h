/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_VIEW_HISTORY_H
#define STORE_VIEW_HISTORY_H

#include "store/view.h"

#include "history.pb-c.h"

/* Reads the history (docs/design/history.md). A change can have more records than an event loop may read at once, so a
 * scan fills one page in several steps, and each step can use another view. The limits of steps and pages count rows
 * and bytes, not time, so all members return the same pages. */

/* *out is NULL if the recording has never started. */
enum code view_history_state(struct view *view, struct arena *arena, Pb__HistoryState **out, struct err *err);
/* The time of the oldest record; INT64_MAX if there is none. */
enum code view_history_oldest(struct view *view, int64_t *stamp_ms, struct err *err);
/* Whether a record shows that the agent was deleted. Its time may be from a wrong clock, so any record counts. */
enum code view_history_has_eviction(struct view *view, const char *agent_id, bool *out, struct err *err);

/* The SPIFFE ID of a record's entry after the write, or before its deletion. NULL: the record is not about an entry. */
const char *record_spiffe_id(const Pb__HistoryRecord *record, struct arena *arena);

/* Whether the caller may see a record. The record has its values, with unused join tokens hidden, but no after_digest.
 * It lives in `arena` for the current step. The function may remove a value and change the action, and the filter sees
 * the result. A change appears only with its visible records. */
typedef bool history_visible_fn(void *ctx, Pb__HistoryRecord *record, struct arena *arena);

struct history_visibility {
	history_visible_fn *allows; /* NULL: the caller sees all records */
	void *ctx;
};

/* The scan and its results live in `arena`. A scan fills all fields of `out` except `status`. */
struct history_scan;
struct history_scan *history_scan_changes(const Pb__HistoryChangesRequest *request,
					  struct history_visibility visibility, struct arena *arena,
					  Pb__HistoryChanges *out);
struct history_scan *history_scan_records(const Pb__HistoryRecordsRequest *request,
					  struct history_visibility visibility, struct arena *arena,
					  Pb__HistoryRecords *out);

/* Call this until *done. The page omits the records that were added after the first step. */
enum code view_history_step(struct view *view, struct history_scan *scan, bool *done, struct err *err);
/* The state as of the last step, with last_record as of the first. So it accounts for records that were pruned during
 * the scan, and a follower misses no record. NULL if the recording has never started. */
const Pb__HistoryState *history_scan_state(const struct history_scan *scan);

#endif
