/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_INTRODUCTION_H
#define RAFT_INTRODUCTION_H

#include "raft/peer_rpc.h"

void introduction_init(struct replica *replica);
void introduction_close(struct replica *replica);
void introduction_start(struct replica *replica); /* the core must be running */

/* In a task of the leader, before `member` gets a vote: gives the member its endorsements and the member table. */
enum code introduction_endorse(struct replica *replica, uint64_t member, struct err *err);

enum code introduction_store(struct replica *replica, struct peer_rpc *rpc, struct err *err);  /* METHOD_ENDORSE */
enum code introduction_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* METHOD_INTRODUCE */

#endif
