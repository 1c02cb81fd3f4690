/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_JOIN_STATUS_H
#define RAFT_JOIN_STATUS_H

/* A joining node has no socket, so its systemd Status line is the only way to see its progress. */

/* The start of the Status line when the members cannot connect to the node. `join` looks for it. */
#define JOIN_STATUS_UNREACHED "No member has connected to this node"

struct replica;

/* On the Raft loop of a node that the cluster has admitted: updates the line until the node has caught up. */
void join_status_start(struct replica *replica);

#endif
