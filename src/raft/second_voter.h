/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_SECOND_VOTER_H
#define RAFT_SECOND_VOTER_H

#include "raft/peer_rpc.h"

/* In a task of the only voter: makes member `id` the second voter. Writes wait meanwhile. */
enum code second_voter_add(struct replica *replica, uint64_t id, struct err *err);
enum code second_voter_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* METHOD_SWITCH */

/* In a task of the joining node, before its core starts: waits until the cluster has a second voter. If that voter is
 * this node, updates the term and the vote in `vote`. */
enum code second_voter_await(struct replica *replica, struct vote_state *vote, struct err *err);

/* Interprets the first voter's response, given the snapshot that this node had when it asked and the one it has now. */
struct second_voter_snapshot {
	bool here;
	uint64_t attempt;
};
enum second_voter_decision {
	SECOND_VOTER_WAIT,
	SECOND_VOTER_SWITCHED, /* both voters start from this node's snapshot */
	SECOND_VOTER_TAKEN,    /* another node is the second voter, so this node joins as a learner */
	SECOND_VOTER_DISCARD,  /* the attempt has failed */
};
enum second_voter_decision second_voter_decide(struct second_voter_snapshot asked, struct second_voter_snapshot now,
					       const Pb__SwitchAnswer *answer);

#endif
