/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the members that a failover drill tests, and calls them.
 *
 * The targets are the servers of -server, or the sockets of -socketPath ("a,b,c"). With a context, they are the members
 * that the cluster's status lists. The drill changes nothing unless all targets are members of one cluster. */
#include "cmd/drill/drill_inside.h"

#include "base/string_list.h"
#include "cli/reach.h"
#include "cli/terminal.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>

enum { CONNECT_MS = 5000 };

void drill_sleep_ms(int64_t ms)
{
	nanosleep(&(struct timespec){ ms / 1000, ms % 1000 * 1000000 }, NULL);
}

/* --- calls --- */

enum code drill_call(struct drill *drill, size_t at, struct rpc rpc, struct arena *arena, struct err *err)
{
	enum code rc;

	if (drill->clients[at] == NULL)
		TRY(drill_target_connect(&drill->targets[at], CONNECT_MS, &drill->clients[at], err));
	client_timeout(drill->clients[at], CALL_MS);
	rc = client_rpc(drill->clients[at], rpc, arena, err);
	if (rc != CODE_OK && client_trailer(drill->clients[at], "grpc-status") == NULL)
		client_close(TAKE(drill->clients[at]));
	drill->n_unanswered += drill->clients[at] == NULL || rc == CODE_DEADLINE_EXCEEDED;
	return rc;
}

enum code drill_call_any(struct drill *drill, struct rpc rpc, struct err *err)
{
	struct err answered = { 0 }; /* explains more than the failure to reach another target */
	enum code rc = CODE_UNAVAILABLE;

	for (size_t i = 0; i < drill->n; i++) {
		size_t at = (drill->preferred + i) % drill->n;
		bool has_answer;

		rc = drill_call(drill, at, rpc, drill->arena, err);
		has_answer = drill->clients[at] != NULL;
		if (rc != CODE_UNAVAILABLE && (rc != CODE_DEADLINE_EXCEEDED || has_answer)) {
			drill->preferred = at;
			return rc;
		}
		if (has_answer)
			answered = *err;
	}
	if (answered.code == CODE_OK)
		return rc;
	*err = answered;
	return CODE_UNAVAILABLE;
}

enum code drill_status_of(struct drill *drill, size_t at, Pb__ClusterStatus **out, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;

	return drill_call(drill, at, RPC(Status, &request, out), drill->arena, err);
}

/* --- membership --- */

const Pb__ClusterMember *drill_find_member(const Pb__ClusterStatus *status, const char *name)
{
	for (size_t i = 0; i < status->n_members; i++)
		if (strcmp(status->members[i]->name, name) == 0 && member_state_of(status->members[i]) != STATE_REMOVED)
			return status->members[i];
	return NULL;
}

/* Is the server that reported `status` a member of the cluster under test? Clusters that were restored from one
 * snapshot can have the same ID, epoch and member names, so the peer keys are compared too. */
bool drill_is_member(const struct drill *drill, const Pb__ClusterStatus *status)
{
	const Pb__ClusterMember *self = drill_find_member(status, status->node);
	const Pb__ClusterMember *listed = drill_find_member(drill->cluster, status->node);

	if (strcmp(status->cluster_id, drill->cluster->cluster_id) != 0 || status->epoch != drill->cluster->epoch ||
	    self == NULL || listed == NULL)
		return false;
	/* After `cluster rotate-key`, one of the two may not know the new key yet. */
	return strcmp(self->peer_key, listed->peer_key) == 0 || strcmp(self->former_peer_key, listed->peer_key) == 0 ||
	       strcmp(self->peer_key, listed->former_peer_key) == 0;
}

const char *drill_describe(const struct drill *drill, const char *address, const Pb__ClusterStatus *status)
{
	return arena_printf(drill->arena, "%s (node \"%s\", cluster %s, epoch %" PRIu64 ")", address, status->node,
			    status->cluster_id, status->epoch);
}

/* --- targets --- */

static char *socket_list(struct drill *drill, struct reach *reach)
{
	return arena_strdup(drill->arena, reach_socket(reach));
}

enum code drill_find_socket(struct drill *drill, struct cli *cli, struct err *err)
{
	struct reach *reach;
	char *save = NULL;

	TRY(cli_reach(cli, &reach, err));
	drill->socket = strtok_r(socket_list(drill, reach), ",", &save);
	if (drill->socket == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "-socketPath must list at least one socket");
	return CODE_OK;
}

static const struct drill_target *target_named(const struct drill *drill, const char *name)
{
	for (size_t i = 0; i < drill->n; i++)
		if (strcmp(drill->targets[i].name, name) == 0)
			return &drill->targets[i];
	return NULL;
}

/* Asks the next target for its status, and learns its name. `reach` is NULL for a socket. */
static enum code try_target(struct drill *drill, struct reach *reach, const char *address, struct err *err)
{
	struct drill_target *target = &drill->targets[drill->n];
	Pb__ClusterStatus *status;

	*target = (struct drill_target){ .reach = reach, .address = address };
	if (drill_status_of(drill, drill->n, &status, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "%s", address);
	if (drill->cluster == NULL) {
		drill->cluster = status;
		drill->cluster_address = address;
	}
	if (!drill_is_member(drill, status))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s and %s are not members of the same cluster; "
			       "list the members of one cluster in -server or -socketPath",
			       drill_describe(drill, drill->cluster_address, drill->cluster),
			       drill_describe(drill, address, status));
	target->name = status->node;
	target->api_address = reach != NULL ? address : drill_find_member(status, status->node)->api_address;
	return CODE_OK;
}

/* A second address of the same member adds nothing. */
static enum code add_target(struct drill *drill, struct reach *reach, const char *address, struct err *err)
{
	enum code rc;

