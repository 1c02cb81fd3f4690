/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_UPLINK_INSIDE_H
#define AGENT_SYNC_UPLINK_INSIDE_H

#include "agent/sync/uplink.h"
#include "base/condition.h"
#include "base/task.h"
#include "grpc/h2_client.h"

/* How long the servers may take for a method, learned from their answers (silence.c). */
struct allowance {
	struct allowance *next;
	const struct method *method;
	int64_t ms;
};

struct uplink {
	const struct config *config;
	struct conn_pool *pool;
	const Pb__Bundle *const *trusted;
	struct tls_context *tls;
	struct identity *identity;
	struct h2_client *client; /* that takes calls, or is about to; NULL: none */
	uint64_t n_clients;       /* so far: tells this one from earlier ones */
	unsigned turn;            /* which address is tried first */
	bool is_connecting, is_open;
	struct dialing *dialing;
	int fd;
	struct condition news;
	struct err why; /* the last try has failed */
	char address[96];    /* of `client` */
	size_t n_places;     /* addresses at the last lookup */
	uint64_t generation; /* see uplink_generation */
	bool connects_slowly; /* the last connection took long, so the next one gets more time at once */
	int64_t moves_paid_ms; /* rate limit of uplink_avoid: all moves so far are paid off by then */

	/* silence.c */
	struct link exchanges;
	struct allowance *allowances;
	int64_t ping_interval_ms;
	bool is_watching;
	int64_t next_look_ms;
	struct condition look_now;
};

struct exchange {
	struct link link; /* in the uplink's `exchanges` */
	struct uplink *uplink;
	const struct method *method;
	uint64_t client;
	struct h2_call *call; /* NULL: the call is complete, with `status` */
	struct link answers;
	struct wait wait;
	struct err status;
	bool abandoned; /* closed by its caller, and kept to see whether the server answers */

	/* silence.c */
	int64_t waiting_since_ms; /* 0: no answer is due */
	int64_t suspected_ms;     /* when half of the allowance had passed; 0: not yet */
	int64_t pinged_ms;        /* of a long poll: its last PING */
	int64_t longest_quiet_ms;
	bool was_answered;
};

/* --- uplink.c --- */

/* The server of that connection is of no use now. `silent`: its other calls need not be waited for either. */
void uplink_move_on(struct uplink *uplink, uint64_t client, bool silent);
/* The server of that connection has answered UNAVAILABLE. Moves on, unless the agent has done that too often lately. */
void uplink_avoid(struct uplink *uplink, uint64_t client);

/* --- exchange.c --- */

void exchange_abort(struct exchange *exchange); /* fails it with UNAVAILABLE; frees it if it is abandoned */

/* --- silence.c --- */

void silence_expect(struct exchange *exchange); /* an answer is due from now on */
void silence_learn(const struct exchange *exchange); /* it is about to be freed */
bool silence_keeps(const struct exchange *exchange); /* is it worth keeping after its caller has given up? */
int64_t silence_deadline_ms(const struct exchange *exchange); /* of its method's patience, while an answer is due */

#endif
