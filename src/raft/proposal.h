/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_PROPOSAL_H
#define RAFT_PROPOSAL_H

#include "base/buf.h"
#include "base/list.h"
#include "base/task.h"
#include "raft/replica.h"

#include <stdatomic.h>

/* Commands on their way to the log and back: refcounted, because who waits for the outcome may give up before it is
 * there. One reference is the waiter's, one is the replica's (and then that of the message to the waiter's loop). */
struct piece {
	size_t item;          /* its place in the caller's array */
	size_t at, len;       /* the encoded command in `commands` */
	Pb__Outcome *outcome; /* in `outcomes` */
};

struct proposal {
	struct message message; /* to `home`, when all is done */
	struct wait wait;
	struct loop *home; /* NULL: a thread waits for `done`, or nobody any more; under the replica's lock */
	bool done;         /* under the replica's lock */
	_Atomic int refs;
	struct link link; /* in the replica's queue until the last command is taken */
	struct err failed; /* code not OK: it came to nothing, or nobody knows */
	struct buf commands;
	struct arena *outcomes; /* under the replica's lock until `done`; then the waiter takes it */
	size_t held;            /* the waiter's memory, which includes the outcomes of its earlier proposals */
	struct piece *pieces;
	size_t n, taken, ended;
	bool alone;    /* its one command shares no log entry */
	uint64_t term; /* if not 0, only this node may append the command, as the leader of this term */
};

struct proposal *proposal_new(struct loop *home, size_t n);
struct proposal *proposal_ref(struct proposal *proposal);
void proposal_unref(struct proposal *proposal);

#endif
