/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_UPLINK_INSIDE_H
#define AGENT_SYNC_UPLINK_INSIDE_H

#include "agent/sync/uplink.h"
#include "base/condition.h"
#include "wire/h2_client.h"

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
};

/* The server of that connection is of no use now. `silent`: its other calls need not be waited for either. */
void uplink_move_on(struct uplink *uplink, uint64_t client, bool silent);

#endif
