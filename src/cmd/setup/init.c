/* SPDX-License-Identifier: Apache-2.0 */
/* `init`: makes this machine the first node of a cluster, and prints the command that joins the others. The cluster
 * is new, or restored from a backup. On a machine that is already a member, it only prints a new command. */
#include "base/gotext.h"
#include "base/id.h"
#include "base/string_list.h"
#include "cmd/commands.h"
#include "cmd/setup/node_restore.h"
#include "cmd/setup/node_start.h"

#include <inttypes.h>
#include <string.h>

struct init_options {
	struct node_options node;
	struct restore_flags restore;
	const char *trust_domain, *upstream;
	int64_t uses, ttl_ns;
};

static enum code check_options(const struct init_options *options, struct arena *arena, const char **trust_domain,
			       struct err *err)
{
	const struct restore_flags *restore = &options->restore;
	const char *name;

	if (options->ttl_ns < GO_SECOND)
		return err_set(err, CODE_INVALID_ARGUMENT, "-ttl must be at least 1s");
	if (options->uses < 1 || options->uses > UINT16_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-uses must be between 1 and %d", UINT16_MAX);
	if (restore->source[0] == '\0' &&
	    (restore->identity[0] != '\0' || restore->keys[0] != '\0' || restore->new_ca ||
	     restore->cluster[0] != '\0' || restore->region[0] != '\0' || restore->endpoint[0] != '\0'))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-identity, -keys, -newCA, -cluster, -region and -endpoint require -restore");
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
		printf("A new node gets the cluster's shared settings. To add those of %s,\nrun `" NAME
		       " settings import` first.\n",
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
	else if (node_call(plan, RPC(Token, &request, answer), err) == CODE_OK)
		return CODE_OK;
	if (!is_repair)
		return err_wrap(err, err->code, "the node is running, but cannot create a cluster token");
	setup_say(&plan->setup, "\nThe node runs at %s. It has created no cluster token: %s",
		  printable(plan->config.cluster.advertise), printable(err->text));
	return CODE_OK;
}

static const char *describe_place(const struct node_plan *plan)
{
	if (plan->membership.stage != MEMBERSHIP_NONE)
		return "a member of";
	return plan->restores ? "the first node of the restored" : "the first node of the new";
}

static enum code run_init(struct cli *cli, const void *arg, struct err *err)
{
	const struct init_options *options = arg;
	struct node_plan *plan = arena_zalloc(cli->arena, sizeof *plan);
	Pb__ClusterTokenAnswer *answer = NULL;
	const char *command = NULL;
	struct node_restored restored = { 0 };
	Pb__ClusterStatus *status;
	OWN_BUF json = { 0 };
	enum code rc;

	plan->options = &options->node;
	plan->command = NAME " init";
	TRY(check_options(options, cli->arena, &plan->trust_domain, err));
	plan->restores = options->restore.source[0] != '\0';
	if (options->upstream[0] != '\0')
		plan->upstream = node_absolute_path(cli->arena, options->upstream);
	TRY(node_plan_examine(plan, cli, err));
	if (plan->restores)
		TRY(node_restore(plan, cli, &options->restore, &restored, err));
	if (!plan->restores) { /* also after a restore that an earlier run has finished */
		TRY(node_plan_make(plan, err));
		TRY(node_write_config(plan, err));
	}
	TRY(node_start_service(plan, NULL, &status, err));
	if (status != NULL && !cli_json(cli))
		printf("\n%s is %s cluster %s.\n", printable(status->node), describe_place(plan),
		       printable(status->cluster_id));
	if (!cli_json(cli))
		node_print_outcome(plan, status);
	if (!cli_json(cli) && restored.file != NULL)
		node_restore_print(&restored);
	rc = status != NULL ? create_token(options, plan, status, &answer, err) : CODE_OK;
	if (answer != NULL)
		command = arena_printf(cli->arena, NAME " join %s", shell_word(cli->arena, answer->token));
	if (cli_json(cli)) {
		node_put_outcome(&json, plan, status);
		if (restored.file != NULL)
			node_restore_put(&json, &restored);
		if (answer != NULL)
			json_write(&json, J_STR("token", answer->token), J_NUM("expires_at", answer->expires_at),
				   J_NUM("uses", options->uses), J_STR("join_command", command));
		else if (status != NULL)
			json_write(&json, J_STR("token_error", err->text));
		print_object(stdout, J_FROM(&json));
	} else if (answer != NULL) {
		print_join_command(options, plan, command);
	}
	return rc;
}

static const struct flag init_flags[] = {
	NODE_FLAGS,
	FLAG_STRING(struct init_options, trust_domain, "trustDomain", "",
		    "Trust domain of the new cluster, such as example.org. You cannot change it later. Required, "
		    "unless the configuration or a backup has it"),
	FLAG_STRING(struct init_options, upstream, "upstream", "",
		    "Directory with this node's files from `upstreamauthority init`, such as /var/lib/" NAME
		    "-upstream"),
	FLAG_STRING(struct init_options, restore.source, "restore", "",
		    "Restore a lost cluster from this backup file, or from the latest backup in this directory or at "
		    "s3://BUCKET/PREFIX"),
	FLAG_STRING(struct init_options, restore.identity, "identity", "",
		    "With -restore: file with the age private key of the backup; - reads it from standard input"),
	FLAG_STRING(struct init_options, restore.keys, "keys", "",
		    "With -restore: the keys.json that belongs to a snapshot file"),
	FLAG_STRING(struct init_options, restore.cluster, "cluster", "",
		    "With -restore: use only the backups of the cluster with this ID"),
	FLAG_STRING(struct init_options, restore.region, "region", "",
		    "With -restore: region of the S3 bucket (default: $AWS_REGION)"),
	FLAG_STRING(struct init_options, restore.endpoint, "endpoint", "",
		    "With -restore: URL of an S3-compatible service"),
	FLAG_BOOL(struct init_options, restore.new_ca, "newCA",
		  "With -restore: continue even if the keys are missing, do not match or are too old. Every agent then "
		  "needs a new bootstrap bundle"),
	FLAG_INT(struct init_options, uses, "uses", 2, "Number of nodes that can join with the printed token"),
	FLAG_DURATION(struct init_options, ttl_ns, "ttl", 600 * GO_SECOND, "How long the printed token is valid"),
	FLAG_END,
};

const struct cli_command cmd_init = {
	{ "init", init_flags, "[TRUST_DOMAIN]", .argument = "trustDomain", .last_wins = "bindAddress upstream restore",
	  .lenient = "trustDomain name address knownMembers config dataDir identity keys cluster region endpoint" },
	sizeof(struct init_options),
	run_init
};
