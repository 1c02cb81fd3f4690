/* SPDX-License-Identifier: Apache-2.0 */
/* `init`: makes this machine the first node of a cluster, and prints the command that joins the others. On a machine
 * that is already a member, it only prints a new command. */
#include "base/gotext.h"
#include "base/id.h"
#include "cmd/commands.h"
#include "cmd/setup/node_start.h"

#include <inttypes.h>
#include <string.h>

static const struct rpc token_rpc = { "/" NAME ".cluster.v1.Cluster/Token", &pb__cluster_token_answer__descriptor };

struct init_options {
	struct node_options node;
	const char *trust_domain;
	int64_t uses, ttl_ns;
};

static enum code check_options(const struct init_options *options, struct arena *arena, const char **trust_domain,
			       struct err *err)
{
	const char *name;

	if (options->ttl_ns < GO_SECOND)
		return err_set(err, CODE_INVALID_ARGUMENT, "-ttl must be at least 1s");
	if (options->uses < 1 || options->uses > UINT16_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-uses must be between 1 and %d", UINT16_MAX);
	if (options->trust_domain[0] == '\0')
		return CODE_OK;
	if (id_parse_td(options->trust_domain, arena, &name, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "-trustDomain %s", go_quoted(arena, options->trust_domain));
	/* The loader tolerates such a name in a configuration that could join an existing cluster. */
	if (name[0] == '.' || name[strlen(name) - 1] == '.' || strstr(name, "..") != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-trustDomain \"%s\" has an extra dot; SPIRE agents would reject its certificates",
			       name);
	*trust_domain = name;
	return CODE_OK;
}

static void print_join_command(const struct init_options *options, const struct node_plan *plan, const char *command)
{
	int64_t seconds = options->ttl_ns / GO_SECOND, count = seconds % 60 == 0 ? seconds / 60 : seconds;

	printf("\nTo add nodes, run this command as root on each of them:\n\n    %s\n\n", command);
	printf("The token admits %" PRId64 " %s and expires in %" PRId64 " %s%s. Keep it secret.\n", options->uses,
	       cli_plural((size_t)options->uses, "node", "nodes"), count, seconds % 60 == 0 ? "minute" : "second",
	       count == 1 ? "" : "s");
	if (plan->origin == CONFIG_OPERATOR)
		printf("The token carries no settings. First give each node your settings from\n%s, with its own name "
		       "and addresses.\n",
		       plan->path);
}

/* *answer stays NULL if the command has repaired a member that cannot create a token, such as one without quorum. */
static enum code create_token(const struct init_options *options, const struct node_plan *plan,
			      const Pb__ClusterStatus *status, Pb__ClusterTokenAnswer **answer, struct err *err)
{
	bool is_repair =
		plan->membership.stage == MEMBERSHIP_MEMBER &&
		(plan->text != NULL || options->node.address[0] != '\0' || options->node.bind_address[0] != '\0');
	Pb__ClusterTokenRequest request = PB__CLUSTER_TOKEN_REQUEST__INIT;

	request.ttl_s = options->ttl_ns / GO_SECOND;
	request.uses = (uint32_t)options->uses;
	if (is_repair && !status->quorum)
		err_set(err, CODE_UNAVAILABLE, "it has no quorum yet; `" NAME " status` shows the remedy");
	else if (node_call(plan, &token_rpc, &request, answer, err) == CODE_OK)
		return CODE_OK;
	if (!is_repair)
		return err_wrap(err, err->code, "the node is running, but cannot create a cluster token");
	setup_say(&plan->setup, "\nThe node runs at %s. It has created no cluster token: %s",
		  printable(plan->config.cluster.advertise), printable(err->text));
	return CODE_OK;
}

static enum code run_init(struct cli *cli, const void *arg, struct err *err)
{
	const struct init_options *options = arg;
	struct node_plan *plan = arena_zalloc(cli->arena, sizeof *plan);
	Pb__ClusterTokenAnswer *answer = NULL;
	const char *command = NULL;
	Pb__ClusterStatus *status;
	OWN_BUF json = { 0 };

	if (cli->rest.argc > 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "unexpected argument; usage: " NAME " init -trustDomain NAME [flags]");
	plan->options = &options->node;
	plan->command = NAME " init";
	TRY(check_options(options, cli->arena, &plan->trust_domain, err));
	TRY(node_plan_make(plan, cli, err));
	TRY(node_start_service(plan, NULL, &status, err));
	if (status != NULL && !cli_json(cli))
		printf("\n%s %s cluster %s.\n", printable(status->node),
		       plan->membership.stage == MEMBERSHIP_NONE ? "is the first node of the new" : "is a member of",
		       printable(status->cluster_id));
	if (!cli_json(cli))
		node_print_outcome(plan, status);
	if (status != NULL)
		TRY(create_token(options, plan, status, &answer, err));
	if (answer != NULL)
		command = arena_printf(cli->arena, NAME " join %s", setup_shell_word(cli->arena, answer->token));
	if (cli_json(cli)) {
		node_put_outcome(&json, plan, status);
		if (answer != NULL)
			json_write(&json, J_STR("token", answer->token), J_NUM("expires_at", answer->expires_at),
				   J_STR("join_command", command));
		print_object(stdout, J_FROM(&json));
	} else if (answer != NULL) {
		print_join_command(options, plan, command);
	}
	return CODE_OK;
}

static const struct flag init_flags[] = {
	NODE_FLAGS,
	FLAG_STRING(struct init_options, trust_domain, "trustDomain", "",
		    "Trust domain of the new cluster, such as example.org. You cannot change it later. Required, "
		    "unless the configuration already has it"),
	FLAG_INT(struct init_options, uses, "uses", 2, "Number of nodes that can join with the printed token"),
	FLAG_DURATION(struct init_options, ttl_ns, "ttl", 600 * GO_SECOND, "How long the printed token is valid"),
	FLAG_END,
};

/* It takes words only to reject them. Otherwise the flags after an extra word, such as -dry-run, would be ignored. */
const struct cli_command cmd_init = { { "init", init_flags }, sizeof(struct init_options), run_init, .words = true };
