/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_ROLLOUT_H
#define DAEMON_ROLLOUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Decides when this member restarts for new shared settings (docs/design/settings.md). Pure: no clock, file or socket.
 *
 *   APPLIED -> CHECKING -> WAITING <-> ANNOUNCED -> RESTARTING -> TRIAL -> APPLIED
 *                  \-> FAILED <--------- with the previous settings ---/
 *
 * A member announces its restart with a unique ticket. Each other member accepts one ticket at a time, and keeps it on
 * disk until that member is back. A restart needs the acceptance of all running members, which must include a majority.
 * So a member that does not return halts the rollout, even after its removal. */

enum rollout_phase {                  /* members exchange these numbers */
		     ROLLOUT_UNKNOWN, /* the member has not reported */
		     ROLLOUT_APPLIED, /* it needs no restart */
		     ROLLOUT_CHECKING,
		     ROLLOUT_WAITING,
		     ROLLOUT_ANNOUNCED,
		     ROLLOUT_RESTARTING,
		     /* it has started with the new settings, but has not served with them, and has not saved them */
		     ROLLOUT_TRIAL,
		     ROLLOUT_FAILED,
};

enum { ROLLOUT_ATTEMPTS = 2 }; /* one crash during a restart can have another cause */

/* The caller stores this part before it reports the state, or performs the action. */
struct rollout_record {
	uint64_t awaited, accepted; /* another member and its ticket; 0: none */
	uint64_t tried, attempts;   /* the last change for which this member has restarted, and how often */
	uint64_t was_out;           /* it could not serve before that restart either */
};

struct rollout {
	enum rollout_phase phase;
	uint64_t ticket; /* while ANNOUNCED or RESTARTING */
	struct rollout_record record;
};

/* Another member, by its last report. */
struct rollout_peer {
	uint64_t id, ticket, accepted;
	enum rollout_phase phase;
	bool is_voter, is_up, serves;
	bool is_current; /* it has seen the same stored settings */
	bool is_absent;  /* it is down, and has had enough time for a restart */
};

enum rollout_check { ROLLOUT_UNCHECKED, ROLLOUT_PASSED, ROLLOUT_REFUSED };

struct rollout_facts {
	uint64_t self, new_ticket;
	uint64_t change;          /* identifies the settings for which this member must restart; 0: none */
	enum rollout_check check; /* of that change */
	bool is_confirmed;        /* by a leader, so `change` does not come from an outdated state */
	bool is_voter, serves, is_stopping;
	bool is_returning;  /* it could serve, but applies the settings first */
	bool may_stop;      /* the leader's answer to the previous step */
	bool was_refused;   /* the previous step has asked the leader in vain */
	bool trial_is_over; /* by the clock */
	bool must_retry;    /* an administrator has repeated the command */
	const struct rollout_peer *peers;
	size_t n_peers;
};

enum rollout_action {
	ROLLOUT_NOTHING,
	ROLLOUT_CHECK,
	ROLLOUT_ASK_LEADER,
	ROLLOUT_RESTART,
	ROLLOUT_SAVE,      /* the settings of the trial */
	ROLLOUT_FALL_BACK, /* restart with the saved settings */
};

enum rollout_obstacle {
	OBSTACLE_NONE,
	OBSTACLE_TURN,    /* the member restarts first, or is not back yet */
	OBSTACLE_SILENCE, /* it has yet to check the settings, or to accept the ticket */
	OBSTACLE_FAILURE, /* it cannot use the settings */
	OBSTACLE_REMOVAL, /* it was removed before it came back */
	OBSTACLE_MAJORITY,
};

struct rollout_step {
	struct rollout next;
	enum rollout_action action;
	enum rollout_obstacle obstacle;
	uint64_t member; /* that the obstacle is about */
	bool is_blocked; /* waiting will not help, so the member serves with its old settings */
};

struct rollout_step rollout_step(struct rollout now, const struct rollout_facts *facts);

#endif
