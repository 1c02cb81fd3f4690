/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_MEMBER_ACTIONS_H
#define RAFT_MEMBER_ACTIONS_H

#include "raft/membership/membership.h"
#include "raft/replica_inside.h"

/* The effects of the leader's decisions. Only member_task.c calls these functions. */

/* Waits until the action is complete, or until this node has lost leadership. `request` has the author for the
 * history, and the caller's right. It is NULL for the autopilot, and is read only before the first wait. */
enum code member_actions_perform(struct replica *replica, const struct membership_state *state,
				 struct membership_step step, const Pb__NameRequest *request, struct err *err);
/* Writes the members' zones into the member table. True if that has changed the table. */
bool member_actions_record_zones(struct replica *replica, const struct membership_state *state, struct arena *arena);
/* Publishes and logs why learners have had no vote for a while. */
void member_actions_report_learners(struct replica *replica, const struct membership_state *state, struct arena *arena);

#endif
