/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LEARNED_MEMBERS_H
#define RAFT_LEARNED_MEMBERS_H

#include "raft/peer_rpc.h"

void learned_members_init(struct replica *replica);
void learned_members_close(struct replica *replica);

void learned_members_load(struct replica *replica); /* before the Raft loop runs: reads what a join has saved */
enum code learned_members_save(struct replica *replica, Pb__Member **members, size_t n, struct err *err);
bool learned_members_exist(const struct replica *replica);

/* Asks `member` for its member table if its report suggests that this node lacks a member that it needs. */
void learned_members_request(struct replica *replica, uint64_t member, const Pb__AboutAnswer *report);
enum code learned_members_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* METHOD_MEMBERS */

/* Appends the learned members that are missing from the state's rows. Forgets them if none is missing. */
void learned_members_merge(struct replica *replica, struct arena *arena, Pb__Member ***members, size_t *n);

#endif
