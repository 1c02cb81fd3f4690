/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CONTACT_H
#define API_CONTACT_H

#include "api/call/call.h"

/* Records an agent's calls on one connection in api/agents/contact_table.h. Use it on the connection's loop. */
struct conn_contact {            /* starts as zeros */
	struct contact *contact; /* NULL: the connection is not known to be an agent's */
	uint64_t unconfirmed;    /* the sequence number of a bundle that the agent may not have received yet, or 0 */
	int64_t confirm_ms;      /* from this time on, any data from the agent confirms it */
};

void conn_contact_note_call(struct conn_contact *conn, struct call *call, enum code rc); /* after the handler */
void conn_contact_note_data(struct conn_contact *conn, const struct h2 *h2);             /* the client has sent some */
void conn_contact_close(struct conn_contact *conn);

uint64_t bundle_sequence_of(struct span bundle); /* of an encoded Bundle */

#endif
