/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/history_point.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "cli/terminal.h"
#include "cmd/history_client.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define DIGITS "0123456789"

enum { DATE_LEN = sizeof "2026-12-25" - 1 };
enum { CLOCK_TOLERANCE_MS = 60 * 1000 }; /* a timestamp may be this far ahead of the cluster's time (V13) */

/* --- parsing --- */

static bool parse_ago(const char *text, int64_t *ms)
{
	int64_t ns;

	if (strspn(text, DIGITS) == 0 || !duration_parse(text, &ns))
		return false;
	*ms = ns / 1000000;
	return true;
}

static bool parse_rfc3339(const char *text, int64_t *unix_ms)
{
	const char *fraction = strpbrk(text, ".,");
	int64_t unix_s;

	if (!go_parse_rfc3339(text, &unix_s))
		return false;
	*unix_ms = unix_s * 1000;
	for (int unit = 100; fraction != NULL && unit > 0 && strspn(++fraction, DIGITS) > 0; unit /= 10)
		*unix_ms += (*fraction - '0') * unit;
	return true;
}

/* Completes the text to RFC 3339 in UTC, so that one parser checks all ranges, and then applies the local zone. */
static bool parse_local(const char *text, int64_t now_s, int64_t *unix_ms)
{
	const char *time_of_day = text;
	char date[32], whole[GO_TIME_MAX];
	time_t when = (time_t)now_s;
	int64_t unix_s;
	struct tm tm;

	tzset();
	if (strlen(text) > sizeof "2026-12-25T17:00:00" - 1 || localtime_r(&when, &tm) == NULL)
		return false;
	strftime(date, sizeof date, "%F", &tm);
	if (strlen(text) >= DATE_LEN) {
		if (strchr(" T", text[DATE_LEN]) == NULL) /* also finds the end of the text */
			return false;
		snprintf(date, sizeof date, "%.*s", DATE_LEN, text);
		time_of_day = text[DATE_LEN] == '\0' ? "00:00" : text + DATE_LEN + 1;
	}
	snprintf(whole, sizeof whole, "%sT%.20s%sZ", date, time_of_day,
		 strchr(time_of_day, ':') == strrchr(time_of_day, ':') ? ":00" : "");
	if (!go_parse_rfc3339(whole, &unix_s))
		return false;
	when = (time_t)unix_s;
	gmtime_r(&when, &tm);
	tm.tm_isdst = -1;
	*unix_ms = (int64_t)mktime(&tm) * 1000;
	return true;
}

enum code history_point_parse(const char *text, int64_t now_s, struct history_point *out, struct err *err)
{
	size_t digits = strspn(text, DIGITS);
	struct history_point point = { .text = text };

	if (text[digits] == '\0') {
		point.value = digits < 19 ? strtoll(text, NULL, 10) : 0;
		point.kind = point.value > 0 ? POINT_CHANGE : POINT_NONE;
	} else if (parse_ago(text, &point.value)) {
		point.kind = POINT_AGO;
	} else if (parse_rfc3339(text, &point.value) || parse_local(text, now_s, &point.value)) {
		point.kind = POINT_TIME;
	}
	if (point.kind == POINT_NONE)
		return err_set(err, CODE_INVALID_ARGUMENT, "expected " HISTORY_POINT_FORMS);
	*out = point;
	return CODE_OK;
}

enum code history_point_set(void *field, const char *text, struct arena *arena __attribute__((unused)), struct err *err)
{
	return history_point_parse(text, clock_wall_s(), field, err);
}

/* --- positions --- */

