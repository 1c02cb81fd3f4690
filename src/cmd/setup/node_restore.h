/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETUP_NODE_RESTORE_H
#define CMD_SETUP_NODE_RESTORE_H

#include "cmd/setup/node_plan.h"
#include "store/snapshot.h"

/* `init -restore`: plans a node from a backup, and writes its configuration and its data. */

struct restore_flags { /* "": not given */
	const char *source, *identity, *keys, *cluster, *region, *endpoint;
	bool new_ca;
};

enum { RESTORE_NO_DEADLINE = 0, RESTORE_NEW_CA = -1 };

struct node_restored {
	const char *file;
	int64_t deadline_s; /* when the first agents need a new token, or one of the values above */
	uint64_t cannot_return; /* agents */
	int64_t taken_at_s;     /* 0: an earlier run has restored the backup, so the counts are unknown too */
	uint64_t entries, agents;
};

/* Runs after node_plan_examine, in place of node_plan_make and node_write_config. All checks come before the first
 * change. If an earlier run has finished the same restore, only clears plan->restores. */
enum code node_restore(struct node_plan *plan, struct cli *cli, const struct restore_flags *flags,
		       struct node_restored *out, struct err *err);

void node_restore_print(const struct node_restored *restored);
void node_restore_put(struct buf *out, const struct node_restored *restored); /* as members of a JSON object */

#endif
