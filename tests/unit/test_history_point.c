/* SPDX-License-Identifier: Apache-2.0 */
/* The points in time that the history commands accept, and the times that they print. */
#include "cmd/history_point.h"
#include "lib/test.h"

#include <stdlib.h>

#define BERLIN "CET-1CEST,M3.5.0,M10.5.0/3"

static const int64_t now_s = 1798241400; /* 2026-12-25T23:30:00Z, which is the 26th in Berlin */

static struct history_point parsed(const char *text)
{
	struct history_point point = { 0 };
	struct err err = { 0 };

	CHECK_CODE(history_point_parse(text, now_s, &point, &err), CODE_OK);
	return point;
}

TEST(times_without_a_zone_are_local)
{
	static const char *const cases[][2] = {
		{ "00:15", "2026-12-25T23:15:00.000Z" },
		{ "9:05:30", "2026-12-26T08:05:30.000Z" },
		{ "2026-12-24", "2026-12-23T23:00:00.000Z" },
		{ "2026-07-01 17:00", "2026-07-01T15:00:00.000Z" },
		{ "2026-12-01T17:00:59", "2026-12-01T16:00:59.000Z" },
		{ "2026-12-01T17:00:00Z", "2026-12-01T17:00:00.000Z" },
		{ "2026-12-01T17:00:00.5-05:00", "2026-12-01T22:00:00.500Z" },
		{ "2026-12-01T17:00:00.123456Z", "2026-12-01T17:00:00.123Z" },
	};
	OWN_STRUCT(arena) arena = arena_new();

	setenv("TZ", BERLIN, 1);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		CHECK_NUM(parsed(cases[i][0]).kind, POINT_TIME);
		CHECK_STR(history_time_exact(parsed(cases[i][0]).value, arena), cases[i][1]);
	}
}

TEST(printed_times_can_be_typed)
{
	static const char *const cases[][2] = {
		{ "UTC0", "2026-12-25T23:30:00Z" },
		{ BERLIN, "2026-12-26T00:30:00+01:00" },
		{ "NST3:30", "2026-12-25T20:00:00-03:30" },
	};
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		setenv("TZ", cases[i][0], 1);
		CHECK_STR(history_time_local(now_s * 1000 + 999, arena), cases[i][1]);
		CHECK_NUM(parsed(cases[i][1]).value, now_s * 1000);
	}
}

TEST(durations_and_change_numbers)
{
	CHECK_NUM(parsed("1h30m").kind, POINT_AGO);
	CHECK_NUM(parsed("1h30m").value, 90 * 60 * 1000);
	CHECK_NUM(parsed("7d").value, 7 * 24 * 3600 * 1000);
	CHECK_NUM(parsed("1700").kind, POINT_CHANGE);
	CHECK_NUM(parsed("1700").value, 1700);
}

TEST(anything_else_is_refused)
{
	static const char *const texts[] = {
		"",
		"0",
		"-1h",
		"-3",
		"99999999999999999999",
		"1w",
		"24:00",
		"17:60",
		"17:",
		"17:00Z",
		"17:00:00Z",
		"2026-02-30",
		"2026-12-25T",
		"2026-12-25x17:00",
		"2026-12-25 17",
		"yesterday",
	};
	struct history_point point;
	struct err err = { 0 };

	for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++)
		CHECK_CODE(history_point_parse(texts[i], now_s, &point, &err), CODE_INVALID_ARGUMENT);
}
