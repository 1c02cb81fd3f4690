/* SPDX-License-Identifier: Apache-2.0 */
/* `join`: makes this machine a member of the cluster that a token names. */
#include "cli/token_argument.h"
#include "cmd/commands.h"
#include "cmd/setup/node_start.h"

static void print_next_step(const Pb__ClusterStatus *status)
{
	if (status->n_problems > 0 && status->problems[0]->degrades)
		printf("\nRun `" NAME " status` to see the remedies.\n");
	else if (status->voters < 2)
		printf("\nThe cluster has only one voter. Next, join two other machines.\n");
	else if (status->voters < 3)
		printf("\nNext, join a third node. Two voters cannot survive a failure.\n");
	else
		printf("\nNext, enroll an agent: run `" NAME " agent token -name HOST` on any node.\n");
}

static enum code run_join(struct cli *cli, const void *options, struct err *err)
{
	struct node_plan *plan = arena_zalloc(cli->arena, sizeof *plan);
	Pb__ClusterStatus *status;
	struct join_token token;
	OWN_BUF json = { 0 };
	const char *text;

	TRY(token_argument(cli->rest, cli->arena, &text, err));
	TRY(join_token_decode(text, cli->arena, &token, err));
	plan->options = options;
	plan->command = NAME " join";
	plan->trust_domain = token.trust_domain;
	plan->token = &token;
	TRY(node_plan_examine(plan, cli, err));
	TRY(node_plan_make(plan, err));
	TRY(node_write_config(plan, err));
	TRY(node_start_service(plan, text, &status, err));
	if (cli_json(cli)) {
		node_put_outcome(&json, plan, status);
		if (status == NULL && !plan->for_unit)
			json_write(&json, J_OPT("token_file", plan->config.cluster.join_token_file));
		print_object(stdout, J_FROM(&json));
		return CODE_OK;
	}
	if (status != NULL)
		printf("\n%s %s cluster %s, as a %s.\n", printable(status->node),
		       plan->membership.stage == MEMBERSHIP_MEMBER ? "is already a member of" : "has joined",
		       printable(status->cluster_id), printable(node_role(status)));
	node_print_outcome(plan, status);
	if (status != NULL)
		print_next_step(status);
	return CODE_OK;
}

static const struct flag join_flags[] = { NODE_FLAGS, FLAG_END };

const struct cli_command cmd_join = { { "join", join_flags, "TOKEN", .last_wins = "bindAddress",
					.lenient = "name address knownMembers config dataDir" },
				      sizeof(struct node_options),
				      run_join };
