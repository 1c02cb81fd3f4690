/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CONSENSUS_LIBRAFT_PROBE_H
#define RAFT_CONSENSUS_LIBRAFT_PROBE_H

/* Finds out who owns the memory that is passed to raft_step(). The core relies on two rules of the libraft release:
 *
 *   - The library takes over a configuration. The caller must not free it.
 *   - The library returns the caller's own entry array in the update. That array may be on the stack.
 *
 * Upstream's main branch copies both and reports the same version, so the server would leak memory on each write.
 * This header is not part of the server. src/raft/check-libraft and tests/unit/test_libraft.c use it. */
#include <raft.h>
#include <stdbool.h>

struct libraft_ownership {
	bool takes_configuration;
	bool returns_entry_array;
};

/* Starts a follower from a snapshot, and gives it one entry. A step that fails leaves its result false. */
static inline struct libraft_ownership libraft_probe(void)
{
	struct libraft_ownership found = { false, false };
	struct raft_snapshot_metadata snapshot = { .index = 1, .term = 1, .configuration_index = 1 };
	struct raft_entry entry = { .term = 1, .type = RAFT_COMMAND };
	struct raft_message message = { .type = RAFT_APPEND_ENTRIES, .server_id = 2, .server_address = "leader" };
	struct raft_event start = { .type = RAFT_START };
	struct raft_event receive = { .type = RAFT_RECEIVE, .receive = { &message } };
	struct raft_update update;
	struct raft raft = { 0 };

	if (raft_init(&raft, NULL, NULL, 1, "follower") != 0)
		return found;
	raft.tracer = NULL;
	raft_configuration_init(&snapshot.configuration);
	raft_configuration_add(&snapshot.configuration, 1, "follower", RAFT_VOTER);
	raft_configuration_add(&snapshot.configuration, 2, "leader", RAFT_VOTER);
	start.start.term = 1;
	start.start.metadata = &snapshot;
	start.start.start_index = 2;
	if (raft_step(&raft, &start, &update) != 0)
		return found;
	found.takes_configuration = raft.configuration.servers == snapshot.configuration.servers;

	entry.batch = raft_calloc(1, 8);
	entry.buf = (struct raft_buffer){ entry.batch, 8 };
	message.append_entries.term = 1;
	message.append_entries.prev_log_index = 1;
	message.append_entries.prev_log_term = 1;
	message.append_entries.entries = &entry;
	message.append_entries.n_entries = 1;
	if (raft_step(&raft, &receive, &update) != 0 || (update.flags & RAFT_UPDATE_ENTRIES) == 0)
		return found;
	found.returns_entry_array = update.entries.batch == &entry;

	raft_free(entry.batch);
	raft_close(&raft, NULL);
	return found;
}

#endif
