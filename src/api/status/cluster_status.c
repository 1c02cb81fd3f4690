/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Status, Cluster.BackupOverview and Cluster.Led: the members and their health (peers.md "Status as JSON"). */
#include "api/status/cluster_status.h"

#include "api/auth/may_sign.h"
#include "api/handlers/svc.h"
#include "api/status/agent_census.h"
#include "api/status/cluster_address.h"
#include "api/status/cluster_autopilot.h"
#include "api/status/cluster_backups.h"
#include "api/status/cluster_cas.h"
#include "api/status/cluster_jobs.h"
#include "api/status/cluster_placement.h"
#include "api/status/cluster_settings.h"
#include "api/status/cluster_upstream.h"
#include "api/status/strays.h"
#include "authority/sign.h"
#include "availability/availability.h"
#include "backup/overview.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/gotime.h"
#include "base/log_output.h"
#include "base/log_queue.h"
#include "base/string_list.h"
#include "raft/capacity.h"
#include "raft/health_text.h"
#include "raft/isolation.h"
#include "raft/membership/membership.h"
#include "server/server.h"

enum {
	CALL_MS = 30 * 1000, /* the deadline of a call that has none */
	REPLY_MS = 200,      /* reserved for the reply */
};

int64_t cluster_deadline_ms(const struct call *call)
{
	int64_t latest_ms = clock_mono_ms() + CALL_MS;

	return call->deadline_ms == INT64_MAX ? latest_ms : call->deadline_ms - REPLY_MS;
}

static void add_waiting(struct call *call, Pb__ClusterStatus *status, const char *node, bool x509, const char *id,
			int64_t known_ms)
{
	Pb__WaitingAuthority *waiting = pb_new(&pb__waiting_authority__descriptor, call->arena);
	Pb__WaitingAuthority **all = arena_alloc(call->arena, (status->n_waiting_authorities + 1) * sizeof *all);

	waiting->node = node;
	waiting->x509 = x509;
	waiting->authority_id = id;
	waiting->ripe_at = (known_ms != 0 ? known_ms / 1000 : call_now_s(call)) +
			   call->server->config->cluster.authority_spread_s + 1;
	for (size_t i = 0; i < status->n_waiting_authorities; i++)
		all[i] = status->waiting_authorities[i];
	all[status->n_waiting_authorities++] = waiting;
	status->waiting_authorities = all;
}

static void add_all_waiting(struct call *call, Pb__ClusterStatus *status, const char *node, const Pb__Journal *journal)
{
	for (size_t i = 0; i < journal->n_x509; i++)
		if (journal->x509[i]->status == PB__JOURNAL__STATUS__PREPARED && !journal->x509[i]->ripe)
			add_waiting(call, status, node, true, journal->x509[i]->authority_id,
				    journal->x509[i]->known_ms);
	for (size_t i = 0; i < journal->n_jwt; i++)
		if (journal->jwt[i]->status == PB__JOURNAL__STATUS__PREPARED && !journal->jwt[i]->ripe)
			add_waiting(call, status, node, false, journal->jwt[i]->authority_id,
				    journal->jwt[i]->known_ms);
}

/* They stand in the member's journal. */
static enum code add_authorities(struct call *call, struct view *view, const struct replica_member *member,
				 Pb__ClusterStatus *status, Pb__ClusterMember *out)
{
	Pb__Journal *journal;
	enum code rc = view_journal(view, member->node_id, call->arena, &journal, call->err);

	if (rc == CODE_NOT_FOUND)
		return CODE_OK; /* it has none yet */
	TRY(rc);
	if (!member->removed)
		add_all_waiting(call, status, member->name, journal);
	for (size_t i = 0; i < journal->n_x509; i++) {
		if (journal->x509[i]->status != PB__JOURNAL__STATUS__ACTIVE)
			continue;
		out->x509_authority = journal->x509[i]->authority_id;
		out->x509_ca_expires_at = journal->x509[i]->not_after;
		out->x509_ca_issued_at = journal->x509[i]->issued_at;
	}
	return CODE_OK;
}

const char *cluster_pin_text(struct call *call, const struct pin *pin)
{
	return pin_hex(pin, arena_alloc(call->arena, PIN_HEX));
}

