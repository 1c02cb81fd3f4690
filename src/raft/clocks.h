/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CLOCKS_H
#define RAFT_CLOCKS_H

#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The time of a cluster (V13): the lower median of the clocks of the voters in contact. Pure: clocks are given by
 * their distance from any one. */
enum {
	CLOCK_APART_MS =
		60 * 1000, /* that much is tolerated: within it a stamp waits for the clock instead of going back */
	CLOCK_STEP_MS = 60 * 60 * 1000, /* after a stamp that went back nothing is pruned for so long */
};

int64_t clocks_median(int64_t *base_ms, size_t n);      /* lower median; sorts them; 0 of none */
/* For clocks that clocks_median has sorted: whether they form two halves that disagree. */
bool clocks_are_split(const int64_t *sorted_ms, size_t n);
int64_t clocks_apart(const int64_t *base_ms, size_t n); /* the longest difference of two */

/* The stamp after `last_ms`, when the median says `now_ms`: never lower, unless the last was ahead by more than
 * CLOCK_APART_MS: *stepped, and it goes back to the median. */
int64_t clocks_stamp(int64_t last_ms, int64_t now_ms, bool *stepped);

/* Has time been seen to pass? What cannot be taken back (a denial, a deletion) waits for that: a clock that is ahead
 * for a moment ends nothing. The clock is held against the running one, which nobody sets and which goes on while the
 * machine sleeps: so a laptop that wakes up has not jumped. Pure. */
enum {
	CLOCK_STEADY_MS =
		10 * 60 * 1000, /* a clock that has not jumped for so long is right; an hour after a month or more */
};
#define CLOCK_FAR_MS (30LL * 24 * 3600 * 1000)

struct steady {
	int64_t base_ms;  /* how far the clock is ahead of the running one, now */
	int64_t held_ms;  /* as it was when the clock was steady last */
	int64_t since_ms; /* by the running clock: it has not jumped since */
	int64_t wait_ms;  /* and is steady so long after that */
	bool settled;     /* there is a history to go by: of this process, or a state that was written minutes ago */
};

/* `stamp_ms`: the last time that the state knows, 0: it is new, so nothing in it can end by mistake. */
void steady_begin(struct steady *steady, int64_t clock_ms, int64_t running_ms, int64_t stamp_ms);
int64_t steady_look(struct steady *steady, int64_t clock_ms,
		    int64_t running_ms);                                 /* by how much it has jumped; 0: not */
int64_t steady_left_ms(const struct steady *steady, int64_t running_ms); /* until it is steady; 0: it is */

/* --- the replica's clocks; replica.h has the functions for other directories --- */

struct replica;

/* From any thread: the time since the start, or since the cluster's time last jumped. */
int64_t clocks_unchanged_ms(struct replica *replica);

void clocks_init(struct replica *replica);
void clocks_begin(struct replica *replica, int64_t stamp_ms); /* with the state's timestamp, before the loops run */
/* Under the lock: an entry was applied. `before_ms` is the timestamp of the previous entry. */
void clocks_applied(struct replica *replica, int64_t before_ms, int64_t stamp_ms);

/* On the Raft loop: */
void clocks_update(struct replica *replica);          /* recomputes the median from the members' reports */
void clocks_continue_stamps(struct replica *replica); /* a new leader continues from the state's timestamp */
int64_t clocks_next_stamp(struct replica *replica);   /* for the leader's next entry */
/* FAILED_PRECONDITION: the joining node's clock is too far from the cluster's. 0: the node has not sent its time. */
enum code clocks_check_joiner(struct replica *replica, const char *name, int64_t clock_ms, struct err *err);

#endif
