/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CONFIRMED_READS_H
#define RAFT_CONFIRMED_READS_H

#include "raft/replica_inside.h"

void confirmed_reads_receive(struct replica *replica, struct link_request *request); /* METHOD_READ */

#endif
