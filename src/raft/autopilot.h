/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_AUTOPILOT_H
#define RAFT_AUTOPILOT_H

#include "raft/replica.h"

#include "peer.pb-c.h"

/* The autopilot lets a cluster repair itself: the leader gives the vote of a failed voter to a spare or to a waiting
 * learner (docs/operate/autopilot.md). */

/* From any thread: */
int64_t autopilot_paused_until_ms(struct replica *replica); /* Unix time; 0: not paused */
/* The zone that the platform reports for this node; a configured zone takes precedence. */
void autopilot_set_zone(struct replica *replica, const char *zone);
void autopilot_set_kubernetes_node(struct replica *replica, const char *name);
/* No new automatic change begins until then (Unix time); 0 resumes. From a task, on any member. */
enum code autopilot_pause(struct replica *replica, int64_t until_ms, const Pb__CallerRight *right, int64_t deadline_ms,
			  struct err *err);

/* On the Raft loop: */
struct member_report;
unsigned autopilot_max_voters(const struct replica *replica); /* the leader's setting; 0: no limit */
Pb__AutopilotReport *autopilot_report(struct replica *replica, struct arena *arena);
void autopilot_take_report(struct member_report *member, const Pb__AutopilotReport *report); /* under the lock */
void autopilot_take_refusals(struct replica *replica, const Pb__AutopilotReport *report);    /* from the leader */
void autopilot_set_refusal(struct replica *replica, uint64_t id, const char *reason);
/* Adds the zones that differ from the member table, and returns whether the plan should be proposed. The table keeps
 * the zones, so that every leader knows the zone of a member that is down. */
bool autopilot_plan_zones(struct replica *replica, struct arena *arena, Pb__MemberPlan *plan);

#endif
