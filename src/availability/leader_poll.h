/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_LEADER_POLL_H
#define AVAILABILITY_LEADER_POLL_H

#include "availability/member_probe.h"

/* Asks the other members whether they have contact with a leader (availability.md V3). If one has and this node has
 * not, this node is partitioned from its peers, and its clients can use that member instead. */
struct leader_poll;

struct leader_poll *leader_poll_new(struct server *server); /* `server` must outlive it */
void leader_poll_free(struct leader_poll *poll);            /* after its loop has stopped; NULL is fine */

/* Call this repeatedly, on one loop, while this node has no leader. It starts a round of probes every 2 s. */
void leader_poll_request(struct leader_poll *poll);

/* On that loop: the latest time (clock_mono_ms) at which a leader confirmed another member as current; 0: none. */
int64_t leader_poll_confirmed_ms(const struct leader_poll *poll);

/* From any thread: the member's last result as text, in the arena. NULL: it has not been asked lately. */
const char *leader_poll_result(struct leader_poll *poll, uint64_t member, struct arena *arena, bool *has_failed);

/* Describes the response to a probe that was sent at `asked_ms`. Returns the local time at which a leader confirmed
 * that member, or 0 if the response does not count. */
int64_t leader_poll_evaluate(const struct replica_cluster *here, const Pb__ClusterLed *answer, int64_t asked_ms,
			     char text[MEMBER_PROBE_TEXT]);

#endif
