/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_HEALTH_SAMPLES_H
#define RAFT_HEALTH_SAMPLES_H

#include "net/tcp_packets.h"
#include "raft/health.h"

#include <stdint.h>

/* The statistics behind a health report. The structs start as all zeros. */

/* The last durations of something that is measured once for each report. */
enum { SAMPLES_KEPT = 16 };
struct samples {
	int64_t ms[SAMPLES_KEPT]; /* the newest comes first */
	unsigned n;
};
void samples_add(struct samples *samples, int64_t ms);
/* The mean of the last ten without the three largest, so that one pause does not count. */
int64_t samples_typical_ms(const struct samples *samples);
/* The fourth largest, for something that is slow only part of the time. */
int64_t samples_upper_quartile_ms(const struct samples *samples);
/* The second largest. HEALTH_NEVER_MS while there are too few samples to trust. */
int64_t samples_peak_ms(const struct samples *samples);

/* Turns the kernel's counters for the connections to one member into the loss of the last seconds. */
struct loss_window {
	struct tcp_packets total;                  /* at the last sample */
	struct tcp_packets seconds[LOSS_WINDOW_S]; /* the newest comes first */
	int64_t began_ms;                          /* of the newest second; 0: there is no sample */
	unsigned missed_s;                         /* the oldest seconds that precede the first sample */
};
void loss_window_add(struct loss_window *window, struct tcp_packets total, int64_t now_ms);
struct health_loss loss_window_sum(const struct loss_window *window);

/* When the commit index reached which value: turns a lag in entries into a lag in time. */
enum { COMMIT_TIMES_KEPT = 64 };
struct commit_times {
	struct {
		uint64_t index;
		int64_t at_ms;
	} points[COMMIT_TIMES_KEPT]; /* the oldest comes first */
	unsigned n;
};
void commit_times_add(struct commit_times *times, uint64_t index, int64_t now_ms);
/* How long the entry after `index` had been committed at `at_ms`. This never overestimates. */
int64_t commit_times_lag_ms(const struct commit_times *times, uint64_t index, int64_t at_ms);

#endif
