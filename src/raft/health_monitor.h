/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_HEALTH_MONITOR_H
#define RAFT_HEALTH_MONITOR_H

#include "base/arena.h"
#include "raft/health.h"

#include "peer.pb-c.h"

/* Connects the health model to a running replica: measures this node, assembles the model's input, logs changes, and
 * transfers leadership when the model says so. */
struct replica;

void health_monitor_init(struct replica *replica);

/* On the raft loop, once for each round of reports. `late_ms` is how late the round began. */
void health_monitor_tick(struct replica *replica, int64_t late_ms);

/* Under the replica's lock: the current assessment of all members that are not removed. */
void health_monitor_assess(struct replica *replica, struct health *out);

/* This node's report for another member, and that member's answer as a report. */
Pb__MemberHealth *health_monitor_report(struct replica *replica, struct arena *arena);
void health_report_decode(const Pb__MemberHealth *from, struct health_report *out);

/* On the raft loop: the verdict of the last tick. */
bool health_monitor_was_healthy(const struct replica *replica, uint64_t member);

#endif
