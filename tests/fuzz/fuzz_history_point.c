/* SPDX-License-Identifier: Apache-2.0 */
/* The value of -since, -from, -to and -at. An accepted time is printed in a form that gives the same time again. */
#include "cmd/history_point.h"

#include <stdlib.h>

#define YEAR_10000_MS INT64_C(253402300800000)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *text = size > 0 ? arena_strndup(arena, (const char *)data, size) : "";
	struct history_point point, again;
	struct err err = { 0 };

	if (history_point_parse(text, 1798241400, &point, &err) != CODE_OK)
		return 0;
	if (point.kind != POINT_TIME && point.value < 0)
		abort();
	if (point.kind == POINT_TIME && point.value >= 0 && point.value < YEAR_10000_MS &&
	    (history_point_parse(history_time_exact(point.value, arena), 0, &again, &err) != CODE_OK ||
	     again.value != point.value))
		abort();
	return 0;
}
