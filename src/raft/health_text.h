/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_HEALTH_TEXT_H
#define RAFT_HEALTH_TEXT_H

#include "base/arena.h"
#include "base/problem.h"
#include "raft/replica.h"

/* What operators read about a problem, in status and in the log. */

enum problem_kind health_kind(enum health_problem problem); /* its remedy never changes the cluster */
/* The stable name of a problem in JSON and in metrics, such as "disk_stalled". */
const char *health_code(enum health_problem problem);

/* "n2 has a stalled disk: a write has been waiting for 4.2 s". `i` is the member's place in `health`. */
const char *health_member_text(const struct health *health, unsigned i, const char *name, struct arena *arena);
const char *health_link_text(const struct link_health *link, const char *name, const char *other_name,
			     struct arena *arena);
/* membership_advise_removal, except that a pod leaves the cluster through the replacement of its claim. */
const char *health_advise_removal(const struct membership_state *state, uint64_t member, uint64_t reader,
				  const char *remedy, struct arena *arena);
/* The remedy for the member's problem. It also names the member's removal, if the leader would accept that. */
const char *health_member_remedy(const struct replica_cluster *cluster, const struct replica_member *member,
				 struct arena *arena);

#endif
