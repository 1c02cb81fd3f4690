/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_HEALTH_H
#define RAFT_HEALTH_H

#include <stdbool.h>
#include <stdint.h>

/* The health of one member, as this node sees it. */
struct member_health {
	bool healthy;      /* the member has no problem at all */
	bool replicates;   /* it answers, follows the current leader and stores the log, so it can be part of a quorum */
	int64_t silent_ms; /* since its last answer, or since this process started if it has never answered */
	int64_t lag_ms;    /* the age of the oldest committed entry that it has not applied */
};

#endif
