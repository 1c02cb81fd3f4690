/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_HEALTH_TEXT_H
#define RAFT_HEALTH_TEXT_H

#include "base/arena.h"
#include "raft/health.h"

/* What operators read about a problem, in status and in the log. */

/* The stable name of a problem in JSON and in metrics, such as "disk_stalled". */
const char *health_code(enum health_problem problem);

/* "n2 has a stalled disk: a write has been waiting for 4.2 s". `i` is the member's place in `health`. */
const char *health_member_text(const struct health *health, unsigned i, const char *name, struct arena *arena);
/* The same for a voter that health_has_quorum_without did not count, although it may have no known problem. */
const char *health_unusable_text(const struct health *health, unsigned i, const char *name, struct arena *arena);
const char *health_link_text(const struct link_health *link, const char *name, const char *other_name,
			     struct arena *arena);
/* `name` is the member that the remedy may suggest to remove. Pass NULL without quorum, which a removal needs. */
const char *health_remedy(enum health_problem problem, const char *name, struct arena *arena);

#endif
