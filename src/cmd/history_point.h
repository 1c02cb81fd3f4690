/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_HISTORY_POINT_H
#define CMD_HISTORY_POINT_H

#include "cli/cli.h"
#include "history.pb-c.h"

/* A point in the history, as the user writes it for -since, -from, -to and -at. */

#define HISTORY_POINT_FORMS                                                                                            \
	"a duration (2h, 7d), a local time (17:00, 2026-12-25, 2026-12-25T17:00), an RFC 3339 time, "                  \
	"or a change number"

struct history_point {
	enum { POINT_NONE, POINT_TIME, POINT_AGO, POINT_CHANGE } kind;
	int64_t value; /* Unix milliseconds, milliseconds, or the change's number */
	const char *text;
};

/* A time without a date is on the local day of `now_s`. The point refers to `text`. */
enum code history_point_parse(const char *text, int64_t now_s, struct history_point *out, struct err *err);
flag_set_fn history_point_set; /* for FLAG_VALUE */

/* A position between two records. The records after it have at least that time, and a higher number. */
struct history_position {
	int64_t time_ms; /* 0 if the point is a change */
	uint64_t record; /* 0 if the point is a time */
	uint64_t anchor; /* the adjacent record of that change; a pause of the recording lies before or after it */
};

/* A change number always includes that change: a period's start is before the change, and its end after it. */
enum history_edge { PERIOD_START, PERIOD_END };

/* A duration counts back from the cluster's time. Refuses a time in the future, and a change that does not exist. */
enum code history_point_resolve(struct cli *cli, const struct history_point *point, enum history_edge edge,
				const Pb__HistoryStatus *status, struct history_position *out, struct err *err);

/* FAILED_PRECONDITION if a record after the position may be missing. The text names the earliest complete time. */
enum code history_check_complete(const Pb__HistoryStatus *status, struct history_position position, struct arena *arena,
				 struct err *err);
/* All records after the position that match the filter. Fails like history_check_complete. */
enum code history_fetch_since(struct cli *cli, struct history_position position, const Pb__HistoryFilter *filter,
			      Pb__HistoryRecords **out, struct err *err);

/* RFC 3339. For people: whole seconds in the local zone, like the times that they type. For JSON: UTC, milliseconds. */
const char *history_time_local(int64_t unix_ms, struct arena *arena);
const char *history_time_exact(int64_t unix_ms, struct arena *arena);

#endif
