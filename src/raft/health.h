/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_HEALTH_H
#define RAFT_HEALTH_H

#include "raft/consensus/conf.h"

#include <stdbool.h>
#include <stdint.h>

/* The health model (docs/design/health.md). Every member reports its own progress and its links to the others four
 * times a second. health_assess turns these reports into one verdict for each member and each link. Status, metrics,
 * leadership and repair all use that verdict. This module is pure: it has no clock, lock or socket. */

enum { HEALTH_REPORT_MS = 250, HEALTH_REASON_MAX = 128 };

/* A duration that stands for "no answer" or "not measured". Sums of a few do not overflow. */
enum { HEALTH_NEVER_MS = 1000 * 1000 * 1000 };

/* Causes come before their symptoms, and a member is given the first problem that applies. The numbers go
 * on the wire. */
enum health_problem {
	HEALTH_OK,
	HEALTH_UNREACHABLE,
	HEALTH_DISK_STALLED,
	HEALTH_APPLY_STALLED,
	HEALTH_SIGNING_STALLED,
	HEALTH_RECOVERING,
	HEALTH_SLOW_DISK,
	HEALTH_SLOW_CPU,
	HEALTH_SLOW_NETWORK,
	HEALTH_NOT_FOLLOWING,
	HEALTH_LAGGING,
	HEALTH_OUT_OF_SERVICE,
	/* minor: the member can still lead, vote and serve */
	HEALTH_LOG_STALLED,
	HEALTH_LOG_FAILING,
	HEALTH_PACKET_LOSS,
	/* of a link between two members that are otherwise fine */
	HEALTH_LINK_DOWN,
	HEALTH_LINK_SLOW,
	HEALTH_LINK_LOSSY,
	HEALTH_PROBLEMS
};

/* The packets on a link during the last LOSS_WINDOW_S seconds. */
enum { LOSS_WINDOW_S = 15 };
struct health_loss {
	int64_t sent, lost;
	unsigned seconds;  /* in how many of these seconds a packet was lost */
	unsigned missed_s; /* how many of them lie before the start of the count */
};

/* A member's view of its connection to another member. */
struct health_link {
	uint64_t member;
	int64_t silent_ms;   /* since the last answer; HEALTH_NEVER_MS without a connection */
	int64_t rtt_ms;      /* the recent round-trip time, without its outliers */
	int64_t rtt_peak_ms; /* a pessimistic estimate of the same */
	/* its verdict on that member, for observers that cannot reach the member themselves */
	enum health_problem problem;
	int64_t measured_ms;
	struct health_loss loss; /* of the packets that this member sent */
	int64_t unproven_ms;     /* since full packets last passed in both directions */
};

/* Members that stop at the same time tell each other whether they still count toward the quorum. The numbers are part
 * of the peer protocol. */
enum departure {
	DEPARTURE_NONE,
	DEPARTURE_HOLDING, /* it is stopping, but keeps voting until it announces DEPARTURE_EXITING */
	DEPARTURE_EXITING,
};

/* What a member says about itself. */
struct health_report {
	uint64_t stored;                                   /* the last log index on its disk */
	int64_t disk_wait_ms, apply_wait_ms, sign_wait_ms; /* the age of the oldest unfinished operation */
	int64_t sync_ms;                                   /* what a synced write usually takes */
	int64_t cpu_delay_ms;                              /* how late a quarter of its timers fire */
	int64_t confirmed_ms;                              /* since a leader confirmed that its state is current */
	int64_t handed_over_ms;                            /* since it gave up leadership for being slow */
	int64_t agents;                                    /* its connections of agents; -1: it does not say */
	bool recovering;                                   /* it lost log entries, and must not vote yet */
	bool key_process_down;                             /* the cause of sign_wait_ms */
	bool log_stalled;                                  /* the reader or the disk of its log output blocks */
	char log_failure[HEALTH_REASON_MAX];               /* why its log output fails; empty if it works */
	char out_of_service[HEALTH_REASON_MAX];            /* why it does not serve agents; empty if it does */
	enum departure departure;
	struct health_link links[CONF_MAX];
	unsigned n_links;
};

/* A comparison with other members flickers. So a member counts as slow only after it has seemed slow for a while, and
 * then until it has not for a while. Starts as all zeros. */
struct slowness {
	enum health_problem problem; /* HEALTH_OK while it does not count */
	int64_t measured_ms;
	int64_t first_ms, last_ms; /* when it seemed slow, without a long gap */
	int64_t proven_ms;         /* the last of those times at which the suspicion was not weak */
};

/* A member's last report, and what the observer adds to it. */
struct health_member {
	uint64_t id;
	bool self, voter;
	bool connected;       /* the observer's connection to the member is open */
	int64_t silent_ms;    /* the age of the report */
	int64_t unled_ms;     /* how long the member has not followed the observer's leader */
	int64_t lag_ms;       /* the age of the oldest committed entry that it has not applied */
	int64_t store_lag_ms; /* the age of the oldest committed entry that it has not stored */
	struct slowness slowness;
	struct health_report report;
};

/* The health of one member, as this node sees it. */
struct member_health {
	bool healthy;      /* it answers, and has no problem or only a minor one */
	bool replicates;   /* it answers, follows the current leader and stores the log, so it can be in a quorum */
	bool is_weak;      /* for a suspicion of HEALTH_SLOW_NETWORK: one of the member's links is good */
	int64_t silent_ms; /* since its last answer, or since this process started if it has never answered */
	int64_t lag_ms;    /* the age of the oldest committed entry that it has not applied */
	enum health_problem problem;
	int64_t measured_ms; /* the duration that shows the problem */
	struct health_loss loss; /* for HEALTH_PACKET_LOSS: of a link that shows it */
};

/* A link as the members on both sides see it. */
struct link_health {
	int64_t silent_ms, rtt_ms, rtt_peak_ms;
	struct health_loss loss;
	enum health_problem problem;
};

/* The arrays are indexed by a member's place in `members`. */
struct health {
	/* filled in by the caller */
	int64_t election_ms;
	unsigned voters; /* in the Raft configuration */
	struct health_member members[CONF_MAX];
	unsigned n;

	/* filled in by health_assess */
	struct member_health verdicts[CONF_MAX];
	struct member_health suspicions[CONF_MAX];    /* the slowness that the reports show at this moment */
	struct link_health links[CONF_MAX][CONF_MAX]; /* symmetric */
};

void health_assess(struct health *health);
void slowness_update(struct slowness *slowness, const struct member_health *suspicion, int64_t now_ms);

static inline bool health_is_slowness(enum health_problem problem)
{
	return problem == HEALTH_SLOW_DISK || problem == HEALTH_SLOW_CPU || problem == HEALTH_SLOW_NETWORK;
}

static inline bool health_is_minor(enum health_problem problem)
{
	return problem == HEALTH_LOG_STALLED || problem == HEALTH_LOG_FAILING || problem == HEALTH_PACKET_LOSS;
}

int health_index(const struct health *health, uint64_t member); /* -1: not a member */
unsigned health_cut_from(const struct health *health, unsigned i); /* a bit set of the members that it cannot reach */
/* Should the member stop serving agents, because its disk has stalled and another member can serve them? */
bool health_should_withdraw(const struct health *health, unsigned i);

/* An operation that takes longer than this has stalled. */
int64_t health_stall_ms(const struct health *health);
/* A difference in latency below this is not worth acting on. */
int64_t health_margin_ms(const struct health *health);
/* "Much slower" is this many times slower. */
enum { HEALTH_FACTOR = 3 };

#endif
