/* SPDX-License-Identifier: Apache-2.0 */
/* `status` and `cluster status`: the verdict, and each problem with its remedy. `status` needs no cluster. */
#include "api/cluster/cluster_backups.h"
#include "api/cluster/cluster_problems.h"
#include "cli/health.h"
#include "cli/print.h"
#include "cmd/cluster/backup_print.h"
#include "cmd/cluster/cluster_print.h"
#include "cmd/commands.h"
#include "raft/health_text.h"

#include "agent.pb-c.h"
#include "bundle.pb-c.h"
#include "entry.pb-c.h"

#include <string.h>

#define SPIRE "/spire.api.server."
static const struct rpc bundle_rpc = { SPIRE "bundle.v1.Bundle/GetBundle", &pb__bundle__descriptor },
			entries_rpc = { SPIRE "entry.v1.Entry/CountEntries", &pb__count_entries_response__descriptor },
			agents_rpc = { SPIRE "agent.v1.Agent/CountAgents", &pb__count_agents_response__descriptor };

static const struct rpc status_rpc = { "/" NAME ".cluster.v1.Cluster/Status", &pb__cluster_status__descriptor };
static const struct rpc tasks_rpc = { "/" NAME ".cluster.v1.Cluster/Tasks", &pb__cluster_tasks__descriptor };
static const struct rpc backups_rpc = { "/" NAME ".cluster.v1.Cluster/BackupOverview",
					&pb__backup_overview__descriptor };

enum { EXIT_DEGRADED = 3, EXIT_NO_QUORUM = 4 }; /* 1 and 2 mean that the command itself failed */

struct status_options {
	struct cli_flags cli;
	bool check;
};

static enum code check_verdict(struct cli *cli, const struct status_options *options, const Pb__ClusterStatus *status,
			       struct err *err)
{
	if (!options->check || strcmp(status->health, "healthy") == 0)
		return CODE_OK;
	cli->exit_code = status->quorum ? EXIT_DEGRADED : EXIT_NO_QUORUM;
	return err_set(err, CODE_ABORTED, "health check failed: %s", printable(status->health));
}

/* SPIRE lacks the call, and a remote caller can lack the right to it. Neither is a problem of the server. */
static void assess_reported(struct cli *cli, Pb__ClusterStatus *status)
{
	Pb__ClusterTasksRequest request = PB__CLUSTER_TASKS_REQUEST__INIT;
	struct cluster_problem problem = { .degrades = true };
	struct err ignored = { 0 };
	enum health_problem kind;
	Pb__ClusterTasks *tasks;

	if (cli_call(cli, &tasks_rpc, &request, &tasks, &ignored) != CODE_OK)
		return;
	for (size_t i = 0; i < tasks->n_problems; i++)
		cluster_add_problem(cli->arena, status,
				    &(struct cluster_problem){ .code = tasks->problems[i]->code,
							       .text = tasks->problems[i]->text,
							       .remedy = tasks->problems[i]->remedy,
							       .degrades = tasks->problems[i]->degrades });
	if (!tasks->log_stalled && tasks->log_failure[0] == '\0')
		return;
	kind = tasks->log_stalled ? HEALTH_LOG_STALLED : HEALTH_LOG_FAILING;
	problem.code = health_code(kind);
	problem.text = arena_printf(cli->arena, "the server cannot write its log: %s",
				    tasks->log_stalled ? "the write is blocked" : tasks->log_failure);
	problem.remedy = health_remedy(kind, "", cli->arena);
	cluster_add_problem(cli->arena, status, &problem);
}

/* SPIRE and older releases lack the call, and have no scheduled backups. */
static void assess_backups(struct cli *cli, Pb__ClusterStatus *status)
{
	Pb__BackupOverviewRequest request = PB__BACKUP_OVERVIEW_REQUEST__INIT;
	struct err ignored = { 0 };
	Pb__BackupOverview *backups;

	if (cli_call(cli, &backups_rpc, &request, &backups, &ignored) != CODE_OK)
		return;
	status->backups = backups;
	cluster_add_backup_problems(cli->arena, status);
}

static void assess_single(struct cli *cli, Pb__ClusterStatus *status)
{
	struct err why = { 0 };

	status->quorum = true;
	if (health_check_server(cli, &why) != CODE_OK) {
		struct cluster_problem problem = {
			.code = "out_of_service",
			.text = arena_printf(cli->arena, "the server is unhealthy: %s", why.text),
			.remedy =
				"Check the server's log. The /ready endpoint of health_checks shows which check fails.",
			.degrades = true,
		};

		cluster_add_problem(cli->arena, status, &problem);
	}
	assess_backups(cli, status);
	assess_reported(cli, status);
	cluster_conclude(cli->arena, status);
}

static enum code show_single(struct cli *cli, const struct status_options *options, struct err *err)
{
	Pb__GetBundleRequest get_bundle = PB__GET_BUNDLE_REQUEST__INIT;
	Pb__CountEntriesRequest count_entries = PB__COUNT_ENTRIES_REQUEST__INIT;
	Pb__CountAgentsRequest count_agents = PB__COUNT_AGENTS_REQUEST__INIT;
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
	Pb__CountEntriesResponse *entries;
	Pb__CountAgentsResponse *agents;
	Pb__Bundle *bundle;

	TRY(cli_call(cli, &bundle_rpc, &get_bundle, &bundle, err));
	TRY(cli_call(cli, &entries_rpc, &count_entries, &entries, err));
	TRY(cli_call(cli, &agents_rpc, &count_agents, &agents, err));
	assess_single(cli, &status);
	if (cli_json(cli)) {
		OWN_BUF health = { 0 };

		cluster_put_health(&health, &status);
		print_object(stdout, J_STR("cluster_id", ""), J_STR("trust_domain", bundle->trust_domain),
			     J_NUM("entries", entries->count), J_NUM("agents", agents->count), J_FROM(&health));
		return check_verdict(cli, options, &status, err);
	}
	printf("Health           : %s\n", status.health);
	printf("Cluster          : none, a single server\n");
	printf("Trust domain     : %s\n", printable(bundle->trust_domain));
	printf("Entries          : %d\n", entries->count);
	printf("Agents           : %d\n", agents->count);
	if (status.backups != NULL)
		backup_print_line(stdout, &status);
	backup_print_table(stdout, &status);
	cluster_print_problems(stdout, &status);
	return check_verdict(cli, options, &status, err);
}

static enum code show_cluster(struct cli *cli, const void *options, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__ClusterStatus *status;

	TRY(cli_call(cli, &status_rpc, &request, &status, err));
	if (status->health[0] == '\0')
		cluster_conclude(cli->arena, status);
	if (cli_json(cli))
		cluster_print_json(stdout, status);
	else
		cluster_print_pretty(stdout, status);
	return check_verdict(cli, options, status, err);
}

static enum code show_any(struct cli *cli, const void *options, struct err *err)
{
	enum code rc = show_cluster(cli, options, err);

	return rc == CODE_FAILED_PRECONDITION || rc == CODE_UNIMPLEMENTED ? show_single(cli, options, err) : rc;
}

static const struct flag status_flags[] = {
	CLI_FLAGS(struct status_options),
	FLAG_BOOL(struct status_options, check, "check",
		  "Exit with status 3 if the health is degraded, or 4 if there is no quorum"),
	FLAG_END,
};
const struct cli_command cmd_status = { { "status", status_flags }, sizeof(struct status_options), show_any };
const struct cli_command cmd_cluster_status = { { "cluster status", status_flags },
						sizeof(struct status_options),
						show_cluster };