static void describe_health(const struct health *health, const struct replica_member *member, Pb__ClusterMember *out)
{
	const struct member_health *verdict = &health->verdicts[member->health_index];
	const struct health_report *report = &health->members[member->health_index].report;

	out->healthy = verdict->healthy;
	out->lag_ms = verdict->lag_ms;
	/* A broken link can still pass some bytes, so only an answer counts. */
	out->last_contact_ms = member->heard_ms != 0 ? verdict->silent_ms : -1;
	if (member->state == STATE_UNREACHABLE)
		return;
	out->disk_wait_ms = report->disk_wait_ms;
	out->apply_wait_ms = report->apply_wait_ms;
	out->sign_wait_ms = report->sign_wait_ms;
	out->out_of_service = report->out_of_service;
}

Pb__ClusterMember *cluster_describe_member(struct call *call, const struct replica_cluster *cluster,
					   const struct replica_member *from)
{
	Pb__ClusterMember *out = pb_new(&pb__cluster_member__descriptor, call->arena);
	uint64_t newest = cluster->commit > cluster->applied ? cluster->commit : cluster->applied;

	out->id = from->id;
	out->name = from->name;
	out->role = cluster_role_names[out->role_number = from->role];
	out->state = cluster_state_names[out->state_number = from->state];
	out->slow = from->slow;
	out->voter = from->voter;
	out->zone = from->zone;
	out->kubernetes_node = from->kubernetes_node;
	out->peer_address = from->address;
	out->api_address = from->api_address;
	out->version = from->software;
	out->last_contact_ms = from->last_contact_ms;
	out->applied = from->answered || from->applied > from->match ? from->applied : from->match;
	if (!from->up && !from->removed)
		out->why = from->why;
	out->lag = !from->removed && newest > out->applied ? newest - out->applied : 0;
	out->disk_free_mb = from->disk_free_mb;
	out->peer_key = from->n_pins > 0 ? cluster_pin_text(call, &from->pins[0]) : "";
	out->former_peer_key = from->n_pins > 1 ? cluster_pin_text(call, &from->pins[1]) : "";
	out->clock_ahead_ms = from->clock_ahead_ms;
	if (from->health_index >= 0)
		describe_health(cluster->health, from, out);
	return out;
}

/* How long this node continues to sign without a leader (availability.md V2). */
static int64_t budget_s(struct call *call)
{
	const struct server *server = call->server;

	return availability_has_leader(server) ? server->config->cluster.max_staleness_s
					       : availability_budget_left_s(server->availability);
}

static const char *differs(struct call *call)
{
	char text[512];

	return replica_differs(call->server->replica, text) ? arena_strdup(call->arena, text) : "";
}

static bool may_remove_any(const struct membership_state *state)
{
	EACH_MEMBER (member, state)
		if (!membership_accepts(state, (struct membership_request){ REQUEST_REMOVE, member->id }))
			return false;
	return true;
}

static void add_health_problem(struct arena *arena, Pb__ClusterStatus *status, enum health_problem problem,
			       struct cluster_problem about)
{
	about.kind = health_kind(problem);
	cluster_add_problem(arena, status, &about);
}

static void add_health_problems(struct arena *arena, const struct replica_cluster *cluster, Pb__ClusterStatus *status)
{
	const struct member_state *members = cluster->membership->members;
	const struct health *health = cluster->health;

	for (size_t i = 0; i < cluster->n; i++) {
		const struct replica_member *member = &cluster->members[i];
		struct cluster_problem about = { .member = member->name };
		enum health_problem problem;

		if (member->health_index < 0 || (problem = health->verdicts[member->health_index].problem) == HEALTH_OK)
			continue;
		about.text = problem == HEALTH_UNREACHABLE && !member->up
				     ? cluster_unreachable_text(arena, status->members[i])
				     : members[member->health_index].problem;
		about.remedy = health_member_remedy(cluster, member, arena);
		add_health_problem(arena, status, problem, about);
	}
	for (unsigned a = 0; a < health->n; a++) {
		for (unsigned b = a + 1; b < health->n; b++) {
			const struct link_health *link = &health->links[a][b];
			struct cluster_problem about = { .member = members[a].name, .other_member = members[b].name };

			if (link->problem == HEALTH_OK)
				continue;
			about.text = health_link_text(link, about.member, about.other_member, arena);
			about.subject = arena_printf(arena, "%s, %s", about.member, about.other_member);
			add_health_problem(arena, status, link->problem, about);
		}
	}
}

