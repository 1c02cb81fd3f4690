/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LEADERSHIP_H
#define RAFT_LEADERSHIP_H

#include "raft/health.h"

/* Decides when a sick leader transfers leadership, and to which voter (docs/design/health.md). Pure, like health.c. */

/* What the leader remembers between two decisions. It starts as all zeros with each term. */
struct leadership {
	int64_t sick_since_ms; /* a better leader has been available since then; 0: there is none */
	int64_t retry_ms;      /* no transfer before then */
	int64_t calm_since_ms; /* slowness is tolerated since then; 0: it is not */
	int64_t slow_ms;       /* when this leader was last slower than another voter would be */
};

struct handover {
	uint64_t to;                 /* 0: keep leading */
	enum health_problem problem; /* the reason */
	bool for_slowness;           /* the reason is a comparison, which leadership itself may have caused */
};

/* The leader calls this with each new assessment. It is the member that is marked `self`. */
struct handover leadership_decide(struct leadership *state, const struct health *health, int64_t now_ms);

#endif
