/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_MEMBERSHIP_MEMBERSHIP_H
#define RAFT_MEMBERSHIP_MEMBERSHIP_H

#include "base/arena.h"
#include "base/err.h"
#include "config/config.h"
#include "raft/consensus/conf.h"

/* The rules of membership (docs/design/membership.md). membership_decide answers every request about who votes, who
 * leads and who may stop. This directory is pure: it has no clock, lock or socket, and it remembers nothing. */

/* --- the state --- */

enum member_role { ROLE_VOTER, ROLE_SPARE, ROLE_SIGNER, ROLE_REMOVED }; /* in the member table */
enum member_seat { SEAT_NONE, SEAT_NONVOTER, SEAT_VOTER };              /* in the Raft configuration */

enum member_condition {
	CONDITION_UNREACHABLE,
	CONDITION_STALLED,   /* it answers, but it does not store the log */
	CONDITION_UNHEALTHY, /* it stores the log, and has another problem */
	CONDITION_HEALTHY,
};

/* How long the leader has seen a member in its present condition. All zero when a leader's term begins. */
struct member_timers {
	int64_t failed_ms;  /* unable to replicate without interruption */
	int64_t healthy_ms; /* healthy without interruption */
	int64_t silent_ms;
};

struct member_state {
	uint64_t id;
	uint64_t replaces; /* the spare whose vote it takes or has taken, or 0 */
	const char *name;
	const char *zone; /* "": none */
	enum member_role role;
	enum member_seat seat;

	enum member_condition condition;
	const char *problem; /* a sentence about the member, unless it is healthy */
	unsigned cut_from;   /* the set of members that it cannot reach */
	bool stopping;       /* it has announced that it will exit */
	bool may_recover;    /* it has no problem, or one that is recent enough to wait for */

	/* Only the leader's task knows these. */
	bool unconfirmed;           /* it has not answered the probe */
	unsigned unconfirmed_links; /* the set of members that it has not reached since the probe began */
	const char *error; /* why the last action on it failed, until that action is due again; otherwise NULL */
	struct member_timers timers;
};

/* A set of members is a bit set of their places in `members`. */
struct membership_state {
	struct member_state members[2 * CONF_MAX]; /* a removed member is listed for as long as it has a seat */
	unsigned n;
	const struct member_state *leader; /* NULL: there is none */
	bool changing;                     /* the Raft configuration is not committed */

	struct config_autopilot settings;
	bool paused; /* the autopilot must not begin a change */
};

#define EACH_MEMBER(member, state)                                                                                     \
	for (const struct member_state *member = (state)->members; member < (state)->members + (state)->n; member++)

static inline unsigned member_bit(const struct membership_state *state, const struct member_state *member)
{
	return 1u << (member - state->members);
}

static inline bool member_replicates(const struct member_state *member)
{
	return member->condition >= CONDITION_UNHEALTHY;
}

/* The only definition of a member that may count toward a quorum. */
static inline bool member_works(const struct member_state *member)
{
	return member_replicates(member) && !member->stopping && member->role != ROLE_REMOVED;
}

const struct member_state *membership_find(const struct membership_state *state, uint64_t id); /* or NULL */
unsigned membership_failed_voters(const struct membership_state *state); /* the set of those that do not work */
/* How many more voters can fail, whichever they are, before the quorum is lost. */
unsigned membership_survives(const struct membership_state *state);
/* Would the voters in this set be a majority, if they all worked? */
bool membership_is_majority(const struct membership_state *state, unsigned set);

/* Adds an observation, `elapsed_ms` after the previous one. A long gap counts only in part, because the leader may have
 * been frozen. The time in which the member receives a snapshot does not count as failed. */
void member_timers_advance(struct member_timers *timers, enum member_condition condition, int64_t silent_ms,
			   bool receives_snapshot, int64_t elapsed_ms);

/* --- the decision --- */