	if (drill->n == DRILL_TARGETS_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "a drill can use at most %d nodes", DRILL_TARGETS_MAX);
	rc = try_target(drill, reach, address, err);
	if (rc == CODE_OK && target_named(drill, drill->targets[drill->n].name) == NULL)
		drill->n++;
	else
		client_close(TAKE(drill->clients[drill->n]));
	return rc;
}

static enum code add_listed_targets(struct drill *drill, struct reach *reach, struct err *err)
{
	char *save = NULL;

	for (size_t i = 0; reach_server(reach, i) != NULL; i++)
		TRY(add_target(drill, reach, reach_server(reach, i), err));
	if (reach_by_tcp(reach))
		return CODE_OK;
	for (char *path = strtok_r(socket_list(drill, reach), ",", &save); path != NULL;
	     path = strtok_r(NULL, ",", &save))
		TRY(add_target(drill, NULL, path, err));
	return CODE_OK;
}

/* A signer rejects the test writes. */
static bool can_take_load(const Pb__ClusterMember *member)
{
	return member_state_of(member) == STATE_UP && member_role_of(member) != CLUSTER_SIGNER;
}

/* This machine may reach the cluster only through a load balancer. The drill then uses the context's addresses. */
static enum code discover_targets(struct drill *drill, struct cli *cli, struct err *err)
{
	const Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	struct err why = { 0 };

	TRY(cli_call(cli, RPC(Status, &request, &drill->cluster), err));
	drill->cluster_address = "the context's address";
	for (size_t i = 0; i < drill->cluster->n_members; i++) {
		const Pb__ClusterMember *member = drill->cluster->members[i];

		if (can_take_load(member) && add_target(drill, cli->reach, member->api_address, &why) != CODE_OK)
			terminal_say("Warning: cannot reach member %s at %s", printable(member->name),
				     printable(why.text));
	}
	for (size_t i = 0; drill->n == 0 && reach_server(cli->reach, i) != NULL; i++)
		(void)add_target(drill, cli->reach, reach_server(cli->reach, i), &why);
	if (drill->n == 0)
		return err_set(err, CODE_UNAVAILABLE, "cannot start the drill: %s", why.text);
	return CODE_OK;
}

enum code drill_find_cluster(struct drill *drill, struct cli *cli, struct err *err)
{
	if (reach_context(cli->reach) != NULL)
		TRY(discover_targets(drill, cli, err));
	else
		TRY(add_listed_targets(drill, cli->reach, err));
	drill->report.td = drill->cluster->trust_domain;
	if (!drill->cluster->quorum)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "cannot start the drill: the cluster has no leader; see `" NAME " status`");
	if (drill->cluster->survives < 1)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "cannot start the drill: the cluster cannot tolerate a failure (voters: %" PRIu32 "); "
			       "the drill needs at least three healthy voters",
			       drill->cluster->voters);
	return CODE_OK;
}

/* "Missing: 0" holds only for the targets, so the result must name the other members. */
static void note_untested(struct drill *drill)
{
	const char *names[DRILL_TARGETS_MAX], *remedy;
	size_t n = 0;

	for (size_t i = 0; i < drill->cluster->n_members && n < DRILL_TARGETS_MAX; i++) {
		const Pb__ClusterMember *member = drill->cluster->members[i];
		bool frozen = drill->report.kind == DRILL_REPLACE && strcmp(member->name, drill->local) == 0;

		if (can_take_load(member) && !frozen && target_named(drill, member->name) == NULL)
			names[n++] = member->name;
	}
	if (n == 0)
		return;
	if (drill->targets[0].reach == NULL)
		remedy = "run the drill with a login (`" NAME " login token`)";
	else if (reach_context(drill->targets[0].reach) == NULL)
		remedy = "list all members in -server";
	else
		remedy = "run the drill on a machine that can reach their API ports";
	drill_add_note(&drill->report,
		       arena_printf(drill->arena,
				    "%s got no test load and no check for lost writes. To include all members, %s.",
				    strings_join(drill->arena, names, n, ", "), remedy));
	terminal_say("Warning: the drill tests only %zu of %zu members; to include all, %s", drill->n, drill->n + n,
		     remedy);
}

/* A cluster of five voters can still tolerate a failure while one of them is down. */
static void note_absent(struct drill_report *report)
{
	const char *names[DRILL_TARGETS_MAX], *list;
	size_t n = 0;

	for (size_t i = 0; i < report->n_nodes; i++)
		if (report->nodes[i].absent)
			names[n++] = report->nodes[i].name;
	if (n == 0)
		return;
	list = strings_join(report->arena, names, n, ", ");
	drill_add_note(report, arena_printf(report->arena, "The drill skipped the voters that were not up: %s.", list));
	terminal_say("Warning: the drill skips the voters that are not up: %s; see `" NAME " status`", printable(list));
}

void drill_list_nodes(struct drill *drill)
{
	struct drill_report *report = &drill->report;

	for (size_t i = 0; i < drill->cluster->n_members && report->n_nodes < DRILL_TARGETS_MAX; i++) {
		const Pb__ClusterMember *member = drill->cluster->members[i];
		const struct drill_target *target = target_named(drill, member->name);

		if (member_state_of(member) == STATE_REMOVED || (!member->voter && target == NULL))
			continue;
		report->nodes[report->n_nodes++] = (struct drill_node){
			.name = member->name,
			.address = target != NULL ? target->address : NULL,
			.voter = member->voter,
			.absent = member->voter && member_state_of(member) != STATE_UP,
		};
	}
	note_absent(report);
	note_untested(drill);
}
