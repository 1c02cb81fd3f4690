/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_AUTOPILOT_INSIDE_H
#define RAFT_AUTOPILOT_INSIDE_H

/* Shared by the files that change the members' roles. Everything runs on the raft loop unless it says otherwise.
 *
 *   autopilot_policy.c   decides
 *   autopilot.c          the leader's task: observes the members and writes the decisions into the table of members
 *   autopilot_reports.c  the members' zones and settings, and the status
 *   reconcile.c          makes the Raft configuration follow the table */

#include "raft/autopilot.h"
#include "raft/autopilot_policy.h"
#include "raft/replica_inside.h"

enum { REFUSAL_MAX = 256 };

/* What this node knows about one member. */
struct autopilot_record {
	uint64_t id;

	/* written on the raft loop under the replica's lock */
	bool reported;
	char zone[CONFIG_ZONE_MAX + 1];
	struct config_autopilot settings;
	char refusal[REFUSAL_MAX]; /* why the leader has not promoted it */

	/* the leader's; reset in each term */
	struct member_timers timers;
	int64_t refused_since_ms; /* 0: its promotion has not been refused */
	bool refusal_logged;
	uint64_t logged_blocker; /* the failed voter that the log has named */
	bool promote_now;        /* by an operator's order: it does not wait to replace a failed voter */
};

struct autopilot {
	struct autopilot_record records[CONF_MAX];
	char zone[CONFIG_ZONE_MAX + 1]; /* of this node, under the replica's lock */
	uint64_t term;                  /* in which the timers run; 0: this node does not lead */
	int64_t observed_ms;
	bool planning;          /* a MemberPlan with roles is being proposed */
};

/* autopilot_reports.c */
void autopilot_init(struct replica *replica);
Pb__AutopilotReport *autopilot_report(struct replica *replica, struct arena *arena);
void autopilot_take_report(struct replica *replica, uint64_t member, const Pb__AutopilotReport *report); /* or NULL */
/* NULL if no present member has this id. Not under the lock. */
struct autopilot_record *autopilot_record(struct replica *replica, uint64_t id);
void autopilot_set_refusal(struct replica *replica, uint64_t id, const char *reason);
/* On the raft loop or under the lock: */
bool autopilot_is_active(const struct replica *replica);
enum code autopilot_check_active(const struct replica *replica, struct err *err); /* names a member that is too old */
struct config_autopilot autopilot_leader_settings(const struct replica *replica);
/* From any thread, not under the lock: */
int64_t autopilot_paused_until_ms(struct replica *replica);            /* 0: not paused */
enum code autopilot_require(struct replica *replica, struct err *err); /* fails without a cluster, or if inactive */

/* autopilot.c */
void autopilot_start(struct replica *replica);
bool autopilot_leads(const struct replica *replica); /* and has committed an entry in its term */
/* The cluster as the leader sees it. The zones are valid until the task waits. */
void autopilot_describe(struct replica *replica, struct policy_cluster *out);
/* A voter that cannot replicate, as this node sees it; NULL if there is none. */
const Pb__Member *autopilot_failed_voter(struct replica *replica);
/* In a task of the leader: writes a decision that changes roles into the table. `reason` is for the log, and
 * `author` for the history. */
enum code autopilot_plan(struct replica *replica, struct policy_decision decision, const char *reason,
			 const Pb__Author *author, struct err *err);

/* reconcile.c */
void reconcile_start(struct replica *replica);

#endif
