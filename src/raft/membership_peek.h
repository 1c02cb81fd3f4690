/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_MEMBERSHIP_PEEK_H
#define RAFT_MEMBERSHIP_PEEK_H

#include "base/arena.h"
#include "base/err.h"

#include <stdbool.h>

/* How far the node of a data directory has come. */
enum membership_stage {
	MEMBERSHIP_NONE,    /* no data; a rejected bootstrap or join may have left files */
	MEMBERSHIP_JOINING, /* a cluster has admitted the node, which has not caught up yet */
	MEMBERSHIP_MEMBER,  /* has data, as a member or as a single server */
};

struct membership {
	enum membership_stage stage;
	const char *cluster_id; /* "" without data */
	bool is_first_member;   /* the node bootstrapped its cluster, and did not join it */
};

/* Changes and locks nothing, so a server may be using the directory. Blocks. Fails if the files cannot be read. */
enum code membership_peek(const char *data_dir, struct arena *arena, struct membership *out, struct err *err);

#endif