enum code history_point_resolve(struct cli *cli, const struct history_point *point, enum history_edge edge,
				const Pb__HistoryStatus *status, struct history_position *out, struct err *err)
{
	const Pb__HistoryChange *change;
	int64_t time_ms = point->kind == POINT_AGO ? status->now_ms - point->value : point->value;

	if (point->kind == POINT_CHANGE) {
		TRY(history_fetch_change(cli, (uint64_t)point->value, &change, err));
		*out = (struct history_position){ .record = change->last_record, .anchor = change->last_record };
		if (edge == PERIOD_START)
			*out = (struct history_position){ .record = change->first_record - 1,
							  .anchor = change->first_record };
		if (edge == PERIOD_START && change->incomplete)
			out->anchor = 0; /* the change began with a record that was pruned */
		return CODE_OK;
	}
	if (time_ms > status->now_ms)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "'%s' is in the future: the cluster's time is %s. For an earlier day, add the date",
			       point->text, history_time_local(status->now_ms, cli->arena));
	*out = (struct history_position){ .time_ms = time_ms > 0 ? time_ms : 1 };
	return CODE_OK;
}

static bool is_in_future(int64_t time_ms, const Pb__HistoryStatus *status)
{
	return time_ms - status->now_ms > CLOCK_TOLERANCE_MS;
}

/* Such a change matches every period that reaches to the present, however long ago it was made. */
static void warn_about_future_changes(const Pb__HistoryRecords *records, struct arena *arena)
{
	for (size_t i = records->n_changes; i-- > 0;) {
		const Pb__HistoryChange *change = records->changes[i];

		if (!is_in_future(change->time_ms, records->status))
			continue;
		terminal_say("Warning: change %" PRIu64
			     " is dated %s, because the cluster's clock was ahead. It counts as "
			     "recent, but may be older. To be exact, pass the number of a change instead of a time",
			     change->number, history_time_local(change->time_ms, arena));
		return;
	}
}

enum code history_check_complete(const Pb__HistoryStatus *status, struct history_position position, struct arena *arena,
				 struct err *err)
{
	if (!status->recording)
		return err_set(err, CODE_FAILED_PRECONDITION, "changes are not being recorded: %s",
			       printable(status->reason));
	if (position.time_ms != 0 ? position.time_ms >= status->complete_from_ms
				  : position.anchor >= status->complete_from_record)
		return CODE_OK;
	if (position.time_ms != 0 && is_in_future(status->complete_from_ms, status))
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"the history counts as complete only from %s, because the cluster's clock was ahead; pass "
			"the number of a change instead of a time",
			history_time_exact(status->complete_from_ms, arena));
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the history does not have all changes since that time; the earliest complete time is %s",
		       history_time_exact(status->complete_from_ms, arena));
}

/* The last page's status also reveals records that were pruned between two pages. */
enum code history_fetch_since(struct cli *cli, struct history_position position, const Pb__HistoryFilter *filter,
			      Pb__HistoryRecords **out, struct err *err)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryFilter since = *filter;

	since.since_ms = position.time_ms;
	request.filter = &since;
	request.after = position.record;
	TRY(history_fetch_records(cli, &request, out, err));
	if (position.time_ms != 0)
		warn_about_future_changes(*out, cli->arena);
	return history_check_complete((*out)->status, position, cli->arena, err);
}

/* --- printing --- */

const char *history_time_local(int64_t unix_ms, struct arena *arena)
{
	time_t when = (time_t)(unix_ms / 1000);
	char text[GO_TIME_MAX];
	struct tm tm;

	tzset();
	if (localtime_r(&when, &tm) == NULL || tm.tm_gmtoff == 0 || strftime(text, sizeof text, "%FT%T", &tm) == 0)
		return arena_strdup(arena, go_time_rfc3339(when, text));
	return arena_printf(arena, "%s%c%02ld:%02ld", text, tm.tm_gmtoff < 0 ? '-' : '+', labs(tm.tm_gmtoff) / 3600,
			    labs(tm.tm_gmtoff) / 60 % 60);
}

const char *history_time_exact(int64_t unix_ms, struct arena *arena)
{
	char text[GO_TIME_MAX];

	go_time_rfc3339(unix_ms / 1000, text);
	return arena_printf(arena, "%.*s.%03dZ", (int)strlen(text) - 1, text, (int)(unix_ms % 1000));
}
