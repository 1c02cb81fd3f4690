/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_AUTOPILOT_H
#define RAFT_AUTOPILOT_H

#include "raft/replica.h"

/* The autopilot lets a cluster repair itself: the leader gives the vote of a failed voter to a spare or to a waiting
 * learner (docs/cluster.md). It is inactive until every member's row announces FEATURE_THIRD, because an older member
 * would drop the role `spare` and promote that member. */

struct autopilot_member {
	uint64_t id;
	const char *name, *zone, *software;
	bool too_old; /* it keeps the autopilot inactive */
	bool votes, waits; /* waits: it is meant to vote and has no vote yet */
	bool replicates;
	const char *refusal; /* why the leader has not promoted it; "": no reason is known */
	bool has_settings;
	struct config_autopilot settings;
};

struct autopilot_status {
	bool active;
	int64_t paused_until_ms;          /* Unix time; 0: not paused */
	struct config_autopilot settings; /* the leader's if they are known, else this node's */
	const char *settings_of;          /* the name of that member */
	struct autopilot_member *members; /* without removed members */
	size_t n;
};
/* As this node sees it, from any thread. Needs a cluster {} block. */
void autopilot_status(struct replica *replica, struct arena *arena, struct autopilot_status *out);

/* Gives the vote of `name` to `successor` ("": the best candidate), and waits for the end of the swap. *chosen is the
 * successor's name. The leader cannot be replaced. From a task, on any member. */
enum code autopilot_replace(struct replica *replica, const char *name, const char *successor, const Pb__Author *author,
			    int64_t deadline_ms, struct arena *arena, const char **chosen, struct err *err);

/* No new automatic change begins until then (Unix time); 0 resumes. From a task, on any member. */
enum code autopilot_pause(struct replica *replica, int64_t until_ms, int64_t deadline_ms, struct err *err);

/* The zone that the platform reports for this node; a configured zone takes precedence. From any thread. */
void autopilot_set_zone(struct replica *replica, const char *zone);

#endif
