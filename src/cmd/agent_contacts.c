/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/agent_contacts.h"

#include "proto/pb.h"

#include <stdlib.h>
#include <string.h>

static const struct rpc contacts_rpc = { "/" NAME ".cluster.v1.Cluster/AgentContacts",
					 &pb__agent_contacts__descriptor };

static int by_id(const void *a, const void *b)
{
	const Pb__AgentContact *const *left = a, *const *right = b;

	return strcmp((*left)->id, (*right)->id);
}

/* After a failover, another node answers. That node is never silent to itself, but it was for the earlier pages. */
static void add_silent(Pb__AgentContacts *all, const char *name, struct arena *arena)
{
	for (size_t i = 0; i < all->n_silent; i++)
		if (strcmp(all->silent[i], name) == 0)
			return;
	all->silent = arena_grow(arena, all->silent, all->n_silent, sizeof *all->silent);
	all->silent[all->n_silent++] = name;
}

enum code agent_contacts_fetch_with(agent_contacts_fn *fetch, void *ctx, struct arena *arena, Pb__AgentContacts **out,
				    struct err *err)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;
	Pb__AgentContacts *all = pb_new(&pb__agent_contacts__descriptor, arena), *page;

	do {
		TRY(fetch(ctx, &contacts_rpc, &request, &page, err));
		if (page->next_page != 0 && page->next_page <= request.page)
			return err_set(err, CODE_INTERNAL,
				       "the server returned the pages of agent contacts out of order");
		for (size_t i = 0; i < page->n_contacts; i++) {
			all->contacts = arena_grow(arena, all->contacts, all->n_contacts, sizeof *all->contacts);
			all->contacts[all->n_contacts++] = page->contacts[i];
		}
		for (size_t i = 0; i < page->n_silent; i++)
			add_silent(all, page->silent[i], arena);
		all->now_ms = page->now_ms;
		all->connected += page->connected;
		request.page = page->next_page;
		request.skip = all->silent;
		request.n_skip = all->n_silent;
	} while (request.page != 0);
	if (all->n_contacts > 0)
		qsort(all->contacts, all->n_contacts, sizeof *all->contacts, by_id);
	*out = all;
	return CODE_OK;
}

static enum code call(void *cli, const struct rpc *rpc, const Pb__AgentContactsRequest *request,
		      Pb__AgentContacts **out, struct err *err)
{
	return cli_call(cli, rpc, request, out, err);
}

enum code agent_contacts_fetch(struct cli *cli, Pb__AgentContacts **out, struct err *err)
{
	return agent_contacts_fetch_with(call, cli, cli->replies != NULL ? cli->replies : cli->arena, out, err);
}

const Pb__AgentContact *agent_contacts_find(const Pb__AgentContacts *contacts, const char *id)
{
	const Pb__AgentContact wanted = { .id = id }, *key = &wanted;
	Pb__AgentContact **found;

	if (contacts == NULL || contacts->n_contacts == 0)
		return NULL;
	found = bsearch(&key, contacts->contacts, contacts->n_contacts, sizeof *contacts->contacts, by_id);
	return found != NULL ? *found : NULL;
}

enum code agent_contacts_count(struct cli *cli, Pb__AgentContacts **out, struct err *err)
{
	Pb__AgentContactsRequest request = PB__AGENT_CONTACTS_REQUEST__INIT;

	request.only_counts = true;
	return cli_call(cli, &contacts_rpc, &request, out, err);
}
