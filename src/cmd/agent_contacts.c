/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/agent_contacts.h"

#include "cli/listing.h"

/* After a failover, another node answers. That node is never silent to itself, but it was for the earlier pages. */
static void add_silent(Pb__AgentContacts *all, const char *name, struct arena *arena)
{
	if (strings_have(&(struct strings){ all->silent, all->n_silent }, name))
		return;
	ARENA_PUSH(arena, all->silent, all->n_silent, name);
}

/* Adds up the pages in list->ctx. Later pages do not wait for a silent member again. */
static enum code fetch_page(struct list_reader *list, struct arena *arena, struct err *err)
{
	Pb__AgentContactsRequest request = *(const Pb__AgentContactsRequest *)list->rpc.request;
	Pb__AgentContacts *sum = list->ctx, **page = list->rpc.reply;

	request.skip = sum->silent;
	request.n_skip = sum->n_silent;
	TRY(cli_call_in(list->cli, arena, RPC(AgentContacts, &request, page), err));
	for (size_t i = 0; i < (*page)->n_silent; i++)
		add_silent(sum, (*page)->silent[i], arena);
	sum->connected += (*page)->connected;
	return CODE_OK;
}

enum code agent_contacts_fetch(struct cli *cli, Pb__AgentContacts **out, struct err *err)
{
	return agent_contacts_query(cli, &(Pb__AgentContactsRequest)PB__AGENT_CONTACTS_REQUEST__INIT, out, err);
}

enum code agent_contacts_query(struct cli *cli, const Pb__AgentContactsRequest *filter, Pb__AgentContacts **out,
			       struct err *err)
{
	Pb__AgentContactsRequest request = *filter;
	Pb__AgentContacts sum = PB__AGENT_CONTACTS__INIT, *all;
	struct list_reader list = { cli, RPC(AgentContacts, &request, &all), NULL, fetch_page, &sum };

	for (size_t i = 0; i < filter->n_skip; i++)
		add_silent(&sum, filter->skip[i], cli_replies(cli));
	TRY(listing_collect(&list, err));
	all->silent = sum.silent;
	all->n_silent = sum.n_silent;
	all->connected = sum.connected;
	agent_contacts_sort(all);
	*out = all;
	return CODE_OK;
}

enum code agent_contacts_count(struct cli *cli, Pb__AgentContacts **out, struct err *err)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;

	request.only_counts = true;
	return cli_call(cli, RPC(AgentContacts, &request, out), err);
}
