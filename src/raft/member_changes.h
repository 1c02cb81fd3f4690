/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_MEMBER_CHANGES_H
#define RAFT_MEMBER_CHANGES_H

#include "raft/replica_inside.h"

/* In a task of the leader. Each waits until the Raft configuration has the change. `author` is for the history, and
 * is NULL if an older member has forwarded the request. */
enum code member_changes_remove(struct replica *replica, const char *name, const Pb__Author *author,
				int64_t deadline_ms, struct err *err);
enum code member_changes_set_role(struct replica *replica, const char *name, bool signer, const Pb__Author *author,
				  int64_t deadline_ms, struct err *err);
/* Appends the successor's name to `chosen`. */
enum code member_changes_replace(struct replica *replica, const char *name, const char *successor,
				 const Pb__Author *author, int64_t deadline_ms, struct buf *chosen, struct err *err);

/* Until when a command waits for its preconditions, such as a connection to a member that is restarting. */
int64_t member_changes_patience_ms(int64_t deadline_ms);

#endif
