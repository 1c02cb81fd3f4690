/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_ASK_MEMBERS_H
#define API_CALL_ASK_MEMBERS_H

#include "api/call/call.h"
#include "raft/replica.h"

/* Sends one peer request to several members at once, so that the slowest member alone determines the wait. */

struct member_request {
	enum replica_rpc rpc;
	const void *message;
	const ProtobufCMessageDescriptor *reply;
	size_t reply_max; /* a longer reply is an error; 0: the limit of the peer protocol */
	int64_t deadline_ms;
};

struct member_answer {
	uint64_t member; /* set by the caller; 0: no request is sent, and the other fields stay as they are */
	void *reply;     /* NULL: there is none, and the next two fields say why */
	enum code code;
	const char *error;
	int64_t at_ms; /* clock_wall_ms of the reply */
};

/* Waits until all `n` members have answered or the deadline has passed. Replies and errors are in `arena`. Fails only
 * if the call is canceled. */
enum code ask_members(struct call *call, const struct member_request *request, struct member_answer *answers, size_t n,
		      struct arena *arena);

#endif
