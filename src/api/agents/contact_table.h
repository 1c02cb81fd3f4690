/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AGENTS_CONTACT_TABLE_H
#define API_AGENTS_CONTACT_TABLE_H

#include "base/arena.h"
#include "contacts.pb-c.h"
#include "raft/replica.h"

#include <stdatomic.h>

/* The agents that have called this process, in memory. All functions are thread-safe. */

/* Connections update these fields without a lock. Times are by clock_mono_ms. */
struct contact {
	_Atomic int64_t call_ms, sent_ms;
	_Atomic uint64_t sent_sequence, received_sequence; /* of the local trust bundle; 0: none */
};

/* Registers a connection of an agent, as of a call now. The contact is valid until the matching contact_disconnect. */
struct contact *contact_connect(const char *id, const char *ip);
void contact_disconnect(struct contact *contact);
/* Records the agent's addresses of servers, separated by commas: all that it knows, or else one that it has dialed.
 * Ignores NULL, and a text that is too long or not printable. */
void contact_set_servers(struct contact *contact, const char *servers, bool is_complete);
/* Stores the encoded AgentFacts, Refusals and JobProblems. The last two are kept while the agent is connected. */
void contact_set_report(struct contact *contact, struct span facts, struct span refusals, struct span problems);
bool contact_drop_problems(const char *id); /* false: the agent had none */

uint64_t contact_key(const char *id); /* equal on all members */

/* One page, in the arena. Its size is limited, so that the pages of nine members fit into one gRPC message. */
Pb__MemberContacts *contact_page(const Pb__MemberContactsRequest *request, struct arena *arena);

replica_rpc_fn contact_answer_member; /* serves REPLICA_CONTACTS */

#endif
