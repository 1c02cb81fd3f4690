/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_AGENT_CONTACTS_H
#define CMD_AGENT_CONTACTS_H

#include "cli/cli.h"
#include "proto/agent_contacts.h"

/* Cluster.AgentContacts for commands (proto/contacts.proto). Errors are those of cli_call: UNIMPLEMENTED means that the
 * server is SPIRE. Results are in cli->replies if that is set, and else in cli->arena.
 *
 * An agent without a contact has not called any answering member since that member started. A contact can outlive the
 * eviction of its agent, so take the list of agents from ListAgents. If `silent` is not empty, contacts can be missing
 * or outdated. */

/* All pages as one message, with the contacts sorted by ID. */
enum code agent_contacts_fetch(struct cli *cli, Pb__AgentContacts **out, struct err *err);
enum code agent_contacts_query(struct cli *cli, const Pb__AgentContactsRequest *filter, Pb__AgentContacts **out,
			       struct err *err);

/* Only `connected` and `silent`, in one call. */
enum code agent_contacts_count(struct cli *cli, Pb__AgentContacts **out, struct err *err);

#endif
