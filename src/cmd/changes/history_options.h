/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_HISTORY_OPTIONS_H
#define CMD_CHANGES_HISTORY_OPTIONS_H

#include "cmd/history_point.h"

/* What the history commands share: the flags that select records, the argument CHANGE, and a change in JSON. */

struct history_selection {
	const char *caller, *path, *spiffe_id, *entry_id; /* `caller` is NULL if the command lacks the flag */
};

/* `options` has a struct history_selection named `selection`. */
#define HISTORY_CALLER_FLAG(options)                                                                                   \
	FLAG_ID(options, selection.caller, "caller", FORM_ID_OR_TEXT,                                                  \
		"Only the changes of this caller, exactly as the column BY of `" NAME " history` shows it")
#define HISTORY_OBJECT_FLAGS(options)                                                                                  \
	FLAG_STRING(options, selection.path, "path", "",                                                               \
		    "Only the SPIFFE ID with this path, or with a final / all SPIFFE IDs below the path"),             \
		FLAG_ID(options, selection.spiffe_id, "spiffeID", FORM_ID, "Only objects with this SPIFFE ID"),        \
		FLAG_STRING(options, selection.entry_id, "entryID", "", "Only the entry with this ID")

/* Validates the flags, and initializes *out with them. */
enum code history_selection_filter(const struct history_selection *selection, struct arena *arena,
				   Pb__HistoryFilter *out, struct err *err);

/* For an empty result: says so if the filter's path lacks the final slash that includes the paths below. */
void history_explain_path(const Pb__HistoryFilter *filter);

/* The command's only word, which must be the number of a change. */
enum code history_change_argument(const struct cli *cli, uint64_t *out, struct err *err);

/* Appends the members of a JSON object. */
void history_change_json(struct buf *out, const Pb__HistoryChange *change, struct arena *arena);

#endif
