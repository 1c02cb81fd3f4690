/* SPDX-License-Identifier: Apache-2.0 */
/* Publishes the replica's status. The Raft loop copies it from the core and the links, and any thread reads it. */
#include "raft/status.h"

#include "raft/admission.h"
#include "raft/health_monitor.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/snapshot_install.h"

#include <string.h>

enum { PUBLISH_MS = 20 };

struct status {
	/* written on the Raft loop under the lock */
	struct replica_view view;
	struct core_status core;
	struct link_status links[CONF_MAX]; /* in the order of core.peers */

	int64_t next_ms; /* Raft loop: when the copy becomes old */
	atomic_bool removed;
};

void status_init(struct replica *r)
{
	r->published = arena_zalloc(r->arena, sizeof *r->published);
}

void status_invalidate(struct replica *r)
{
	r->published->next_ms = 0;
}

void status_publish(struct replica *r)
{
	struct status *s = r->published;
	int64_t now_ms = clock_mono_ms();
	struct replica_view view = { .alone = r->cluster == NULL, .self = r->id };
	struct core_status core;
	struct link_status leader;

	if (r->core == NULL || now_ms < s->next_ms)
		return;
	s->next_ms = now_ms + PUBLISH_MS;
	core_status(r->core, &core);
	view.hears_leader = core.now.leader != 0;
	view.is_leader = core.now.role == CORE_LEADER;
	view.candidate = core.now.role == CORE_CANDIDATE;
	view.ready = core.now.ready;
	view.installing = snapshot_install_is_busy(r);
	view.term = core.now.term;
	view.leader = core.now.leader;
	view.commit = core.commit;
	peers_is_up(r, view.leader, &leader);
	view.leader_heard_ms = view.is_leader      ? now_ms
			       : view.hears_leader ? leader.last_heard_ms
						   : s->view.leader_heard_ms;
	pthread_mutex_lock(&r->lock);
	s->core = core;
	s->view = view;
	for (unsigned i = 0; i < core.n_peers; i++)
		peers_is_up(r, core.peers[i].id, &s->links[i]);
	pthread_mutex_unlock(&r->lock);
}

const struct core_status *status_core(const struct replica *r)
{
	return &r->published->core;
}

bool status_link_is_up(const struct replica *r, uint64_t member)
{
	for (unsigned i = 0; i < r->published->core.n_peers; i++)
		if (r->published->core.peers[i].id == member)
			return r->published->links[i].up;
	return false;
}

bool status_mark_removed(struct replica *r)
{
	return !atomic_exchange(&r->published->removed, true);
}

bool replica_is_removed(const struct replica *r)
{
	return atomic_load(&r->published->removed);
}

void replica_status(struct replica *r, struct replica_status *out)
{
	pthread_mutex_lock(&r->lock);
	*out = r->status;
	pthread_mutex_unlock(&r->lock);
}

void replica_view(struct replica *r, struct replica_view *out)
{
	pthread_mutex_lock(&r->lock);
	*out = r->published->view;
	out->applied = r->status.applied;
	out->removed = replica_is_removed(r);
	pthread_mutex_unlock(&r->lock);
}

static void copy_member(struct replica *r, const Pb__Member *from, int64_t now_ms, struct arena *arena, struct replica_member *to)
{
	struct pin *pins = arena_zalloc(arena, (from->n_pins + 1) * sizeof *pins);
	const struct member_report *report = member_reports_get(r, from->id);

	to->id = from->id;
	to->name = arena_strdup(arena, from->name);
	to->address = arena_strdup(arena, from->address);
	to->api_address = arena_strdup(arena, from->api_address);
	to->software = arena_strdup(arena, from->software);
	to->node_id = arena_strdup(arena, from->node_id);
	to->self = from->id == r->id;
	to->leader = from->id == status_core(r)->now.leader;
	to->candidate = to->self && r->published->view.candidate;
	to->voter = conf_is_voter(&status_core(r)->conf, from->id);
	to->signer = from->signer;
	to->spare = from->spare;
	to->zone = arena_strdup(arena, from->zone);
	to->features = admission_features(r, from);
	to->removed = from->removed;
	to->up = to->self;
	to->last_contact_ms = to->self ? 0 : -1;
	to->match = to->self ? r->status.applied : 0;
	if (report != NULL && !from->removed) {
		to->applied = report->applied;
		to->disk_free_mb = report->connected ? report->disk_free_mb : 0;
		to->clock_ahead_ms = report->connected ? report->clock_ahead_ms : 0;
	}
	for (size_t i = 0; i < from->n_pins; i++)
		if (from->pins[i].len == PIN_LEN)
			memcpy(pins[to->n_pins++].bytes, from->pins[i].data, PIN_LEN);
	to->pins = pins;
	for (unsigned i = 0; i < status_core(r)->n_peers; i++) {
		const struct link_status *link = &r->published->links[i];

		if (status_core(r)->peers[i].id != from->id)
			continue;
		to->match = status_core(r)->peers[i].match;
		to->up = link->up;
		to->why = arena_strdup(arena, link->why);
		if (link->last_heard_ms > 0)
			to->last_contact_ms = now_ms - link->last_heard_ms;
	}
}

const char *replica_role(const struct replica_member *member)
{
	if (member->removed)
		return "removed";
	if (member->leader)
		return "leader";
	if (member->signer)
		return "signer";
	if (!member->voter)
		return member->spare ? "spare" : "learner";
	return member->candidate ? "candidate" : "follower";
}

bool replica_is_signer(struct replica *r)
{
	const Pb__Member *self;
	bool is_signer;

	if (r->cluster == NULL)
		return false;
	pthread_mutex_lock(&r->lock);
	self = member_table_get(r, r->id);
	is_signer = self != NULL && self->signer;
	pthread_mutex_unlock(&r->lock);
	return is_signer;
}

enum code replica_cluster(struct replica *r, struct arena *arena, struct replica_cluster *out, struct err *err)
{
	int64_t now_ms = clock_mono_ms();
	struct health *health;

	TRY(replica_check_cluster(r, err));
	*out = (struct replica_cluster){ .name = r->cluster->name };
	out->health = health = arena_alloc(arena, sizeof *health);
	pthread_mutex_lock(&r->lock);
	health_monitor_assess(r, health);
	out->survives = health->survives;
	out->cluster_id = arena_strdup(arena, r->record.cluster_id);
	out->epoch = r->record.epoch;
	out->term = status_core(r)->now.term;
	out->leader = status_core(r)->now.leader;
	out->applied = r->status.applied;
	out->commit = status_core(r)->commit;
	out->changing = status_core(r)->changing;
	out->voters = conf_voters(&status_core(r)->conf);
	out->quorum = out->leader != 0;
	out->members = arena_zalloc(arena, (r->members->n + 1) * sizeof *out->members);
	for (size_t i = 0; i < r->members->n; i++) {
		struct replica_member *member = &out->members[out->n++];

		copy_member(r, r->members->rows[i], now_ms, arena, member);
		member->health_index = health_index(health, member->id);
	}
	pthread_mutex_unlock(&r->lock);
	return CODE_OK;
}
