/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_AGENT_CONTACTS_H
#define PROTO_AGENT_CONTACTS_H

#include "contacts.pb-c.h"

void agent_contacts_sort(Pb__AgentContacts *all); /* by ID */
/* Searches a sorted message. NULL: no contact, or `contacts` is NULL. */
const Pb__AgentContact *agent_contacts_find(const Pb__AgentContacts *contacts, const char *id);

#endif
