/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CONTACT_H
#define API_CONTACT_H

#include "api/call/call.h"
#include "base/list.h"

/* Records an agent's calls on one connection in api/cluster/contact_table.h. Use it on the connection's loop. */
struct conn_contact {            /* starts as zeros */
	struct contact *contact; /* NULL: the connection is not known to be an agent's */
	struct grpc_conn *grpc;
	struct link unconfirmed; /* listed while the agent may not have received `sequence` yet */
	uint64_t sequence;
	int64_t sent_ms;
};

void conn_contact_note_call(struct conn_contact *conn, struct call *call, enum code rc); /* after the handler */
void conn_contact_close(struct conn_contact *conn);

uint64_t bundle_sequence_of(struct span bundle); /* of an encoded Bundle */

#endif
