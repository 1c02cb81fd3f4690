/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AGENTS_SVC_CONTACTS_H
#define API_AGENTS_SVC_CONTACTS_H

#include "api/call/call.h"
#include "contacts.pb-c.h"

/* All pages of Cluster.AgentContacts as one message, in the call's arena, with the contacts sorted by ID. */
enum code contacts_read(struct call *call, const Pb__AgentContactsRequest *filter, Pb__AgentContacts **out);

/* Appends the contact_key of each connected agent, in ascending order. Waits for the members.
 * UNAVAILABLE: a member that is up has not answered. */
enum code contacts_connected_keys(struct call *call, struct buf *keys);

#endif