enum request_kind {
	REQUEST_REMOVE,
	REQUEST_PROMOTE,
	REQUEST_DEMOTE,
	REQUEST_REPLACE,
	REQUEST_TRANSFER,
	REQUEST_STEP_DOWN,
	REQUEST_STOP,     /* may the member stop now? It never waits for a member. */
	REQUEST_ALIGN,    /* make the member's seat match its role */
	REQUEST_MAINTAIN, /* the leader's own request: align all members, then run the autopilot */
};

struct membership_request {
	enum request_kind kind;
	uint64_t member;     /* REQUEST_TRANSFER: 0 selects the best voter */
	uint64_t successor;  /* REQUEST_REPLACE: 0 selects the best candidate */
	bool accepts_outage; /* REQUEST_STOP: also if the cluster has too few voters to tolerate any stop */
	bool started;        /* an earlier step was an action or STEP_PENDING */
};

enum step_kind {
	STEP_DONE,
	STEP_REFUSE,  /* nothing was changed */
	STEP_WAIT,    /* a refusal that may not hold in a moment */
	STEP_PROBE,   /* the members in `blamed` must first prove that they store the log */
	STEP_PENDING, /* accepted, and it needs other steps first */
	STEP_ABORT,   /* accepted, and since undone */

	/* Actions. They change the Raft configuration... */
	STEP_GROW, /* from one voter to two */
	STEP_ADD,
	STEP_GIVE_VOTE,
	STEP_TAKE_VOTE,
	STEP_DROP,
	/* ...the member table... */
	STEP_MARK_VOTER,
	STEP_MARK_SIGNER,
	STEP_MARK_REMOVED,
	STEP_PLAN, /* `member` is marked as a voter, and `other` (may be NULL) as a spare */
	/* ...or the leader. */
	STEP_TRANSFER,
	STEP_STEP_DOWN,
};

enum step_cause {
	CAUSE_NONE,
	CAUSE_NO_QUORUM, /* even without the change */
	CAUSE_CHANGING,
	CAUSE_UNKNOWN_MEMBER,
	CAUSE_QUORUM, /* `blamed` has the voters that do not count */
	CAUSE_UNFIT,  /* `member` does not work; NULL: no other voter does */
	CAUSE_TOO_FEW_VOTERS,
	CAUSE_IS_LEADER,
	CAUSE_NOT_VOTER,
	CAUSE_IS_VOTER,
	CAUSE_IS_SIGNER,
	CAUSE_NO_SPARE,
	CAUSE_SWAPPING,   /* `other`, if it is not NULL, loses its vote first */
	CAUSE_VOTER_DOWN, /* R11 */
	CAUSE_RESERVED,   /* the learner is kept as the replacement for a failed voter */
	CAUSE_TOLERANCE,  /* with a vote for `member`, the cluster would survive fewer failures */
	CAUSE_RETRYING,   /* see member->error */

	/* why the autopilot acts */
	CAUSE_FAILED,
	CAUSE_ZONE_MAJORITY,
	CAUSE_ROLL_BACK,
	CAUSE_VACANCY,
	CAUSE_SILENT,
};

struct membership_step {
	enum step_kind kind;
	enum step_cause cause;
	const struct member_state *member, *other;
	unsigned blamed;
};

static inline bool step_is_action(struct membership_step step)
{
	return step.kind >= STEP_GROW;
}

/* Returns the request's next step. The leader performs an action, and asks again with the new state. */
struct membership_step membership_decide(const struct membership_state *state, struct membership_request request);

/* Would the leader accept the request in this state, if its probe reveals no further problem? */
bool membership_accepts(const struct membership_state *state, struct membership_request request);

/* --- texts --- */

/* The error to report if this step is the last of the request. CODE_OK for STEP_DONE. */
enum code membership_error(const struct membership_state *state, struct membership_request request,
			   struct membership_step step, struct err *err);
/* The step's cause as a clause, such as "it is unreachable". */
const char *membership_cause(const struct membership_state *state, struct membership_step step, struct arena *arena);

/* Appends a sentence about removing the member to `remedy`, but only if the leader would accept that removal. `reader`
 * is the node at which the operator reads the remedy. */
const char *membership_advise_removal(const struct membership_state *state, uint64_t member, uint64_t reader,
				      const char *remedy, struct arena *arena);

#endif
