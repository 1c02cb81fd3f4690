/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_RECORD_TABLES_H
#define CMD_ADMIN_RECORD_TABLES_H

#include "cli/cli.h"
#include "contacts.pb-c.h"
#include "types.pb-c.h"

/* -output table, on standard output. IDs are never shortened, so that they can be copied. */

void print_entry_table(Pb__Entry *const *entries, size_t n);
void print_relationship_table(Pb__FederationRelationship *const *relationships, size_t n);

/* agent_table.c. Also fetches the agents' aliases and contacts, and sorts the rows by name. */
enum code print_agent_table(struct cli *cli, Pb__Agent *const *agents, size_t n, struct err *err);
/* The same facts as the member NAME of each agent, in SPIRE's JSON. */
enum code print_agent_list_json(struct cli *cli, Pb__Agent *const *agents, size_t n, struct err *err);
/* Appends that member. `contacts` may be NULL. */
void write_agent_facts(struct buf *out, const Pb__Agent *agent, const char *name, const Pb__AgentContacts *contacts);

#endif
