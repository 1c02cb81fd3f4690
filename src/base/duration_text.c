/* SPDX-License-Identifier: Apache-2.0 */
#include "base/duration_text.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { MINUTE_S = 60, HOUR_S = 60 * MINUTE_S, DAY_S = 24 * HOUR_S };

static const char *two_units(struct arena *arena, int64_t large, char large_unit, int64_t small, char small_unit)
{
	if (small == 0)
		return arena_printf(arena, "%" PRId64 "%c", large, large_unit);
	return arena_printf(arena, "%" PRId64 "%c%" PRId64 "%c", large, large_unit, small, small_unit);
}

const char *duration_rounded(int64_t seconds, struct arena *arena)
{
	if (seconds >= DAY_S)
		return two_units(arena, seconds / DAY_S, 'd', seconds % DAY_S / HOUR_S, 'h');
	if (seconds >= HOUR_S)
		return two_units(arena, seconds / HOUR_S, 'h', seconds % HOUR_S / MINUTE_S, 'm');
	if (seconds >= MINUTE_S)
		return two_units(arena, seconds / MINUTE_S, 'm', seconds % MINUTE_S, 's');
	return arena_printf(arena, "%" PRId64 "s", seconds);
}

const char *duration_exact(int64_t ns, struct arena *arena)
{
	char text[GO_DURATION_MAX];
	size_t len = strlen(go_format_duration(ns, text));

	if (ns != 0 && ns % (MINUTE_S * GO_SECOND) == 0)
		len -= strlen(ns % (HOUR_S * GO_SECOND) == 0 ? "0m0s" : "0s");
	return arena_strndup(arena, text, len);
}

bool duration_parse(const char *text, int64_t *ns)
{
	size_t digits = strspn(text, "0123456789");

	if (digits == 0 || strcmp(text + digits, "d") != 0)
		return go_parse_duration(text, ns, NULL) == CODE_OK;
	return !__builtin_mul_overflow(strtoll(text, NULL, 10), DAY_S * GO_SECOND, ns);
}
