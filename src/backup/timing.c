/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/timing.h"

/* A node prepares its CA and its JWT key one after the other. This delay lets one backup cover both. */
enum { SETTLE_MS = 1000 };

static int64_t period_of(const struct timing *timing, const struct timing_facts *facts, int64_t time_s)
{
	int64_t shift_s = facts->members == 0 ? 0 : timing->interval_s / (int64_t)facts->members * (int64_t)facts->rank;

	return (time_s - shift_s) / timing->interval_s;
}

int64_t timing_retry_ms(const struct timing *timing)
{
	int64_t delay_ms = timing->retry_ms, most_ms = timing->interval_s * 1000;

	for (unsigned i = 1; i < timing->failures && delay_ms < most_ms; i++)
		delay_ms *= 2;
	return delay_ms < most_ms ? delay_ms : most_ms;
}

static bool authorities_changed(struct timing *timing, const struct timing_facts *facts)
{
	uint64_t known = timing->has_attempted ? timing->attempted_authorities : facts->taken_authorities;

	if (facts->authorities == known) {
		timing->has_noticed = false;
		return false;
	}
	if (!timing->has_noticed)
		timing->noticed_ms = facts->mono_ms;
	timing->has_noticed = true;
	return facts->mono_ms - timing->noticed_ms >= SETTLE_MS &&
	       (!timing->has_attempted || facts->mono_ms - timing->attempted_ms >= timing->gap_ms);
}

const char *timing_due(struct timing *timing, const struct timing_facts *facts)
{
	if (timing->failures == 0 && facts->taken_at_s == 0)
		return "first backup";
	if (authorities_changed(timing, facts))
		return "authorities changed";
	if (timing->failures > 0)
		return facts->mono_ms - timing->attempted_ms >= timing_retry_ms(timing) ? "retry" : NULL;
	return period_of(timing, facts, facts->now_s) != period_of(timing, facts, facts->taken_at_s) ? "interval"
												     : NULL;
}

void timing_attempted(struct timing *timing, uint64_t authorities, bool succeeded, int64_t mono_ms)
{
	timing->failures = succeeded ? 0 : timing->failures + 1;
	timing->has_attempted = true;
	timing->has_noticed = false;
	timing->attempted_ms = mono_ms;
	timing->attempted_authorities = authorities;
}
