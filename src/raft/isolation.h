/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_ISOLATION_H
#define RAFT_ISOLATION_H

#include <stdbool.h>
#include <stdint.h>

/* For a drill, members close their peer connections to each other for a while (docs/design/peers.md). Each member keeps
 * this only in memory, and it expires by the member's clock. Thread-safe. */

enum {
	ISOLATION_MIN_S = 15, /* a node counts as leaderless after 10 s */
	ISOLATION_MAX_S = 300,
	ISOLATION_DELAY_MS = 1000, /* from the request to the cut, so that all members can answer */
};

struct replica;

struct isolation {
	uint64_t member;          /* that is cut off; 0: all are */
	int64_t begin_ms, end_ms; /* clock_boot_ms; end_ms 0: there is no isolation */
	int64_t end_s;            /* Unix time, for people */
	char author[256];
};

bool isolation_begin(struct replica *replica, uint64_t member, int64_t seconds,
		     const char *author);                           /* false: one runs */
void isolation_end(struct replica *replica, const char *cause);     /* does nothing if none runs */
bool isolation_get(struct replica *replica, struct isolation *out); /* false: none runs. `out` may be NULL */

/* The link event `is_cut`. */
bool isolation_cuts(void *replica, uint64_t member, bool has_dialed);

#endif
