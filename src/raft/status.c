/* SPDX-License-Identifier: Apache-2.0 */
/* Publishes the replica's status. The Raft loop copies it from the core and the links, and any thread reads it. */
#include "raft/status.h"

#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/snapshot_install.h"

#include <stdio.h>

enum { PUBLISH_MS = 20 };

struct status {
	/* written on the Raft loop under the lock */
	struct replica_view view;
	struct core_status core;
	struct link_status links[CONF_MAX];
	unsigned n_links;
	char unknown_peer[LINK_NAME_MAX + 1];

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
	snprintf(s->unknown_peer, sizeof s->unknown_peer, "%s", r->links != NULL ? link_unknown_peer(r->links) : "");
	s->n_links = 0;
	for (size_t i = 0; i < r->members->n && s->n_links < CONF_MAX; i++)
		if (!r->members->rows[i]->removed && r->members->rows[i]->id != r->id)
			peers_is_up(r, r->members->rows[i]->id, &s->links[s->n_links++]);
	pthread_mutex_unlock(&r->lock);
}

const struct core_status *status_core(const struct replica *r)
{
	return &r->published->core;
}

struct link_status status_link(const struct replica *r, uint64_t member)
{
	for (unsigned i = 0; i < r->published->n_links; i++)
		if (r->published->links[i].member == member)
			return r->published->links[i];
	return (struct link_status){ 0 };
}

const char *status_unknown_peer(const struct replica *r)
{
	return r->published->unknown_peer;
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

bool replica_leads(struct replica *r)
{
	struct replica_view view;

	replica_view(r, &view);
	return view.alone || (view.is_leader && view.ready);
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