/* The store keeps both numbers, so nothing is counted. */
static enum code add_totals(struct call *call, struct view *view, Pb__ClusterStatus *out)
{
	out->totals = pb_new(&pb__state_totals__descriptor, call->arena);
	agent_census_report(agent_census_last(), call->arena, out);
	TRY(view_entry_count(view, NULL, &out->totals->entries, call->err));
	return view_agent_count(view, NULL, &out->totals->agents, call->err);
}

static enum code describe_single(struct call *call, Pb__ClusterStatus *out)
{
	OWN_STRUCT(view) view = NULL;
	struct err why = { 0 };

	/* Health.Check has the same conditions, but a remote caller cannot use it. */
	if (sign_check_begun(call->server, &why) != CODE_OK || sign_check_plugins(call->server, &why) != CODE_OK)
		cluster_add_unhealthy_server(call->arena, out, why.text);
	out->trust_domain = call->server->td;
	TRY(call_view(call, &view));
	TRY(add_totals(call, view, out));
	TRY(cluster_add_cas(call, view, out));
	view_close(TAKE(view));
	cluster_check_disk(call->arena, out, NULL, capacity_free_mb(call->server->replica),
			   capacity_state_bytes(call->server->replica));
	cluster_add_job_problems(call, out);
	return cluster_add_settings_problems(call, out);
}

/* All members have the same state, so this node's size stands for theirs. */
static void check_disks(struct call *call, Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_members; i++) {
		const Pb__ClusterMember *member = status->members[i];

		if (member_state_of(member) != STATE_REMOVED && member_state_of(member) != STATE_UNREACHABLE)
			cluster_check_disk(call->arena, status, member->name, member->disk_free_mb,
					   capacity_state_bytes(call->server->replica));
	}
}

/* Comes after the verdict, because a drill changes neither the verdict nor the alerts. But nobody must follow a remedy
 * such as `cluster remove` because of it. */
static void add_drill(struct call *call, Pb__ClusterStatus *status)
{
	struct cluster_problem problem = { PROBLEM_DRILL };
	const char *victim = "all members off from each other";
	struct isolation isolation;
	char time[GO_TIME_MAX];

	if (!isolation_get(call->server->replica, &isolation))
		return;
	for (size_t i = 0; i < status->n_members; i++)
		if (status->members[i]->id == isolation.member)
			victim = arena_printf(call->arena, "%s off from the other members", status->members[i]->name);
	for (size_t i = 0; i < status->n_problems; i++)
		if (problem_kinds[problem_kind_of(status->problems[i]->code)].drill_explains)
			status->problems[i]->remedy = "Wait until the drill is over.";
	problem.text = arena_printf(call->arena, "this is a drill: %s has cut %s until %s", isolation.author, victim,
				    go_time_rfc3339(isolation.end_s, time));
	problem.deadline_s = isolation.end_s;
	cluster_add_root_cause(call->arena, status, &problem);
}

static enum code describe_cluster(struct call *call, struct replica_cluster cluster, Pb__ClusterStatus *out)
{
	const struct agent_census census = agent_census_last();
	struct replica_view now;
	uint64_t known = 0;
	OWN_STRUCT(view) view = NULL;

