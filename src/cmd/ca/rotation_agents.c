/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/ca/rotation_agents.h"

#include "cli/listing.h"
#include "cmd/agent_contacts.h"

#include "agent.pb-c.h"
#include "entry.pb-c.h"

bool rotation_agent_counts(const struct rotation_agent *agent, int64_t now_s)
{
	/* After a restore or a time without a leader, the record of a connected agent can show an earlier SVID. */
	return agent->expires_at_s > now_s || agent->connected;
}

static void add(struct rotation_agents *agents, const Pb__Agent *agent, const Pb__AgentContacts *contacts,
		int64_t now_s, struct arena *arena)
{
	const char *id = arena_printf(arena, "spiffe://%s%s", agent->id->trust_domain, agent->id->path);
	const Pb__AgentContact *contact = agent_contacts_find(contacts, id);
	const struct rotation_agent item = { id,
					     agent->x509svid_serial_number,
					     agent->x509svid_expires_at,
					     contact != NULL ? contact->bundle_sequence : 0,
					     contact != NULL && contact->connected,
					     contact };

	if (agent->banned || !rotation_agent_counts(&item, now_s))
		return;
	agents->items = arena_grow(arena, agents->items, agents->n, sizeof *agents->items);
	agents->items[agents->n++] = item;
}

enum code rotation_agents_fetch(struct cli *cli, int64_t now_s, struct rotation_agents *out, struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__AgentMask mask = PB__AGENT_MASK__INIT;
	struct rotation_agents agents = { 0 };
	Pb__AgentContacts *contacts;
	Pb__ListAgentsResponse *all;

	TRY(agent_contacts_fetch(cli, &contacts, err));
	mask.x509svid_serial_number = mask.x509svid_expires_at = mask.banned = true;
	request.output_mask = &mask;
	TRY(listing_read(cli, RPC(ListAgents, &request, &all), err));
	for (size_t i = 0; i < all->n_agents; i++)
		if (all->agents[i]->id != NULL)
			add(&agents, all->agents[i], contacts, now_s, cli->replies);
	*out = agents;
	return CODE_OK;
}

enum code rotation_longest_jwt_ttl(struct cli *cli, int64_t *out_s, struct err *err)
{
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	Pb__ListEntriesResponse *all;
	int64_t longest_s = 0;

	mask.jwt_svid_ttl = true;
	request.output_mask = &mask;
	TRY(listing_read(cli, RPC(ListEntries, &request, &all), err));
	for (size_t i = 0; i < all->n_entries; i++)
		if (all->entries[i]->jwt_svid_ttl > longest_s)
			longest_s = all->entries[i]->jwt_svid_ttl;
	*out_s = longest_s;
	return CODE_OK;
}
