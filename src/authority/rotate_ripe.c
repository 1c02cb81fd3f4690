/* SPDX-License-Identifier: Apache-2.0 */
/* No authority is used before agents can know it (availability.md V8): a stock agent ends at a server certificate whose
 * authority it does not know. The leader records which are ripe (rotate_judge.c); until ours is, a member with a ripe
 * one signs for us (sign.c). A server without other members need not wait: as in SPIRE. Where nobody in reach can sign
 * (all have lost their keys, or the only one that could has died), waiting would help nobody: the oldest published one
 * in reach is used at once. Who answers nothing, or has only just started, is waited for a few seconds before that. */
#include "authority/rotate_inside.h"

#include "authority/sign.h"
#include "authority/sign_stall.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "store/view.h"

#include <string.h>

enum { SETTLE_MS = 10 * 1000 }; /* after a start: until links are up */

bool rotate_hears_leader(const struct rotation *r)
{
	struct replica_view view;

	replica_view(r->server->replica, &view);
	return has_no_cluster(r->server->availability) || view.hears_leader;
}

int64_t rotate_now_s(const struct rotation *r)
{
	return replica_median_ms(r->server->replica) / 1000;
}

bool rotate_is_usable(const struct rotation *r, const struct slot *slot)
{
	return slot->status == SLOT_ACTIVE && (slot->x509 != NULL || slot->jwt != NULL) &&
	       slot_is_in_time(slot, rotate_now_s(r));
}

/* The leader's word about it. */
static bool is_recorded(struct rotation *r, enum authority_kind kind, const char *authority_id)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Journal *journal;

	if (view_open(r->reader, &view, NULL) != CODE_OK ||
	    view_journal(view, r->server->node, arena, &journal, NULL) != CODE_OK)
		return false;
	for (size_t i = 0; kind == AUTHORITY_X509 && i < journal->n_x509; i++)
		if (strcmp(journal->x509[i]->authority_id, authority_id) == 0)
			return journal->x509[i]->ripe;
	for (size_t i = 0; kind == AUTHORITY_JWT && i < journal->n_jwt; i++)
		if (strcmp(journal->jwt[i]->authority_id, authority_id) == 0)
			return journal->jwt[i]->ripe;
	return false;
}

/* --- when nobody can sign --- */

struct others {
	size_t members; /* with this node */
	bool sign;      /* one in reach does */
	bool older;     /* one in reach has published one before ours, and waits as we do */
	bool all_said;  /* every one has told lately how its authorities are */
	bool starting;  /* one in reach has not told yet */
	bool lost;      /* one that signed has exited, and waiting for its restart would protect no agent */
};

/* Agents at the members that run have had time to learn it. Only members that are down keep it from being recorded. */
static bool has_spread(const struct rotation *r, const struct slot *slot)
{
	return rotate_hears_leader(r) &&
	       rotate_now_s(r) - slot->issued_at_s > r->server->config->cluster.authority_spread_s;
}

static void look_at_others(struct rotation *r, enum authority_kind kind, const struct slot *slot, struct others *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	int64_t now_ms = clock_mono_ms();
	struct replica_member *members;
	uint64_t self = 0;

	*out = (struct others){ .all_said = true };
	out->members = replica_members(r->server->replica, arena, &members);
	for (size_t i = 0; i < out->members; i++)
		if (members[i].self)
			self = members[i].id;
	for (size_t i = 0; i < out->members; i++) {
		const struct replica_signing *words = kind == AUTHORITY_X509 ? &members[i].x509 : &members[i].jwt;
		bool fresh = members[i].heard_ms > 0 && now_ms - members[i].heard_ms < SIGN_REACH_MS;

		if (members[i].self)
			continue;
		if (members[i].dead && words->signs && has_spread(r, slot))
			out->lost = true;
		else
			out->sign |= sign_reaches(&members[i], kind, now_ms);
		out->all_said &= fresh && members[i].up && words->settled;
		out->starting |= fresh ? !words->settled : members[i].up && !members[i].has_reported;
		out->older |= fresh && words->waits_s > 0 &&
			      (words->waits_s < slot->issued_at_s ||
			       (words->waits_s == slot->issued_at_s && members[i].id < self));
	}
}

static bool falls_back(struct rotation *r, struct slots *slots, const struct others *others)
{
	int64_t *since_ms = &r->nobody_since_ms[slots->kind], now_ms = clock_mono_ms();

	if (others->sign || rotate_is_usable(r, slots_current(slots))) { /* a former one of its own is the better one */
		*since_ms = -1;
		return false;
	}
	if (*since_ms < 0)
		*since_ms = now_ms;
	if (others->older || (others->starting && now_ms - *since_ms < SIGN_REACH_MS))
		return false;
	return others->all_said || others->lost || now_ms - r->server->started_ms >= SETTLE_MS;
}

bool rotate_is_ripe(struct rotation *r, struct slots *slots, struct slot *slot)
{
	struct others others;

	if (has_no_cluster(r->server->availability) || slot->ripe)
		return true;
	slot->ripe = is_recorded(r, slots->kind, slot->authority_id);
	if (slot->ripe)
		return true;
	look_at_others(r, slots->kind, slot, &others);
	return others.members <= 1 || falls_back(r, slots, &others);
}

static struct replica_signing describe(const struct rotation *r, struct slots *slots)
{
	const struct slot *current = slots_current(slots), *next = slots_next(slots);
	struct replica_signing words = { .settled = true, .signs = rotate_is_usable(r, current) };
	const struct slot *waits = current->status == SLOT_PREPARED ? current : next;

	if (!words.signs && waits->status == SLOT_PREPARED)
		words.waits_s = waits->issued_at_s;
	words.rotation_fails = rotation_failures(r) > 2; /* an election can fail both kinds once */
	words.signs &= !sign_is_stalled(slots->kind);
	return words;
}

void rotate_tell_members(struct rotation *r)
{
	struct replica_signing x509 = describe(r, &r->x509), jwt = describe(r, &r->jwt);

	replica_set_signing(r->server->replica, &x509, &jwt);
}
