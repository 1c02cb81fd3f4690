/* SPDX-License-Identifier: Apache-2.0 */
/* Leaves a leaderless server if another server has a leader (availability.md V3).
 *
 * A node that reaches no other member cannot tell a partition from a lost quorum, so it keeps signing. An agent that
 * reaches both sides can tell. The agent keeps its connection while it asks, because during a real loss of quorum that
 * connection may be the only one that works. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/host_name.h"
#include "base/task.h"

enum { SEARCH_EVERY_MS = 20 * 1000 }; /* shorter than a long poll, whose end causes the next search */

bool leader_search_is_due(const struct agent *agent, const Pb__News *news)
{
	return news != NULL && news->leaderless && clock_mono_ms() >= agent->leader_search_ms;
}

enum code leader_search(struct agent *agent, struct err *err)
{
	const struct channel *channel = uplink_channel(agent->uplink);
	OWN_STRUCT(arena) arena = arena_new();
	const struct strings all = members_dial_list(agent, arena);
	const char *current = arena_strdup(arena, channel_address(channel) ?: ""), *found = NULL;
	bool has_choice = all.n > 1 || channel_n_endpoints(channel) > 1;

	for (size_t i = 0; has_choice && found == NULL && i < all.n && !task_cancelled(); i++)
		if (!host_same_address(all.items[i], current) && uplink_probe_leader(agent->uplink, all.items[i]))
			found = all.items[i];
	agent->leader_search_ms = clock_mono_ms() + SEARCH_EVERY_MS;
	if (found == NULL)
		return CODE_OK;
	log_warn("Server has no contact with the leader; moving to a server that has", MANAGER, KV("address", current),
		 KV("new_address", found));
	members_apply(agent, found);
	uplink_leave(agent->uplink);
	return err_set(err, CODE_UNAVAILABLE, "the server at %s has no contact with the leader", current);
}
