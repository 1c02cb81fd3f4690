/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the order in which startup.c writes: the vote record is the last file of a new node, a join is recorded in
 * the member record, and a node has a term before it has a log entry. */
#include "raft/membership_peek.h"

#include "base/file_access.h"
#include "raft/log/record_file.h"
#include "raft/log/vote.h"
#include "raft/node.h"
#include "raft/replica_inside.h"

#include <errno.h>
#include <unistd.h>

enum code membership_peek(const char *data_dir, struct arena *arena, struct membership *out, struct err *err)
{
	const char *vote = arena_printf(arena, "%s/raft/vote", data_dir);
	struct membership found = { MEMBERSHIP_NONE, "" };
	struct member_record record;
	uint64_t term;
	char node[37];

	if (access(vote, R_OK) != 0) {
		if (errno != ENOENT && errno != ENOTDIR)
			return file_access_input_error(err, CODE_PERMISSION_DENIED, errno, vote);
		*out = found;
		return CODE_OK;
	}
	node_peek(data_dir, node);
	/* In this order, a node that joins meanwhile cannot appear to be a member of its own cluster. */
	TRY(vote_peek_term(vote, node, &term, err));
	TRY(pair_read(arena_printf(arena, "%s/raft/member", data_dir), &member_record_kind, node, &record, err));
	if (record.joined != JOINED_FULLY || term > 0) {
		found.stage = record.joined != JOINED_FULLY ? MEMBERSHIP_JOINING : MEMBERSHIP_MEMBER;
		found.cluster_id = arena_strndup(arena, record.cluster_id, sizeof record.cluster_id - 1);
		found.is_first_member = record.id == FIRST_MEMBER;
	}
	*out = found;
	return CODE_OK;
}
