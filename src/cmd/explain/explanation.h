/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_EXPLANATION_H
#define CMD_EXPLAIN_EXPLANATION_H

#include "cli/cli.h"
#include "entry_checks.pb-c.h"

#include <stdbool.h>

/* Asks the server why an identity is not issued, for the commands and the console. Results are in cli->arena. */

struct explain_question {
	const char *spiffe_id;
	const char *agent;        /* "": any agent */
	struct strings selectors; /* of the workload; none: they are not checked */
	const char *token;        /* for the token exchange, and then spiffe_id may be empty; NULL: none */
};

/* *out has at least one chain, and each chain has at least one step. */
enum code explain(struct cli *cli, const struct explain_question *question, Pb__Explanation **out, struct err *err);
const Pb__CheckChain *chain_with_verdict(const Pb__Explanation *explanation, const char *verdict); /* NULL: none */

static inline bool is_issued(const Pb__Explanation *explanation)
{
	return chain_with_verdict(explanation, "ok") != NULL;
}

static inline bool may_be_issued(const Pb__Explanation *explanation) /* the caller's roles hide whether it is */
{
	return !is_issued(explanation) && chain_with_verdict(explanation, "unknown") != NULL;
}

/* `agent_id` may be NULL for all agents. */
enum code refusals_fetch(struct cli *cli, const char *agent_id, size_t limit, bool list_offline,
			 const Pb__RefusedWorkloads **out, struct err *err);
/* Adds the members `total`, `silent` and `refusals` to an object. */
void refusals_put_json(struct buf *out, const Pb__RefusedWorkloads *refusals);

#endif
