/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_PEER_RPC_H
#define RAFT_PEER_RPC_H

#include "raft/replica_inside.h"

/* Method numbers of the peer protocol (docs/design/peers.md). Enum replica_rpc fills the gaps. */
enum peer_method {
	METHOD_BATCH = 1,
	METHOD_READ,
	METHOD_JOIN,
	METHOD_SWITCH,
	METHOD_REMOVE,
	METHOD_TRANSFER,
	METHOD_ABOUT,
	METHOD_HOLDS,
	METHOD_COPY = 11,
	METHOD_PROMOTE,
	METHOD_DEMOTE,
	METHOD_STATE,
	METHOD_STEP_DOWN,
	METHOD_MEMBERS = 17,
	METHOD_REPLACE = 30,
	METHOD_MAY_STOP,
	METHOD_WITHDRAW,
	METHOD_ENDORSE,
	METHOD_INTRODUCE,
};

/* An incoming RPC. peer_dispatch.c sends `response`, or the error, when the handler returns. */
struct peer_rpc {
	struct link_request *request;
	const void *in; /* the decoded request, if the method's row names a type */
	struct arena *arena;
	struct buf response;
};

/* Answers a request with UNAVAILABLE. */
void peer_rpc_unavailable(struct link_request *request, const char *why);

/* In a task: sends the protobuf message `request`, and waits. The errors are those of link_ask. */
enum code peer_rpc_ask(struct replica *replica, uint64_t member, enum peer_method method, const void *request,
		       int64_t deadline_ms, struct arena *arena, struct span *response, struct err *err);

/* The same without a task. `done` is called once, later, with `call` as it was passed plus `member`. */
struct peer_call {
	void (*done)(struct replica *replica, const struct peer_call *call, const struct link_answer *answer);
	uint64_t member;
	void *ctx; /* the remaining fields are for the caller */
	uint64_t sequence;
	int64_t sent_ms;
	bool is_padded;
};
void peer_rpc_start(struct replica *replica, uint64_t member, enum peer_method method, struct span body,
		    int64_t deadline_ms, struct peer_call call);

/* The response of a successful call. NULL: the call failed, or the response is malformed. */
void *peer_rpc_decode(const struct link_answer *answer, const ProtobufCMessageDescriptor *type, struct arena *arena);

#endif
