/* SPDX-License-Identifier: Apache-2.0 */
/* Builds struct replica_cluster from the member table, the published status and the members' reports. All parts are
 * read under the lock at one moment, so they agree with each other. */
#include "raft/admission.h"
#include "raft/health_monitor.h"
#include "raft/health_text.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/status.h"

#include <string.h>

enum { LASTING_MS = 10 * 1000 }; /* no request waits for a member that has been silent or stalled for longer */

static void copy_report(const struct member_report *report, struct arena *arena, struct replica_member *to)
{
	to->heard_ms = report->heard_ms;
	to->led_ms = report->led_ms;
	to->has_reported = report->connected;
	to->dead = report->dead && !to->up;
	to->applied = report->applied;
	to->disk_free_mb = report->connected ? report->disk_free_mb : 0;
	to->clock_ahead_ms = report->connected ? report->clock_ahead_ms : 0;
	to->holds_ports = report->holds_ports;
	to->journal_pending = report->journal_pending;
	to->x509 = report->x509;
	to->jwt = report->jwt;
	to->kubernetes_node = arena_strdup(arena, report->kubernetes_node);
	to->refusal = arena_strdup(arena, report->refusal);
	if (report->has_autopilot)
		to->autopilot = arena_memdup(arena, &report->autopilot, sizeof report->autopilot);
}

static void describe_self(const struct replica *r, struct arena *arena, struct replica_member *to)
{
	copy_report(member_reports_own(r), arena, to);
	to->autopilot = r->cluster != NULL ? &r->cluster->autopilot : NULL;
	to->self = to->up = true;
	to->heard_ms = clock_mono_ms();
	to->last_contact_ms = 0;
	to->match = to->applied = r->status.applied;
}

static void describe_other(const struct replica *r, struct arena *arena, struct replica_member *to)
{
	const struct member_report *report = member_reports_get(r, to->id);
	const struct core_status *core = status_core(r);
	struct link_status link = status_link(r, to->id);

	to->up = link.up;
	to->why = arena_strdup(arena, link.why);
	to->last_contact_ms = link.last_heard_ms > 0 ? clock_mono_ms() - link.last_heard_ms : -1;
	for (unsigned i = 0; i < core->n_peers; i++)
		if (core->peers[i].id == to->id)
			to->match = core->peers[i].match;
	if (report != NULL && !to->removed)
		copy_report(report, arena, to);
}

static enum cluster_role role_of(const struct replica *r, const struct replica_member *member)
{
	if (member->removed)
		return CLUSTER_REMOVED;
	if (member->leader)
		return CLUSTER_LEADER;
	if (member->signer)
		return CLUSTER_SIGNER;
	if (!member->voter)
		return member->spare ? CLUSTER_SPARE : CLUSTER_LEARNER;
	return member->self && status_core(r)->now.role == CORE_CANDIDATE ? CLUSTER_CANDIDATE : CLUSTER_FOLLOWER;
}

static struct replica_member describe_member(const struct replica *r, const Pb__Member *row, struct arena *arena)
{
	struct pin *pins = arena_zalloc(arena, (row->n_pins + 1) * sizeof *pins);
	struct replica_member member = {
		.id = row->id,
		.name = arena_strdup(arena, row->name),
		.node_id = arena_strdup(arena, row->node_id),
		.address = arena_strdup(arena, row->address),
		.api_address = arena_strdup(arena, row->api_address),
		.software = arena_strdup(arena, row->software),
		.zone = arena_strdup(arena, row->zone),
		.pins = pins,
		.leader = row->id == status_core(r)->now.leader,
		.voter = conf_is_voter(&status_core(r)->conf, row->id),
		.signer = row->signer,
		.removed = row->removed,
		.spare = row->spare,
		.state = STATE_REMOVED,
		.why = "",
		.refusal = "",
		.kubernetes_node = "",
		.features = admission_features(r, row),
	};

	for (size_t i = 0; i < row->n_pins; i++)
		if (row->pins[i].len == PIN_LEN)
			memcpy(pins[member.n_pins++].bytes, row->pins[i].data, PIN_LEN);
	if (row->id == r->id)
		describe_self(r, arena, &member);
	else
		describe_other(r, arena, &member);
	member.role = role_of(r, &member);
	return member;
}

static void add_health(const struct replica *r, const struct health *health, struct replica_member *member,
		       struct member_state *state, struct arena *arena)
{
	unsigned i = (unsigned)member->health_index;
	const struct member_health *verdict = &health->verdicts[i];
	const struct health_report *report = &health->members[i].report;
	bool is_silent = verdict->problem == HEALTH_UNREACHABLE || (verdict->problem == HEALTH_OK && !verdict->healthy);
	bool is_stuck = verdict->problem == HEALTH_UNREACHABLE || verdict->problem == HEALTH_DISK_STALLED;
	struct link_status link = status_link(r, member->id);

	/* Programs wait for "up", and a member that is far away on purpose is slow for good. */
	member->slow = health_is_slowness(verdict->problem) && verdict->replicates && report->out_of_service[0] == '\0';
	if (verdict->healthy || member->slow)
		member->state = STATE_UP;
	else if (is_silent)
		member->state = STATE_UNREACHABLE;
	else
		member->state = verdict->problem == HEALTH_LAGGING ? STATE_LAGGING : STATE_UNHEALTHY;
	member->departure = health->members[i].connected ? report->departure : DEPARTURE_NONE;

