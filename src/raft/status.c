/* SPDX-License-Identifier: Apache-2.0 */
/* What others may know of the replica: copied out by the raft loop as it goes round, read under the lock by anybody. */
#include "raft/replica_inside.h"

#include "base/clock.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PUBLISH_MS = 20 };

static int64_t heard_from(struct replica *r, uint64_t id)
{
	struct link_status link;

	return r->links != NULL && link_status(r->links, id, &link) ? link.last_heard_ms : 0;
}

void status_publish(struct replica *r, bool now)
{
	int64_t now_ms = clock_mono_ms();
	struct core_status status;
	struct replica_view view = { .alone = r->cluster == NULL, .self = r->id };

	if (r->core == NULL || (!now && now_ms - r->published_ms < PUBLISH_MS))
		return;
	r->publish_now = false;
	core_status(r->core, &status);
	view.hears_leader = status.now.leader != 0;
	view.is_leader = status.now.role == CORE_LEADER;
	view.candidate = status.now.role == CORE_CANDIDATE;
	view.ready = status.now.ready;
	view.installing = r->copy.coming || r->copy.taken;
	view.term = status.now.term;
	view.leader = status.now.leader;
	view.commit = status.commit;
	view.leader_heard_ms = view.is_leader ? now_ms : view.hears_leader ? heard_from(r, view.leader) : r->view.leader_heard_ms;
	pthread_mutex_lock(&r->lock);
	r->published_ms = now_ms;
	r->published = status;
	for (unsigned i = 0; i < status.n_peers; i++) {
		struct link_status link = { 0 };

		if (r->links != NULL)
			link_status(r->links, status.peers[i].id, &link);
		r->published_links[i].id = status.peers[i].id;
		r->published_links[i].up = link.up;
		r->published_links[i].last_heard_ms = link.last_heard_ms;
		snprintf(r->published_links[i].why, sizeof r->published_links[i].why, "%s", link.up ? "" : link.why);
	}
	view.applied = r->status.applied;
	r->view = view;
	pthread_mutex_unlock(&r->lock);
}

bool replica_is_removed(const struct replica *r)
{
	return atomic_load(&r->removed);
}

void replica_view(struct replica *r, struct replica_view *out)
{
	pthread_mutex_lock(&r->lock);
	*out = r->view;
	out->applied = r->status.applied;
	out->removed = r->removed;
	pthread_mutex_unlock(&r->lock);
}

static void copy_member(struct replica *r, const Pb__Member *from, int64_t now_ms, struct arena *arena, struct replica_member *to)
{
	struct pin *pins = arena_zalloc(arena, (from->n_pins + 1) * sizeof *pins);
	const struct census_words *words = census_of(r, from->id);

	to->id = from->id;
	to->name = arena_strdup(arena, from->name);
	to->address = arena_strdup(arena, from->address);
	to->api_address = arena_strdup(arena, from->api_address);
	to->software = arena_strdup(arena, from->software);
	to->node_id = arena_strdup(arena, from->node_id);
	to->self = from->id == r->id;
	to->leader = from->id == r->published.now.leader;
	to->candidate = to->self && r->view.candidate;
	to->voter = conf_is_voter(&r->published.conf, from->id);
	to->signer = from->signer;
	to->spare = from->spare;
	to->zone = arena_strdup(arena, from->zone);
	to->features = gate_features(r, from);
	to->removed = from->removed;
	to->up = to->self;
	to->last_contact_ms = to->self ? 0 : -1;
	to->match = to->self ? r->status.applied : 0;
	if (words != NULL && !from->removed) {
		to->applied = words->applied;
		to->disk_free_mb = words->connected ? words->disk_free_mb : 0;
		to->clock_ahead_ms = words->connected ? words->clock_ahead_ms : 0;
	}
	for (size_t i = 0; i < from->n_pins; i++)
		if (from->pins[i].len == PIN_LEN)
			memcpy(pins[to->n_pins++].bytes, from->pins[i].data, PIN_LEN);
	to->pins = pins;
	for (unsigned i = 0; i < r->published.n_peers; i++) {
		if (r->published.peers[i].id != from->id)
			continue;
		to->match = r->published.peers[i].match;
		to->up = r->published_links[i].up;
		to->why = arena_strdup(arena, r->published_links[i].why);
		if (r->published_links[i].last_heard_ms > 0)
			to->last_contact_ms = now_ms - r->published_links[i].last_heard_ms;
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

enum code replica_cluster(struct replica *r, struct arena *arena, struct replica_cluster *out, struct err *err)
{
	int64_t now_ms = clock_mono_ms();
	struct health *health;

	TRY(cluster_is_configured(r, err));
	*out = (struct replica_cluster){ .name = r->cluster->name };
	out->health = health = arena_alloc(arena, sizeof *health);
	pthread_mutex_lock(&r->lock);
	health_monitor_assess(r, health);
	out->survives = health->survives;
	out->cluster_id = arena_strdup(arena, r->place.cluster_id);
	out->epoch = r->place.epoch;
	out->term = r->published.now.term;
	out->leader = r->published.now.leader;
	out->applied = r->status.applied;
	out->commit = r->published.commit;
	out->changing = r->published.changing;
	out->voters = conf_voters(&r->published.conf);
	out->quorum = out->leader != 0;
	out->members = arena_zalloc(arena, (r->n_members + 1) * sizeof *out->members);
	for (size_t i = 0; i < r->n_members; i++) {
		struct replica_member *member = &out->members[out->n++];

		copy_member(r, r->members[i], now_ms, arena, member);
		member->health_index = health_index(health, member->id);
	}
	pthread_mutex_unlock(&r->lock);
	return CODE_OK;
}
