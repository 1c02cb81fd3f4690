/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/ca/rotation_agents.h"

#include "base/clock.h"
#include "base/span_text.h"
#include "bundle/ca_handover.h"
#include "cli/listing.h"
#include "cmd/agent_contacts.h"
#include "cmd/agent_names.h"
#include "cmd/history_client.h"
#include "config/oidc.h"
#include "proto/pb.h"
#include "store/author.h"
#include "store/entry_set.h"
#include "store/view.h"

#include "agent.pb-c.h"
#include "bundle.pb-c.h"
#include "cluster.pb-c.h"
#include "entry.pb-c.h"

#include <stdlib.h>

enum { DEFAULT_AGENT_TTL_S = 3600 };

bool rotation_agent_counts(const struct rotation_agent *agent, int64_t now_s)
{
	/* After a time without a leader, the record of a connected agent can show an earlier SVID. */
	return agent->expires_at_s > now_s || agent->connected;
}

static void add(struct rotation_agents *agents, const Pb__Agent *agent, const char *name,
		const Pb__AgentContacts *contacts, int64_t now_s, struct arena *arena)
{
	const char *id = arena_printf(arena, "spiffe://%s%s", agent->id->trust_domain, agent->id->path);
	const Pb__AgentContact *contact = agent_contacts_find(contacts, id);
	bool is_in_time = contacts->max_absence_s > 0 &&
			  agent->x509svid_expires_at > (now_s ?: clock_wall_s()) - contacts->max_absence_s;
	const struct rotation_agent item = { id,
					     agent->x509svid_serial_number,
					     agent->x509svid_expires_at,
					     contact != NULL ? contact->bundle_sequence : 0,
					     contact != NULL && contact->connected,
					     contact,
					     name[0] != '\0' ? name : NULL,
					     agent->can_reattest,
					     is_in_time && text_after(agent->agent_version, RETURNING_AGENT) != NULL };

	if (agent->banned || agent_is_for_drill(agent->id->path))
		return;
	/* The record of an agent that attests again does not show which program it runs. */
	if (!item.connected && (item.can_return || (item.can_reattest && is_in_time)))
		ARENA_PUSH(arena, agents->away, agents->n_away, item);
	if (rotation_agent_counts(&item, now_s))
		ARENA_PUSH(arena, agents->items, agents->n, item);
}

static int by_id(const void *a, const void *b)
{
	return strcmp(((const struct rotation_agent *)a)->id, ((const struct rotation_agent *)b)->id);
}

const struct rotation_agent *rotation_agents_find(const struct rotation_agents *agents, const char *id)
{
	const struct rotation_agent wanted = { id };

	return agents->n > 0 ? bsearch(&wanted, agents->items, agents->n, sizeof wanted, by_id) : NULL;
}

/* Release 0.6.0 ignores METADATA_VALID_UNTIL, and reports the recorded expiry. That proves nothing as long as the
 * status awaits agents after a restore. */
static enum code doubt_expiries(struct cli *cli, Pb__ListAgentsResponse *all, int64_t now_s, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	const Pb__ClusterStatus *status = NULL;

	request.allow_single = request.with_verdict = true;
	for (size_t i = 0; i < all->n_agents; i++) {
		if (all->agents[i]->banned || all->agents[i]->x509svid_expires_at > now_s)
			continue;
		if (status == NULL)
			TRY(cli_call(cli, RPC(Status, &request, &status), err));
		if (status->totals != NULL && status->totals->agents_awaited > 0)
			all->agents[i]->x509svid_expires_at = now_s + DEFAULT_AGENT_TTL_S;
	}
	return CODE_OK;
}

