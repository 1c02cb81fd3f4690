/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the status. Only the first call must succeed: a sick server, an earlier release or SPIRE gives a report with
 * fewer facts. A current server audits none of the calls, so that -watch does not fill its audit log. */
#include "cmd/cluster/status_report.h"

#include "api/cluster/cluster_backups.h"
#include "api/cluster/cluster_problems.h"
#include "api/cluster/strays.h"
#include "base/clock.h"
#include "base/severity.h"
#include "cli/health.h"
#include "cmd/agent_contacts.h"
#include "proto/pb.h"

#include "agent.pb-c.h"
#include "entry.pb-c.h"

#include <string.h>

/* --- servers that send no totals and no CAs --- */

static enum code count_records(struct cli *cli, Pb__ClusterStatus *status, struct err *err)
{
	Pb__CountEntriesRequest count_entries = PB__COUNT_ENTRIES_REQUEST__INIT;
	Pb__CountAgentsRequest count_agents = PB__COUNT_AGENTS_REQUEST__INIT;
	Pb__CountEntriesResponse *entries;
	Pb__CountAgentsResponse *agents;

	TRY(cli_call(cli, RPC(CountEntries, &count_entries, &entries), err));
	TRY(cli_call(cli, RPC(CountAgents, &count_agents, &agents), err));
	status->totals = pb_new(&pb__state_totals__descriptor, cli_replies(cli));
	status->totals->entries = (uint64_t)entries->count;
	status->totals->agents = (uint64_t)agents->count;
	return CODE_OK;
}

static enum code describe_older_single(struct cli *cli, Pb__ClusterStatus **out, struct err *err)
{
	Pb__ClusterStatus *status = pb_new(&pb__cluster_status__descriptor, cli_replies(cli));
	struct err why = { 0 };
	enum code health;

	TRY(cli_trust_domain(cli, &status->trust_domain, err));
	TRY(count_records(cli, status, err));
	health = health_check_server(cli, &why);
	if (health != CODE_OK && health != CODE_UNIMPLEMENTED)
		cluster_add_unhealthy_server(cli_replies(cli), status, why.text);
	*out = status;
	return CODE_OK;
}

static void derive_ca(struct arena *arena, Pb__ClusterStatus *status, const Pb__ClusterMember *member)
{
	Pb__NodeCa *ca = cluster_add_ca(arena, status, member->name);

	ca->authority_id = member->x509_authority;
	ca->expires_at = member->x509_ca_expires_at;
	for (size_t i = 0; i < status->n_waiting_authorities; i++) {
		const Pb__WaitingAuthority *waiting = status->waiting_authorities[i];

		if (waiting->x509 && strcmp(waiting->node, member->name) == 0) {
			ca->next_authority_id = waiting->authority_id;
			ca->next_may_sign_at = waiting->ripe_at;
		}
	}
}

/* The counts are linearizable reads, so they would wait for a leader. */
static void complete_older_member(struct cli *cli, Pb__ClusterStatus *status)
{
	bool has_cas = status->n_cas > 0;
	struct err ignored = { 0 };

	for (size_t i = 0; i < status->n_members && !has_cas; i++)
		if (member_state_of(status->members[i]) != STATE_REMOVED)
			derive_ca(cli_replies(cli), status, status->members[i]);
	if (status->quorum)
		count_records(cli, status, &ignored);
}

static void add_severities(Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_problems; i++) {
		Pb__ClusterProblem *problem = status->problems[i];

		if (problem->severity[0] == '\0')
			problem->severity = severity_name(severity_of(problem->code, problem->degrades, false));
	}
}

/* --- a single server that sends no verdict --- */

/* SPIRE lacks the call, and a remote caller can lack the right to it. Neither is a problem of the server. */
static void assess_reported(struct cli *cli, Pb__ClusterStatus *status)
{
	Pb__ClusterTasksRequest request = PB__CLUSTER_TASKS_REQUEST__INIT;
	struct err ignored = { 0 };
	Pb__ClusterTasks *tasks;

	if (cli_call(cli, RPC(Tasks, &request, &tasks), &ignored) != CODE_OK)
		return;
	for (size_t i = 0; i < tasks->n_problems; i++)
		cluster_add_problem(cli_replies(cli), status,
				    &(struct cluster_problem){ .code = tasks->problems[i]->code,
							       .text = tasks->problems[i]->text,
							       .remedy = tasks->problems[i]->remedy,
							       .degrades = tasks->problems[i]->degrades });
	cluster_check_log(cli_replies(cli), status, tasks->log_stalled, tasks->log_failure);
}

/* SPIRE and older releases lack the call, and have no scheduled backups. */
static void assess_backups(struct cli *cli, Pb__ClusterStatus *status)
{
	Pb__BackupOverviewRequest request = PB__BACKUP_OVERVIEW_REQUEST__INIT;
	struct err ignored = { 0 };
	Pb__BackupOverview *backups;

	if (cli_call(cli, RPC(BackupOverview, &request, &backups), &ignored) != CODE_OK)
		return;
	status->backups = backups;
	cluster_add_backup_problems(cli_replies(cli), status);
}

static void assess_single(struct cli *cli, Pb__ClusterStatus *status)
{
	status->quorum = true;
	assess_backups(cli, status);
	assess_reported(cli, status);
	cluster_conclude(cli_replies(cli), status, false);
}

/* --- all servers --- */

static enum code collect(struct cli *cli, bool allow_single, struct status_report *out, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__AgentContacts *contacts = NULL;
	struct err ignored = { 0 };
	Pb__ClusterStatus *status;
	enum code rc;

	request.allow_single = allow_single;
	request.with_verdict = true;
	rc = cli_call(cli, RPC(Status, &request, &status), err);
	if (allow_single && (rc == CODE_FAILED_PRECONDITION || rc == CODE_UNIMPLEMENTED))
		TRY(describe_older_single(cli, &status, err));
	else if (rc == CODE_DEADLINE_EXCEEDED && cli->call == NULL)
		return err_set(err, rc,
			       "the server did not answer in time. Its process may be stopped, or its disk may hang. "
			       "In a cluster, run the command on another node");
	else if (rc != CODE_OK)
		return rc;
	else if (status->totals == NULL)
		complete_older_member(cli, status);
	else if (agent_contacts_count(cli, &contacts, &ignored) != CODE_OK)
		contacts = NULL;
	add_severities(status);
	if (status->health[0] == '\0' && status_is_single(status))
		assess_single(cli, status);
	else if (status->health[0] == '\0')
		cluster_conclude(cli_replies(cli), status, false);
	strays_add_problems(cli_replies(cli), status);
	*out = (struct status_report){ status, contacts, clock_wall_s() };
	return CODE_OK;
}

enum code status_report_collect(struct cli *cli, struct status_report *out, struct err *err)
{
	return collect(cli, true, out, err);
}

enum code status_report_collect_cluster(struct cli *cli, struct status_report *out, struct err *err)
{
	return collect(cli, false, out, err);
}

const char *status_ca_state(const Pb__NodeCa *ca, int64_t now_s)
{
	if (ca->authority_id[0] == '\0')
		return "pending";
	return ca->expires_at <= now_s ? "expired" : "active";
}
