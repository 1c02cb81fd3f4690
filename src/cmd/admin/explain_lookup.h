/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_EXPLAIN_LOOKUP_H
#define CMD_ADMIN_EXPLAIN_LOOKUP_H

#include "cli/cli.h"

#include "agent.pb-c.h"
#include "entry.pb-c.h"

/* The calls of one explanation. Thousands of entries can have one SPIFFE ID and share their parents, so each answer is
 * cached. Answers live in cli->arena. */
struct lookups {
	struct cli *cli;
	void *cache;      /* a tsearch tree */
	size_t n_entries; /* fetched so far */
};

void lookups_done(struct lookups *lookups);

/* The cache's slot for a key. It holds NULL at first. */
void **lookup_slot(struct lookups *lookups, const char *key);

/* cli_call, once for each request. A failure is cached too. */
enum code lookup_call(struct lookups *lookups, struct rpc rpc, struct err *err);

/* All entries with the SPIFFE ID. */
enum code lookup_entries(struct lookups *lookups, const Pb__SPIFFEID *id, const Pb__ListEntriesResponse **out,
			 struct err *err);

/* *out is NULL if the agent is not attested. */
enum code lookup_agent(struct lookups *lookups, const Pb__SPIFFEID *id, const Pb__Agent **out, struct err *err);

/* Some of the agents that have the selectors of a node entry; with a next_page_token, there may be more. A banned or
 * expired agent is returned only if no other agent matches, and then only one. */
enum code lookup_matching_agents(struct lookups *lookups, const Pb__Entry *alias, Pb__ListAgentsResponse *out,
				 struct err *err);

#endif