enum code rotation_agents_fetch(struct cli *cli, int64_t now_s, const struct rotation_agents *earlier,
				struct rotation_agents *out, struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__AgentMask mask = PB__AGENT_MASK__INIT;
	struct rotation_agents agents = { 0 };
	Pb__AgentContacts *contacts;
	Pb__ListAgentsResponse *all;
	const char **names = NULL;

	TRY(agent_contacts_fetch(cli, &contacts, err));
	mask.x509svid_serial_number = mask.x509svid_expires_at = mask.banned = mask.can_reattest = true;
	mask.agent_version = true;
	mask.selectors = mask.attestation_type = earlier == NULL;
	request.output_mask = &mask;
	TRY(listing_read(cli, RPC(ListAgents, &request, &all), err));
	TRY(doubt_expiries(cli, all, now_s ?: clock_wall_s(), err));
	if (earlier == NULL && all->n_agents <= AGENT_NAMES_MAX) /* after a failure, the IDs are shown */
		agent_names_fetch(cli, all->agents, all->n_agents, &names, &(struct err){ 0 });
	for (size_t i = 0; i < all->n_agents; i++)
		if (all->agents[i]->id != NULL)
			add(&agents, all->agents[i], names != NULL ? names[i] : "", contacts, now_s, cli->replies);
	if (agents.n > 0)
		qsort(agents.items, agents.n, sizeof *agents.items, by_id);
	for (size_t i = 0; earlier != NULL && i < agents.n; i++) {
		const struct rotation_agent *known = rotation_agents_find(earlier, agents.items[i].id);

		agents.items[i].name = known != NULL ? known->name : NULL;
	}
	agents.max_absence_s = contacts->max_absence_s;
	*out = agents;
	return CODE_OK;
}

bool rotation_has_handovers(struct cli *cli, const struct rotation_agents *agents, int64_t now_s)
{
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	const Pb__Bundle *bundle;

	if (agents->max_absence_s == 0 ||
	    cli_call(cli, RPC(GetBundle, &request, &bundle), &(struct err){ 0 }) != CODE_OK)
		return false;
	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		if (ca_handover_until_s(pb_span(bundle->x509_authorities[i]->asn1), bundle->trust_domain) > now_s)
			return true;
	return false;
}

enum code rotation_longest_ttls(struct cli *cli, int64_t *jwt_s, int64_t *exchange_s, struct err *err)
{
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	Pb__ListEntriesResponse *page;
	struct list_reader list = { cli, RPC(ListEntries, &request, &page) };

	mask.jwt_svid_ttl = true;
	mask.parent_id = mask.x509_svid_ttl = *exchange_s != 0;
	request.output_mask = &mask;
	while (listing_next(&list, err)) {
		const Pb__Entry *entry = page->entries[list.index];

		if (entry->jwt_svid_ttl > *jwt_s)
			*jwt_s = entry->jwt_svid_ttl;
		if (entry->x509_svid_ttl > *exchange_s && entry->parent_id != NULL &&
		    strncmp(entry->parent_id->path, EXCHANGE_PARENT, strlen(EXCHANGE_PARENT)) == 0)
			*exchange_s = entry->x509_svid_ttl;
	}
	return listing_end(&list);
}

static enum code read_adopted(struct cli *cli, int64_t now_s, struct adopted_agents *out, struct err *err)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	struct rotation_agents agents;
	Pb__HistoryRecords *records;
	bool *is_listed;

	TRY(rotation_agents_fetch(cli, now_s, &(struct rotation_agents){ 0 }, &agents, err));
	if (agents.n == 0)
		return CODE_OK;
	filter.caller = AUTHOR_ADOPTION;
	request.filter = &filter;
	TRY(history_fetch_records(cli, &request, &records, err));
	is_listed = arena_zalloc(cli->arena, agents.n);
	for (size_t i = 0; i < records->n_records; i++) {
		const struct rotation_agent *agent = rotation_agents_find(&agents, records->records[i]->name);

		if (agent == NULL || is_listed[agent - agents.items])
			continue;
		is_listed[agent - agents.items] = true;
		ARENA_PUSH(cli->arena, out->ids, out->n, agent->id);
	}
	if (!records->status->recording)
		return err_set(err, CODE_FAILED_PRECONDITION, "the history is off");
	return CODE_OK;
}

struct adopted_agents rotation_adopted_agents(struct cli *cli, int64_t now_s)
{
	struct adopted_agents adopted = { 0 };
	struct err err = { 0 };

	if (read_adopted(cli, now_s, &adopted, &err) != CODE_OK)
		adopted.unknown = arena_strdup(cli->arena, cli_reason(&err));
	return adopted;
}
