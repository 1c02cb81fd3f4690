/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CONFIRMED_READS_H
#define RAFT_CONFIRMED_READS_H

struct link_request;
struct replica;

/* Answers another member's METHOD_READ. On the raft loop. */
void confirmed_read_answer(struct replica *replica, struct link_request *request);

#endif