	if (verdict->replicates)
		state->condition = verdict->healthy ? CONDITION_HEALTHY : CONDITION_UNHEALTHY;
	else
		state->condition = member->up && !is_silent ? CONDITION_STALLED : CONDITION_UNREACHABLE;
	if (verdict->problem != HEALTH_OK)
		state->problem = health_member_text(health, i, member->name, arena);
	state->cut_from = health_cut_from(health, i);
	state->stopping = member->departure == DEPARTURE_EXITING;
	state->may_recover = health->members[i].connected ? !is_stuck || verdict->measured_ms <= LASTING_MS
							  : peers_may_return(&link);
}

/* The members have the same places as in the health model, and removed members follow. */
static void add_to_membership(const struct replica *r, const Pb__Member *row, struct replica_cluster *cluster,
			      struct replica_member *member, struct arena *arena)
{
	struct membership_state *all = cluster->membership;
	bool has_seat = conf_get(&status_core(r)->conf, row->id) != NULL;
	const Pb__Member *old = member_table_get(r, row->replaces);
	struct member_state *state;

	member->health_index = health_index(cluster->health, row->id);
	if (member->health_index < 0 && !has_seat)
		return;
	state = &all->members[member->health_index >= 0 ? (unsigned)member->health_index : all->n++];
	*state = (struct member_state){ row->id, old != NULL && !old->removed ? old->id : 0, member->name,
					member->zone };
	state->role = row->removed ? ROLE_REMOVED : row->signer ? ROLE_SIGNER : row->spare ? ROLE_SPARE : ROLE_VOTER;
	state->seat = member->voter ? SEAT_VOTER : has_seat ? SEAT_NONVOTER : SEAT_NONE;
	if (member->health_index >= 0)
		add_health(r, cluster->health, member, state, arena);
	if (member->leader)
		all->leader = state;
}

/* A leader steps down when too few voters answer, but voters with stalled disks still answer. */
static bool disks_block_commits(const struct replica_cluster *cluster)
{
	unsigned stalled = 0, silent = 0;

	for (unsigned i = 0; i < cluster->health->n; i++) {
		enum health_problem problem = cluster->health->verdicts[i].problem;

		stalled |= (unsigned)(cluster->health->members[i].voter && problem == HEALTH_DISK_STALLED) << i;
		silent |= (unsigned)(problem == HEALTH_UNREACHABLE) << i;
	}
	return stalled != 0 && !membership_is_majority(cluster->membership, ~(stalled | silent));
}

/* Under the lock. A single server, and a first member before it has written its row, list no members. */
static void describe_cluster(struct replica *r, struct arena *arena, struct replica_cluster *out)
{
	const struct core_status *core = status_core(r);
	struct health *health = arena_zalloc(arena, sizeof *health);
	struct replica_member *alone;

	*out = (struct replica_cluster){
		.cluster_id = arena_strdup(arena, r->record.cluster_id),
		.name = r->cluster != NULL ? r->cluster->name : "",
		.leader_name = arena_strdup(arena, member_table_name(r, core->now.leader)),
		.unknown_peer = arena_strdup(arena, status_unknown_peer(r)),
		.epoch = r->record.epoch,
		.term = core->now.term,
		.leader = core->now.leader,
		.applied = r->status.applied,
		.commit = core->commit,
		.voters = conf_voters(&core->conf),
		.members = arena_zalloc(arena, (r->members->n + 1) * sizeof *out->members),
		.n = r->members->n,
		.health = health,
		.membership = arena_zalloc(arena, sizeof *out->membership),
	};
	if (r->cluster != NULL)
		health_monitor_assess(r, health);
	out->membership->n = health->n;
	out->membership->changing = !core->conf_committed;
	out->self = alone = &out->members[out->n];
	*alone = (struct replica_member){ .id = r->id, .name = "", .voter = true, .health_index = -1 };
	describe_self(r, arena, alone);
	alone->role = CLUSTER_LEARNER;
	alone->features = store_features();
	for (size_t i = 0; i < out->n; i++) {
		out->members[i] = describe_member(r, r->members->rows[i], arena);
		add_to_membership(r, r->members->rows[i], out, &out->members[i], arena);
		if (out->members[i].self)
			out->self = &out->members[i];
	}
}

static struct replica_cluster view_of(struct replica *r, struct arena *arena)
{
	struct replica_cluster cluster;

	pthread_mutex_lock(&r->lock);
	describe_cluster(r, arena, &cluster);
	pthread_mutex_unlock(&r->lock);
	cluster.quorum = cluster.leader != 0 && !disks_block_commits(&cluster);
	cluster.survives = cluster.quorum ? membership_survives(cluster.membership) : 0;
	return cluster;
}

enum code replica_cluster(struct replica *r, struct arena *arena, struct replica_cluster *out, struct err *err)
{
	TRY(replica_check_cluster(r, err));
	*out = view_of(r, arena);
	return CODE_OK;
}

struct replica_cluster status_current(struct replica *r, struct arena *arena)
{
	status_invalidate(r);
	status_publish(r);
	return view_of(r, arena);
}

size_t replica_members(struct replica *r, struct arena *arena, struct replica_member **out)
{
	struct replica_cluster cluster = view_of(r, arena);
	size_t n = 0;

	*out = cluster.members;
	for (size_t i = 0; i < cluster.n; i++)
		if (!cluster.members[i].removed)
			cluster.members[n++] = cluster.members[i];
	if (n == 0)
		cluster.members[n++] = cluster.members[cluster.n];
	return n;
}

const struct replica_member *replica_member_named(const struct replica_cluster *cluster, const char *name)
{
	for (size_t i = 0; i < cluster->n; i++)
		if (!cluster->members[i].removed && strcmp(cluster->members[i].name, name) == 0)
			return &cluster->members[i];
	return NULL;
}
