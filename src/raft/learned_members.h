/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LEARNED_MEMBERS_H
#define RAFT_LEARNED_MEMBERS_H

#include "raft/peer_rpc.h"

void learned_members_init(struct replica *replica);
void learned_members_close(struct replica *replica);

void learned_members_load(struct replica *replica); /* before the Raft loop runs: reads what a join has saved */
enum code learned_members_save(struct replica *replica, const Pb__ClusterJoinAnswer *answer, struct err *err);
bool learned_members_exist(const struct replica *replica);

/* Asks `member` for its member table if its report suggests that this node's table keeps it from the leader. */
void learned_members_request(struct replica *replica, uint64_t member, const Pb__AboutAnswer *report);
enum code learned_members_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* METHOD_MEMBERS */

/* Uses the table of the trusted member `source`, if it is newer than this node's. */
void learned_members_take(struct replica *replica, const Pb__MembersAnswer *table, const char *source);

/* Brings the state's table up to date with the learned one. Forgets the learned table once the state has caught up. */
void learned_members_merge(struct replica *replica, struct arena *arena, Pb__MembersAnswer *table);

#endif
