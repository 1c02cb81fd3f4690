/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/health_samples.h"

#include "base/sort.h"

#include <string.h>

enum { RECENT = 10, OUTLIERS = 3, ENOUGH = 8 };

void samples_add(struct samples *samples, int64_t ms)
{
	memmove(samples->ms + 1, samples->ms, (SAMPLES_KEPT - 1) * sizeof samples->ms[0]);
	samples->ms[0] = ms;
	if (samples->n < SAMPLES_KEPT)
		samples->n++;
}

int64_t samples_typical_ms(const struct samples *samples)
{
	unsigned n = samples->n < RECENT ? samples->n : RECENT;
	int64_t sorted[RECENT], sum = 0;

	if (n <= OUTLIERS)
		return 0;
	memcpy(sorted, samples->ms, sizeof sorted);
	sort_numbers(sorted, n);
	for (unsigned i = 0; i < n - OUTLIERS; i++)
		sum += sorted[i];
	return sum / (n - OUTLIERS);
}

static int64_t nth_largest(const struct samples *samples, unsigned nth)
{
	struct samples sorted = *samples;

	sort_numbers(sorted.ms, sorted.n);
	return sorted.ms[sorted.n - nth];
}

int64_t samples_upper_quartile_ms(const struct samples *samples)
{
	return samples->n < ENOUGH ? 0 : nth_largest(samples, SAMPLES_KEPT / 4);
}

int64_t samples_peak_ms(const struct samples *samples)
{
	return samples->n < ENOUGH ? HEALTH_NEVER_MS : nth_largest(samples, 2);
}

void loss_window_add(struct loss_window *window, struct tcp_packets total, int64_t now_ms)
{
	/* A counter that has fallen belongs to a new connection. */
	if (window->began_ms == 0 || total.sent < window->total.sent ||
	    now_ms - window->began_ms >= LOSS_WINDOW_S * 1000)
		*window = (struct loss_window){ .total = total, .began_ms = now_ms, .missed_s = LOSS_WINDOW_S - 1 };
	for (; now_ms - window->began_ms >= 1000; window->began_ms += 1000) {
		memmove(window->seconds + 1, window->seconds, (LOSS_WINDOW_S - 1) * sizeof window->seconds[0]);
		window->seconds[0] = (struct tcp_packets){ 0 };
		window->missed_s -= window->missed_s > 0;
	}
	window->seconds[0].sent += total.sent - window->total.sent;
	window->seconds[0].lost += total.lost - window->total.lost;
	window->total = total;
}

struct health_loss loss_window_sum(const struct loss_window *window)
{
	struct health_loss sum = { .missed_s = window->missed_s };

	for (unsigned i = 0; i < LOSS_WINDOW_S; i++) {
		sum.sent += window->seconds[i].sent;
		sum.lost += window->seconds[i].lost;
		sum.seconds += window->seconds[i].lost > 0;
	}
	if (sum.lost < 0)
		sum.lost = 0;
	return sum;
}

/* Makes room by dropping the point that is closest to its predecessor for its age. The precision of a lag thus stays
 * proportional to the lag. */
static void drop_one(struct commit_times *times, int64_t now_ms)
{
	unsigned dropped = 1;
	double least = 2;

	for (unsigned i = 1; i + 1 < times->n; i++) {
		double gap = (double)(times->points[i + 1].at_ms - times->points[i - 1].at_ms) /
			     (double)(now_ms - times->points[i - 1].at_ms + 1);

		if (gap < least) {
			least = gap;
			dropped = i;
		}
	}
	times->n--;
	memmove(&times->points[dropped], &times->points[dropped + 1], (times->n - dropped) * sizeof times->points[0]);
}

void commit_times_add(struct commit_times *times, uint64_t index, int64_t now_ms)
{
	if (times->n > 0 && index <= times->points[times->n - 1].index)
		return;
	if (times->n == COMMIT_TIMES_KEPT)
		drop_one(times, now_ms);
	times->points[times->n].index = index;
	times->points[times->n++].at_ms = now_ms;
}

int64_t commit_times_lag_ms(const struct commit_times *times, uint64_t index, int64_t at_ms)
{
	for (unsigned i = 0; i < times->n; i++)
		if (times->points[i].index > index)
			return at_ms > times->points[i].at_ms ? at_ms - times->points[i].at_ms : 0;
	return 0;
}
