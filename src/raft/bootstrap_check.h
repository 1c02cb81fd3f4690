/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_BOOTSTRAP_CHECK_H
#define RAFT_BOOTSTRAP_CHECK_H

#include "raft/replica_inside.h"

/* In a task, before a bootstrap. FAILED_PRECONDITION: one of `known_members` already serves this trust domain. */
enum code bootstrap_check(struct replica *replica, struct err *err);
/* Starts a task that looks for moved members at those addresses while this node has no leader. */
void bootstrap_check_start_discovery(struct replica *replica);

#endif
