/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_PEERS_H
#define RAFT_PEERS_H

#include "raft/replica_inside.h"

void peers_init(struct replica *replica, const struct replica_options *options);
/* Loads the peer key and opens the peer port, except on a single server. `starts` is the incarnation number. */
enum code peers_open(struct replica *replica, uint64_t starts, struct err *err);
/* Fails if this node has learned that the cluster was recovered without it. Needs the member record. */
enum code peers_check_excluded(const struct replica *replica, struct err *err);
void peers_close(struct replica *replica); /* may be called again */

/* The core's send, queued and link callbacks. */
bool peers_send(void *replica, uint64_t to, const struct peer_message *message);
size_t peers_queued(void *replica, uint64_t to);
enum core_link peers_link_state(void *replica, uint64_t peer);

/* Passes this node's identity and the member table to the links. */
void peers_set_members(struct replica *replica);

/* Whether this node's connection to the member is open. `out` may be NULL; it is zeroed if there is no link. */
bool peers_is_up(const struct replica *replica, uint64_t member, struct link_status *out);
/* Whether waiting for the member makes sense: it is connected, or was connected moments ago. */
bool peers_may_return(const struct link_status *link);
bool peers_reach_this_node(const struct replica *replica); /* at least one member has a connection to this node */
/* For a joining node that waits: warns if no member has connected, which points to a wrong address or a firewall. */
void peers_warn_if_unreached(struct replica *replica);

/* This node's handshake, without a cluster ID. */
struct link_self peers_hello(const struct replica *replica);
/* This node's row for the member table. It points to `pin` and to the current peer key. */
void peers_describe_self(struct replica *replica, Pb__Member *out, ProtobufCBinaryData *pin);
const struct peer_key *peers_key(const struct replica *replica);
const struct pin *peers_pin(const struct replica *replica);
/* In a task: stores a new peer key, and uses it for new connections. */
enum code peers_rotate_key(struct replica *replica, struct err *err);

#endif
