/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_REFUSALS_H
#define CMD_EXPLAIN_REFUSALS_H

#include "cmd/explain/explain_lookup.h"

/* The workloads that agents have recently refused, each with the entry that was most likely meant for it. Workloads
 * and agents choose the texts, so escape them for display. */

struct refused_workload {
	const char *agent_id, *agent_name; /* "": no name */
	const Pb__AgentFacts *facts;
	const Pb__Refusal *report;
	const Pb__Entry *nearest;             /* NULL: none */
	uint64_t deleted_by;                  /* the change that has deleted that entry; 0: it exists */
	const char *label, *finding, *remedy; /* the remedy may be NULL */
};

struct refusals {
	struct refused_workload *items; /* the newest first */
	size_t n, total;
	const Pb__AgentContacts *contacts; /* for `now_ms` and `silent` */
};

/* `agent_id` may be NULL for all agents. The result is in cli->arena. UNIMPLEMENTED: the server has no contacts. */
enum code refusals_fetch(struct cli *cli, const char *agent_id, size_t limit, struct refusals *out, struct err *err);
/* Adds the members `total`, `silent` and `refusals` to an object. */
void refusals_put_json(struct buf *out, const struct refusals *refusals, struct arena *arena);

/* For `explain`: describes a refused workload whose nearest entry is this one, or NULL. */
const char *refusals_near_entry(struct lookups *lookups, const Pb__Entry *entry);

#endif
