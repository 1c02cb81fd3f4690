/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CONSENSUS_LIBRAFT_PRIVATE_H
#define RAFT_CONSENSUS_LIBRAFT_PRIVATE_H

/* Everything that depends on the internals of one libraft release. No other file touches a field of `struct raft`
 * (`tests/lint confined`). Before make compiles the server, src/raft/check-libraft runs the probe at the end. */
#include <raft.h>
#include <stdbool.h>

static inline bool libraft_init(struct raft *raft, raft_id id)
{
	*raft = (struct raft){ 0 };
	if (raft_init(raft, NULL, NULL, id, "self") != 0)
		return false;
	raft->tracer = NULL;
	return true;
}

/* The index of the configuration that the library believes to be uncommitted; 0: none. */
static inline raft_index libraft_pending_change(const struct raft *raft)
{
	return raft->configuration_uncommitted_index;
}

/* A leader's next RAFT_TIMEOUT counts the answers since this time. */
static inline void libraft_count_contacts_since(struct raft *raft, raft_time since)
{
	raft->election_timer_start = since;
}

/* A follower or candidate then campaigns at its next RAFT_TIMEOUT. */
static inline void libraft_expire_election_timer(struct raft *raft)
{
	if (raft_state(raft) == RAFT_FOLLOWER)
		raft->follower_state.randomized_election_timeout = 0;
	else
		raft->candidate_state.randomized_election_timeout = 0;
}

/* Changes the role of this node in the library's configuration, and returns the previous role. The library grants a
 * vote only if that role is RAFT_VOTER. A node that is not listed cannot have been promoted, and stays unlisted. */
static inline int libraft_swap_own_role(struct raft *raft, int role)
{
	for (unsigned i = 0; i < raft->configuration.n; i++) {
		struct raft_server *server = &raft->configuration.servers[i];
		int previous = server->role;

		if (server->id != raft->id)
			continue;
		server->role = role;
		return previous;
	}
	return role;
}

/* Makes a leader forget what member `id` has acknowledged, and probe it at `next`. The library never lowers a match
 * index itself. Returns false if its record of the member, which raft.h does not declare, has another layout. */
static inline bool libraft_reset_progress(struct raft *raft, raft_id id, raft_index next)
{
	struct {
		unsigned short state, catch_up, features, capacity;
		raft_index next_index, match_index, rest[4];
	} *progress = (void *)raft->leader_state.progress;
	raft_index match;

	for (unsigned i = 0; raft->configuration.servers[i].id != id; i++)
		progress++;
	if (raft_match_index(raft, id, &match) != 0 || progress->match_index != match || progress->next_index <= match)
		return false;
	progress->state = 0; /* probing */
	progress->match_index = 0;
	progress->next_index = next;
	return true;
}

/* Who owns the memory that is passed to raft_step()? The core relies on two rules: the library takes over a
 * configuration, and it returns the caller's own entry array in the update. Upstream's main branch copies both and
 * reports the same version, so the server would leak memory on each write. */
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
	struct raft raft;

	if (!libraft_init(&raft, 1))
		return found;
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
