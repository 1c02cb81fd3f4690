/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's word about authorities (availability.md V8). What it says goes into the state by a command, so that it
 * outlives the leader, and every node's rotation reads it there. A leader that comes takes up the stamp of the one
 * before; its own patience goes by the monotonic clock. */
#include "authority/rotation/inside.h"

#include "base/clock.h"
#include "base/log.h"
#include "store/view.h"

#include <stdio.h>
#include <string.h>

/* --- the rules --- */

bool propagation_has_reached_members(const struct propagation_member *members, size_t n, uint64_t index,
				     int64_t max_staleness_ms)
{
	for (size_t i = 0; i < n; i++)
		if (members[i].applied < index && members[i].silent_ms < max_staleness_ms)
			return false;
	return true;
}

enum propagation_stage propagation_decide(struct propagation_watch *watch, const struct propagation_facts *facts)
{
	int64_t age_ms;

	if (facts->stamp_ms == 0 && !facts->known)
		return PROPAGATION_UNCHANGED;
	if (facts->stamp_ms == 0) {
		if (watch->known_ms < 0)
			watch->known_ms = facts->mono_ms;
		return PROPAGATION_KNOWN;
	}
	age_ms = watch->known_ms >= 0 ? facts->mono_ms - watch->known_ms : facts->wall_ms - facts->stamp_ms;
	return age_ms >= facts->spread_ms ? PROPAGATION_DONE : PROPAGATION_UNCHANGED;
}

/* --- the leader --- */

/* A word is said again on the next look. The rotation waits here: not as long as for a change that must be carried out,
 * for the quorum may just be lost, and this node's next authority due. */
enum { SAY_MS = 3000 };

struct judgement {
	struct rotation *r;
	uint64_t revision; /* of what is looked at */
	struct propagation_member *members;
	size_t n_members;
	struct word {
		const char *node, *authority_id;
		bool ripe;
	} words[PROPAGATION_WATCHES];
	size_t n;
};

static struct propagation_watch *watch_of(struct rotation *r, const char *authority_id, uint64_t revision)
{
	struct propagation_watch *watch;

	for (size_t i = 0; i < r->n_watches; i++)
		if (strcmp(r->watches[i].authority_id, authority_id) == 0)
			return &r->watches[i];
	if (r->n_watches == PROPAGATION_WATCHES)
		return NULL; /* when others are gone */
	watch = &r->watches[r->n_watches++];
	*watch = (struct propagation_watch){ .index = revision, .known_ms = -1 };
	snprintf(watch->authority_id, sizeof watch->authority_id, "%s", authority_id);
	return watch;
}

static void judge(struct judgement *j, const char *node, const char *authority_id, int64_t stamp_ms)
{
	const struct config_cluster *config = &j->r->server->config->cluster;
	struct propagation_watch *watch = watch_of(j->r, authority_id, j->revision);
	struct propagation_facts facts = { clock_mono_ms(), replica_now_ms(j->r->server->replica),
					   config->authority_spread_s * 1000, false, stamp_ms };
	enum propagation_stage word;

	if (watch == NULL || j->n == PROPAGATION_WATCHES)
		return;
	watch->there = true;
	facts.known =
		propagation_has_reached_members(j->members, j->n_members, watch->index, config->max_staleness_s * 1000);
	word = propagation_decide(watch, &facts);
	if (word != PROPAGATION_UNCHANGED)
		j->words[j->n++] = (struct word){ node, authority_id, word == PROPAGATION_DONE };
}

static void judge_journal(struct judgement *j, const char *node, const Pb__Journal *journal)
{
	int64_t now_s = replica_now_ms(j->r->server->replica) / 1000;

	for (size_t i = 0; i < journal->n_x509; i++)
		if ((int)journal->x509[i]->status == SLOT_PREPARED && !journal->x509[i]->ripe &&
		    journal->x509[i]->not_after > now_s)
			judge(j, node, journal->x509[i]->authority_id, journal->x509[i]->known_ms);
	for (size_t i = 0; i < journal->n_jwt; i++)
		if ((int)journal->jwt[i]->status == SLOT_PREPARED && !journal->jwt[i]->ripe &&
		    journal->jwt[i]->not_after > now_s)
			judge(j, node, journal->jwt[i]->authority_id, journal->jwt[i]->known_ms);
}

static void count_members(struct judgement *j, struct arena *arena)
{
	int64_t now_ms = clock_mono_ms();
	struct replica_member *facts;
	size_t n = replica_members(j->r->server->replica, arena, &facts);

	j->members = arena_alloc(arena, n * sizeof *j->members);
	for (; j->n_members < n; j->n_members++) {
		const struct replica_member *member = &facts[j->n_members];
		int64_t heard_ms = member->heard_ms > 0 ? member->heard_ms : j->r->server->started_ms;

		j->members[j->n_members] = (struct propagation_member){ now_ms - heard_ms, member->applied };
	}
}

static enum code look(struct judgement *j, struct arena *arena, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Member **members;
	size_t n;

	TRY(view_open(j->r->reader, &view, err));
	TRY(view_members(view, arena, &members, &n, err));
	j->revision = view_revision(view);
	for (size_t i = 0; i < n; i++) {
		Pb__Journal *journal;
		enum code rc;

		if (members[i]->removed)
			continue;
		rc = view_journal(view, members[i]->node_id, arena, &journal, err);
		if (rc == CODE_OK)
			judge_journal(j, members[i]->node_id, journal);
		else if (rc != CODE_NOT_FOUND)
			return rc;
	}
	return CODE_OK;
}

static enum code say(struct rotation *r, const struct word *word, struct err *err)
{
	Pb__AuthorityRipe ripe = PB__AUTHORITY_RIPE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	ripe.node = word->node;
	ripe.authority_id = word->authority_id;
	ripe.ripe = word->ripe;
	command.kind_case = PB__COMMAND__KIND_AUTHORITY_RIPE;
	command.authority_ripe = &ripe;
	TRY(rotate_propose_within(r, SAY_MS, (Pb__Command *[]){ &command }, 1, err));
	log_info(word->ripe ? "Authority has propagated and can be activated" : "Authority has reached all members",
		 KV("subsystem_name", "ca_manager"), KV("node", word->node),
		 KV("local_authority_id", word->authority_id));
	return CODE_OK;
}

static void forget_gone(struct rotation *r)
{
	size_t kept = 0;

	for (size_t i = 0; i < r->n_watches; i++)
		if (r->watches[i].there) {
			r->watches[kept] = r->watches[i];
			r->watches[kept++].there = false;
		}
	r->n_watches = kept;
}

void rotate_track_propagation(struct rotation *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct judgement *j = arena_zalloc(arena, sizeof *j);
	struct replica_view view;
	struct err err = { 0 };
	enum code rc;

	replica_view(r->server->replica, &view);
	if (view.alone || !replica_leads(r->server->replica)) {
		r->n_watches = 0;
		return;
	}
	j->r = r;
	count_members(j, arena);
	rc = look(j, arena, &err);
	if (rc == CODE_OK)
		forget_gone(r);
	for (size_t i = 0; rc == CODE_OK && i < j->n; i++)
		rc = say(r, &j->words[i], &err);
	if (rc != CODE_OK)
		log_debug("Cannot check authority propagation yet", KV("subsystem_name", "ca_manager"),
			  KV("error", err.text));
}
