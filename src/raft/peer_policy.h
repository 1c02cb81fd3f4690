/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_PEER_POLICY_H
#define RAFT_PEER_POLICY_H

#include "raft/replica_inside.h"

/* Authorizes all messages between nodes. The links only authenticate the other node. */

/* Each level includes the rights of the levels before it. Spares and learners are trusted: a node may have missed
 * their promotion, and must still follow them and vote for them. */
enum peer_level { PEER_OUTSIDER = 1, PEER_SIGNER, PEER_TRUSTED };

/* The kinds of messages, in one range. */
enum { POLICY_SNAPSHOT_CONNECTION, POLICY_FIRST_RAFT, POLICY_FIRST_RPC = 32, POLICY_KINDS = POLICY_FIRST_RPC + 256 };
#define POLICY_RAFT(peer_kind) (POLICY_FIRST_RAFT + (peer_kind))
#define POLICY_RPC(method) (POLICY_FIRST_RPC + (method))

struct peer_rule {
	enum peer_level sender;    /* the lowest level that may send it; 0: nobody */
	enum peer_level responder; /* of an RPC: the lowest level whose response may be believed; 0: nobody */
	const char *action;        /* completes "is a signer and cannot" */
};
struct peer_rule peer_policy_rule(unsigned kind);

enum peer_level peer_policy_level(const struct replica *replica, uint64_t member); /* 0 is no member */
/* PERMISSION_DENIED for a signer. UNIMPLEMENTED for an outsider, and for a kind without a rule. */
enum code peer_policy_check_sender(struct replica *replica, uint64_t member, unsigned kind, struct err *err);

/* The links' `authorize` callback. */
enum code peer_policy_check_rpc(void *replica, uint64_t member, uint8_t method, bool is_outgoing, struct err *err);

#endif
