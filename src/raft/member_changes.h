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

/* The health model needs seconds to notice a frozen member, and cannot notice a hung disk before the next write. So the
 * leader appends a no-op entry, and counts only the voters that store it. Each change begins with all zeros. */
struct quorum_probe {
	uint64_t index;
	int64_t appended_ms;
	bool pending; /* the health model has no objection, but too few voters have stored the entry */
};

/* Fails unless the voters other than `member` have a quorum, and names those that do not count. Does not wait: while
 * *may_pass is true, repeat the call with the same probe. `probe` is NULL on a follower. */
enum code member_changes_check_quorum(struct replica *replica, const Pb__Member *member, const char *verb,
				      struct quorum_probe *probe, bool *may_pass, struct err *err);

/* In a task of a follower, before it forwards a removal or a demotion. A leader of release 0.3.0 or older counts every
 * connected voter, so this node checks the quorum if the leader runs another release. */
enum code member_changes_check_for_leader(struct replica *replica, const char *name, const char *verb,
					  int64_t deadline_ms, struct err *err);

/* Until when a command waits for its preconditions, such as a connection to a member that is restarting. */
int64_t member_changes_patience_ms(int64_t deadline_ms);

#endif
