/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_AVAILABILITY_H
#define AVAILABILITY_AVAILABILITY_H

#include "base/err.h"
#include "base/loop.h"
#include "grpc/epoch.h"
#include "server/server.h"

/* May this node answer? (availability.md "States", "Calls".) A server without a cluster {} block always may.
 *
 *   From         To      When
 *   OUT          LED     it has contact with a leader, which has confirmed that its state is current
 *   LED          ALONE   it has had no leader for 10 s, has budget left, and no other member has a leader
 *   ALONE        LED     it has contact with a leader again
 *   LED          OUT     its state is stale
 *   LED, ALONE   OUT     it has had no authority or no budget for 10 s, or only other members have a leader
 *
 * A leader that has gone is waited for: until 10 s are over a node stays what it was, and calls wait. */
enum node_state { NODE_OUT, NODE_LED, NODE_ALONE };

/* --- The rules, pure: no clock, no file, no socket. --- */

struct availability_facts { /* what the node sees of itself at one moment */
	int64_t mono_ms, boot_ms, wall_ms;
	bool hears_leader; /* or is it */
	bool removed; /* no member any more */
	bool installing; /* takes a copy of the state */
	bool stalled;    /* its disk hangs, and another member is healthy */
	bool awaits_settings; /* it has yet to apply shared settings that it has missed */
	bool can_sign;  /* has authorities that agents can know */

	/* mono_ms: when a leader last confirmed another member as current, by the words of that one; 0: it is not known */
	int64_t others_led_ms;
};

struct availability_machine {
	int64_t max_staleness_ms;
	enum node_state state;
	const char *why; /* it is OUT: a constant */
	bool open;       /* the TCP port: follows the state, but goes out and back at most once in 30 s */

	/* The state of this replica was current at that moment: the beginning of the last round that a quorum
	 * confirmed. */
	int64_t fresh_boot_ms; /* 0: not in this process */
	int64_t fresh_wall_ms; /* 0: never since it joined */

	int64_t heard_ms;          /* of the last step that heard a leader; at the start that of the first step */
	bool knows_leader;         /* it had contact with a leader at the last step or shortly before */
	int64_t stepped_ms;        /* of the last step */
	int64_t stale_since_ms;    /* see availability_machine_is_stale; -1: it is not */
	int64_t unusable_since_ms; /* without authority or budget; -1: it is not */
	int64_t closed_ms;         /* when the port was last closed; -1: never */
	int64_t progress_ms;       /* when a leader last confirmed any member, as far as this node knows */
	int64_t futile_since_ms;   /* since when it has had a leader that confirms no member; 0: it has not */
	bool cannot_commit;        /* that has lasted, so the leader counts as absent */
	bool begun;
	bool leaderless; /* no leader for 10 s: not worth waiting for */
	bool others_led; /* another member has had contact with a leader since this node lost it */

	int64_t steps_without_leader; /* in a row; a pause of any length counts as one step */
};

void availability_machine_init(struct availability_machine *machine, int64_t max_staleness_ms, int64_t fresh_wall_ms);
void availability_machine_step(struct availability_machine *machine, const struct availability_facts *facts);
/* A confirmed read that began then has come back. */
void availability_machine_fresh(struct availability_machine *machine, int64_t boot_ms, int64_t wall_ms);
/* How long ago that was, by the clock that says the longer time; INT64_MAX: never, or a clock went back over a restart.
 */
int64_t availability_machine_age_ms(const struct availability_machine *machine, int64_t boot_ms, int64_t wall_ms);
/* There is a leader, yet it has not confirmed this node's state for so long that the node must assume it has missed
 * changes. This needs no further step, so it also holds while the loop that steps the machine is blocked. */
bool availability_machine_is_stale(const struct availability_machine *machine, int64_t boot_ms, int64_t wall_ms);

/* --- The node. Reading is thread-safe and cheap; NULL is a server without other members. --- */

struct availability;

/* Reads what the budget was: data_dir/node/budget, and opens server->renewals, which it closes. `server` must outlive it. */
enum code availability_open(struct server *server, struct availability **out, struct err *err);
void availability_close(struct availability *self); /* after the loop of availability_run has ended. NULL is fine */
OWNABLE_STRUCT(availability, availability_close)

/* Keeps it up on this loop from now on. `can_sign`: can anything be signed for agents and shown to them? `port(ctx, open)` is called in a task of the loop, first with true, whenever
 * the port is to be opened or closed; false: it could not be opened (said in the log), try again. */
typedef bool availability_port_fn(void *ctx, bool open);
void availability_run(struct availability *self, struct loop *loop, bool (*can_sign)(const struct server *server), availability_port_fn *port, void *ctx);

void availability_stop(struct availability *self); /* on the loop: `port` is not called any more. NULL is fine */

/* Led, and a leader's round confirmed it as current: *ago_ms since that one began. */
bool availability_is_led(const struct availability *self, int64_t *ago_ms);
/* What another member said when this node, which hears no leader, asked it at its API port (V3); NULL: it was not asked. */
const char *availability_asked(const struct availability *self, uint64_t member, struct arena *arena, bool *has_failed);
/* Why this node cannot reach the API address of another member that is up and holds its port; NULL: nothing is known against it. */
const char *availability_unreachable(const struct availability *self, uint64_t member, struct arena *arena);

/* For calls on the TCP port, because it is read before that port opens. */
struct epoch availability_epoch(const struct availability *self);

bool availability_others_are_led(const struct availability *self); /* see availability_machine.others_led */
enum node_state availability_now(const struct availability *self);
bool availability_serves(const struct availability *self); /* Led or Alone, and its API port is open */
bool availability_is_leaderless(const struct availability *self);    /* no leader for 10 s: calls that need one do not wait */
bool has_no_cluster(const struct availability *self);        /* no cluster {} block: nobody to ask */
int64_t availability_stale_s(const struct availability *self);       /* since when nobody has confirmed what stands here */
int64_t availability_budget_left_s(const struct availability *self); /* how long it goes on without a leader; 0: over */

/* May a yes rest on this replica alone? False: the state is stale, the budget is over, or none is given
 * (max_staleness = "0s"). */
bool availability_may_say_yes(const struct availability *self);

/* Whether a leader elsewhere may have acknowledged a change that this node lacks (V6). */
bool availability_may_be_outdated(const struct availability *self);

/* A confirmed read has come back that began then (clock_boot_ms, clock_wall_ms). */
void availability_fresh(struct availability *self, int64_t boot_ms, int64_t wall_ms);

/* UNAVAILABLE "no leader: 1 of 3 voters reachable from 'n1' (n2: connection refused, ...)". */
enum code availability_no_leader(const struct server *server, struct err *err);
/* UNAVAILABLE "node 'n3' is out of service: ..." */
enum code availability_refuse(const struct server *server, struct err *err);
/* Should agents come here? UNAVAILABLE, and why not. */
enum code availability_check(const struct server *server, struct err *err);

/* While this is set, availability_check also fails until a leader has confirmed this node's state for the first time
 * since the start. availability_awaits_leader: that confirmation is required and still missing. */
void availability_require_leader(struct availability *self, bool required);
bool availability_awaits_leader(const struct availability *self);

struct availability *availability_for_test(struct server *server, enum node_state now); /* stays so; availability_close */
void availability_force(struct availability *self, enum node_state now);

/* Whether the node has contact with a leader that can commit. From any thread. */
bool availability_has_leader(const struct server *server);

#endif
