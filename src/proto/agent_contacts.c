/* SPDX-License-Identifier: Apache-2.0 */
#include "proto/agent_contacts.h"

#include <stdlib.h>
#include <string.h>

static int by_id(const void *a, const void *b)
{
	const Pb__AgentContact *const *left = a, *const *right = b;

	return strcmp((*left)->id, (*right)->id);
}

void agent_contacts_sort(Pb__AgentContacts *all)
{
	if (all->n_contacts > 0)
		qsort(all->contacts, all->n_contacts, sizeof *all->contacts, by_id);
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