	replica_view(call->server->replica, &now);
	out->cluster_id = cluster.cluster_id;
	out->trust_domain = call->server->td;
	out->epoch = cluster.epoch;
	out->node = cluster.name;
	out->leader = cluster.leader_name;
	out->term = cluster.term;
	out->quorum = cluster.quorum;
	out->voters = cluster.voters;
	out->survives = cluster.survives;
	out->revision = cluster.applied;
	out->signing_budget_s = budget_s(call);
	out->differs = differs(call);
	out->cut_off = cluster.leader == 0 && availability_others_are_led(call->server->availability);
	out->unknown_peer = cluster.unknown_peer;
	out->members = arena_alloc(call->arena, (cluster.n + 1) * sizeof *out->members);
	TRY(call_view(call, &view));
	for (size_t i = 0; i < cluster.n; i++)
		known |= cluster.members[i].removed ? 0 : cluster.members[i].features;
	out->reattestable_agents = census.reattestable;
	out->reattestable_agents_end = census.reattestable_end_s;
	if (cluster.leader == 0 || (int64_t)census.expected < fault_number("agents.large_fleet", LARGE_FLEET))
		TRY(view_reattestable(view, clock_wall_s(), &out->reattestable_agents, &out->reattestable_agents_end,
				      call->err));
	for (size_t i = 0; i < cluster.n; i++) {
		Pb__ClusterMember *member = cluster_describe_member(call, &cluster, &cluster.members[i]);
		const char *asked, *why;
		bool has_failed = false;

		member->holds_back = !cluster.members[i].removed && cluster.members[i].features != known; /* V12 */
		TRY(add_authorities(call, view, &cluster.members[i], out, member));
		if (cluster.leader == 0 && (asked = availability_asked(call->server->availability, member->id,
								       call->arena, &has_failed)) != NULL)
			member->asked = asked;
		member->asked_in_vain = has_failed;
		if (cluster.members[i].up &&
		    (why = availability_unreachable(call->server->availability, member->id, call->arena)) != NULL)
			member->api_unreachable = why;
		out->members[out->n_members++] = member;
	}
	TRY(add_totals(call, view, out));
	TRY(cluster_add_cas(call, view, out));
	view_close(TAKE(view));
	TRY(strays_list(call, NULL, &out->stray_authorities, &out->n_stray_authorities));
	add_health_problems(call->arena, &cluster, out);
	check_disks(call, out);
	if (call->server->config->cluster.kubernetes != NULL)
		cluster_add_placement(call->arena, &cluster, out);
	cluster_add_autopilot_problems(call, &cluster, out);
	TRY(cluster_add_settings_problems(call, out));
	out->backups = backup_overview_collect(call->server, &cluster, call->arena);
	cluster_add_backup_problems(call->arena, out);
	TRY(cluster_add_upstream_problems(call, out));
	cluster_add_job_problems(call, out);
	cluster_conclude(call->arena, out, may_remove_any(cluster.membership));
	add_drill(call, out);
	return CODE_OK;
}

enum code cluster_status(struct call *call, const void *request, void *reply)
{
	const Pb__ClusterStatusRequest *in = request;
	Pb__ClusterStatus *out = reply;
	struct replica_cluster cluster;

	if (in->allow_single && !call->server->config->cluster.enabled)
		return in->with_verdict ? cluster_known_status(call, out) : describe_single(call, out);
	TRY(replica_survey(call->server->replica, cluster_deadline_ms(call), call->arena, &cluster, call->err));
	out->path_closed = in->path[0] != '\0' && call_check_fail_closed(call, "", in->path, NULL) != CODE_OK;
	TRY(describe_cluster(call, cluster, out));
	if (cluster.leader == 0)
		cluster_add_lost_address(call, out);
	return CODE_OK;
}

enum code cluster_known_status(struct call *call, Pb__ClusterStatus *out)
{
	char failure[LOG_FAILURE_MAX];
	struct replica_cluster cluster;

	if (call->server->config->cluster.enabled) {
		TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
		return describe_cluster(call, cluster, out);
	}
	TRY(describe_single(call, out));
	/* Released commands get the rest with other calls, and would list those problems twice. */
	out->backups = backup_overview_collect(call->server, NULL, call->arena);
	cluster_add_backup_problems(call->arena, out);
	cluster_check_log(call->arena, out, log_is_stalled(), log_is_failing(failure) ? failure : "");
	if (call->server->config->upstream != NULL)
		TRY(cluster_add_upstream_problems(call, out));
	out->quorum = true;
	cluster_conclude(call->arena, out, false);
	return CODE_OK;
}

enum code cluster_led(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	Pb__ClusterLed *out = reply;
	struct replica_cluster cluster;

	call->logged = true; /* clients that check the epoch also ask a single server */
	TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
	out->cluster_id = cluster.cluster_id;
	out->epoch = cluster.epoch;
	out->revision = cluster.applied;
	out->led = cluster.leader != 0 && availability_is_led(call->server->availability, &out->confirmed_ms);
	return CODE_OK;
}
