/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_OWN_ROW_H
#define RAFT_OWN_ROW_H

#include "raft/replica_inside.h"

void own_row_init(struct replica *replica);
/* Starts a task that writes this node's row, and retries until it succeeds. The first member also creates the table. */
void own_row_register(struct replica *replica);

#endif
