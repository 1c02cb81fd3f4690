/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster: its founding, its members, the secrets by which new ones come in (availability.md V17, V19). */
#include "store/history.h"
#include "store/state.h"
#include "store/view.h"

#include <assert.h>
#include <string.h>

enum {
	MEMBERS_MAX = 9, /* of a configuration (raft/consensus/conf.h) */
	JOIN_KEPT_MS = 24 * 3600 * 1000 /* join secrets, after their end */
};

static enum code member_write(struct apply *a, const Pb__Member *member, struct err *err)
{
	struct span blob = message_pack_arena(member, a->arena);

	a->out->changed = true;
	a->out->member = (Pb__Member *)member;
	return row_replace(a->store, TABLE_MEMBER, CELLS(INT(member->id), BLOB(blob)), err);
}

/* For a change of who is a member or who votes, which the history lists. */
static enum code member_write_listed(struct apply *a, const Pb__Member *member, Pb__HistoryAction action,
				     struct err *err)
{
	TRY(history_event(a->store, PB__OBJECT_KIND__MEMBER, action, member->name, err));
	return member_write(a, member, err);
}

/* Calls `each` with every member until it answers true; *out is that one, or NULL. */
static enum code member_find(struct apply *a, bool (*each)(const Pb__Member *member, const Pb__Member *given),
			     const Pb__Member *given, Pb__Member **out, struct err *err)
{
	Pb__Member **members;
	size_t n;

	*out = NULL;
	TRY(members_read(a->store->db, a->arena, &members, &n, err));
	for (size_t i = 0; i < n && *out == NULL; i++)
		if (each(members[i], given))
			*out = members[i];
	return CODE_OK;
}

static bool same_id(const Pb__Member *member, const Pb__Member *given)
{
	return member->id == given->id;
}

/* *out is NULL if no present member has this id. */
static enum code find_present(struct apply *a, uint64_t id, Pb__Member **out, struct err *err)
{
	Pb__Member given = PB__MEMBER__INIT;

	given.id = id;
	TRY(member_find(a, same_id, &given, out, err));
	if (*out != NULL && (*out)->removed)
		*out = NULL;
	return CODE_OK;
}

static bool same_name(const Pb__Member *member, const Pb__Member *given)
{
	return !member->removed && member->id != given->id && strcmp(member->name, given->name) == 0;
}

static bool shares_pin(const Pb__Member *member, const Pb__Member *given)
{
	for (size_t i = 0; !member->removed && i < member->n_pins; i++)
		for (size_t k = 0; k < given->n_pins; k++)
			if (member->pins[i].len == given->pins[k].len &&
			    memcmp(member->pins[i].data, given->pins[k].data, given->pins[k].len) == 0)
				return true;
	return false;
}

static enum code name_is_free(struct apply *a, const Pb__Member *member, bool *ok, struct err *err)
{
	Pb__Member *other;

	TRY(member_find(a, same_name, member, &other, err));
	*ok = other == NULL;
	if (!*ok)
		return outcome_refuse(a, CODE_ALREADY_EXISTS,
				      "a member named '%s' already exists (%s): set a different `name` in cluster {}, "
				      "or remove that member first",
				      member->name, other->address);
	return CODE_OK;
}

enum code apply_cluster_found(struct apply *a, struct err *err)
{
	const Pb__ClusterFound *in = a->command->cluster_found;
	OWN_QUERY q = { 0 };
	Pb__Member member;
	const char *id;
	uint64_t epoch;
	bool row;

	if (in->member == NULL || in->cluster_id[0] == '\0')
		return outcome_refuse(a, CODE_INVALID_ARGUMENT,
				      "cannot bootstrap a cluster without a cluster ID and a first member");
	TRY(cluster_read(a->store->db, a->arena, &id, &epoch, err));
	if (id[0] != '\0')
		return outcome_refuse(a, CODE_ALREADY_EXISTS, "the cluster is already bootstrapped");
	TRY(query_first(a->store->db, SQL_CLUSTER_SET, CELLS(TEXT(in->cluster_id), INT(1)), &q, &row, err));
	query_done(&q);
	member = *in->member;
	member.id = ++a->store->numbers[SEQ_MEMBER];
	return member_write(a, arena_memdup(a->arena, &member, sizeof member), err);
}

/* A member describes itself, but its role and zone are not its own to write. `known` is NULL for a new member. */
static void keep_plan(Pb__Member *member, const Pb__Member *known)
{
	static const Pb__Member none = PB__MEMBER__INIT;
	const Pb__Member *from = known != NULL ? known : &none;

	member->spare = from->spare;
	member->zone = from->zone;
	member->replaces = from->replaces;
	member->paused_until_ms = from->paused_until_ms;
}

enum code apply_member_put(struct apply *a, struct err *err)
{
	const Pb__Member *in = a->command->member_put->member;
	Pb__Member *known, *member;
	bool ok;

	if (in == NULL)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "missing member");
	TRY(find_present(a, in->id, &known, err));
	if (known == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "no member has ID %llu", (unsigned long long)in->id);
	TRY(name_is_free(a, in, &ok, err));
	if (!ok)
		return CODE_OK;
	member = arena_memdup(a->arena, in, sizeof *in);
	member->signer = known->signer; /* others say that: it may have been changed since this was proposed */
	keep_plan(member, known);
	if (member->starts < known->starts) { /* an old word that came late */
		member->starts = known->starts;
		member->boot = known->boot;
	}
	return member_write(a, member, err);
}

enum code apply_member_remove(struct apply *a, struct err *err)
{
	uint64_t id = a->command->member_remove->id;
	Pb__Member *member;

	TRY(find_present(a, id, &member, err));
	if (member == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "no member has ID %llu", (unsigned long long)id);
	member->removed = true;
	member->lost = false; /* not its own to say */
	if (a->command->records_trust)
		member->removed_at = a->store->now_ms / 1000;
	return member_write_listed(a, member, PB__HISTORY_ACTION__DELETED, err);
}

/* How many are members, and how many of those are meant to vote. */
static enum code count_members(struct apply *a, unsigned *members, unsigned *voters, struct err *err)
{
	Pb__Member **all;
	size_t n;

	*members = *voters = 0;
	TRY(members_read(a->store->db, a->arena, &all, &n, err));
	for (size_t i = 0; i < n; i++) {
		*members += !all[i]->removed;
		*voters += member_should_vote(all[i]);
	}
	return CODE_OK;
}

static bool replaces(const Pb__Member *member, const Pb__Member *given)
{
	return member->replaces == given->id;
}

/* The member's role changes again, so no other member counts as its successor any longer. */
static enum code forget_successor(struct apply *a, uint64_t id, struct err *err)
{
	Pb__Member given = PB__MEMBER__INIT, *successor;

	given.id = id;
	TRY(member_find(a, replaces, &given, &successor, err));
	if (successor == NULL)
		return CODE_OK;
	successor->replaces = 0;
	return member_write(a, successor, err);
}

enum code apply_member_role(struct apply *a, struct err *err)
{
	const Pb__MemberRole *in = a->command->member_role;
	Pb__Member *member;
	unsigned members, voters;

	TRY(find_present(a, in->id, &member, err));
	if (member == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "no member has ID %llu", (unsigned long long)in->id);
	TRY(count_members(a, &members, &voters, err));
	if (in->signer && member_should_vote(member) && voters <= 2)
		return outcome_refuse(
			a, CODE_FAILED_PRECONDITION,
			"cannot demote '%s': a cluster with signers needs at least two voters; add another voter first",
			member->name);
	TRY(forget_successor(a, member->id, err));
	member->signer = in->signer;
	member->spare = false;
	member->replaces = 0;
	return member_write_listed(a, member, PB__HISTORY_ACTION__UPDATED, err);
}

/* --- the autopilot --- */

static enum code plan_roles(struct apply *a, const Pb__MemberPlan *in, struct err *err)
{
	Pb__Member *voter, *spare;
	unsigned members, voters;

	TRY(find_present(a, in->to_voter, &voter, err));
	TRY(find_present(a, in->to_spare, &spare, err));
	TRY(count_members(a, &members, &voters, err));
	if (voter == NULL || (spare == NULL && in->to_spare != 0))
		return outcome_refuse(a, CODE_NOT_FOUND, "no member has ID %llu",
				      (unsigned long long)(voter == NULL ? in->to_voter : in->to_spare));
	if (voter->signer)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION, "'%s' is a signer and cannot become a voter",
				      voter->name);
	if (spare != NULL && (!member_should_vote(spare) || spare->id == voter->id))
		return outcome_refuse(a, CODE_FAILED_PRECONDITION,
				      "cannot replace '%s': it is not a voter, or it would replace itself",
				      spare->name);
	if (spare != NULL && !voter->spare && voters <= 2)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION, "fewer than two voters would remain");
	TRY(forget_successor(a, voter->id, err));
	voter->spare = false;
	voter->replaces = in->rollback ? 0 : in->to_spare;
	TRY(member_write_listed(a, voter, PB__HISTORY_ACTION__UPDATED, err));
	if (spare == NULL)
		return CODE_OK;
	spare->spare = true;
	spare->replaces = 0;
	return member_write_listed(a, spare, PB__HISTORY_ACTION__UPDATED, err);
}

static enum code plan_zone(struct apply *a, const Pb__MemberPlan__Zone *in, struct err *err)
{
	Pb__Member *member;

	TRY(find_present(a, in->id, &member, err));
	if (member == NULL)
		return CODE_OK; /* it was removed meanwhile */
	member->zone = in->zone;
	return member_write(a, member, err);
}

static bool any_member(const Pb__Member *member __attribute__((unused)),
		       const Pb__Member *given __attribute__((unused)))
{
	return true;
}

/* Rows are never deleted, so the first row can hold a value of the whole cluster without a change of the schema. */
static enum code plan_pause(struct apply *a, int64_t until_ms, struct err *err)
{
	Pb__Member *first;

	TRY(member_find(a, any_member, NULL, &first, err));
	if (first == NULL)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION, "the cluster has no members yet");
	first->paused_until_ms = until_ms;
	return member_write(a, first, err);
}

enum code apply_member_plan(struct apply *a, struct err *err)
{
	const Pb__MemberPlan *in = a->command->member_plan;

	if (in->term != 0 && in->term != a->store->index_term)
		return outcome_refuse(a, CODE_UNAVAILABLE,
				      "the leader changed during the request; nothing was changed");
	if (in->to_voter != 0 || in->to_spare != 0)
		TRY(plan_roles(a, in, err));
	if (a->out->code != CODE_OK)
		return CODE_OK;
	for (size_t i = 0; i < in->n_zones; i++)
		TRY(plan_zone(a, in->zones[i], err));
	return in->sets_pause ? plan_pause(a, in->paused_until_ms, err) : CODE_OK;
}

/* --- joining --- */

/* Is there a place for one more? */
static enum code has_room(struct apply *a, const Pb__Join *join, bool *ok, struct err *err)
{
	const char *role = join->signer ? "signer" : "spare";
	unsigned members, voters;

	TRY(count_members(a, &members, &voters, err));
	*ok = members < MEMBERS_MAX && ((!join->signer && !join->spare) || voters >= 2);
	if (members >= MEMBERS_MAX)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION,
				      "the cluster already has the maximum of %u members, including non-voting "
				      "members: remove one first with `cluster remove`",
				      members);
	if (!*ok)
		return outcome_refuse(a, CODE_FAILED_PRECONDITION,
				      "cannot add a %s: the cluster needs at least two voters and has %u; add another "
				      "voter first (`cluster token` without -%s)",
				      role, voters, role);
	return CODE_OK;
}

/* One that ended more than a day ago; there may be none. Who comes late is told for so long why he is refused. */
static enum code find_ended_join(struct apply *a, struct span *hash, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*hash = (struct span){ 0 };
	TRY(query_open_table(a->store->db, "join_secret", &q, err));
	for (;;) {
		const Pb__Join *join;

		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		join = message_unpack(&pb__join__descriptor, column_blob(&q, 1), a->arena);
		if (join == NULL || join->expires_at * 1000 + JOIN_KEPT_MS >= a->store->now_ms)
			continue;
		*hash = column_blob_copy(&q, 0, a->arena);
		return CODE_OK;
	}
}

static enum code prune_joins(struct apply *a, struct err *err)
{
	struct span hash;

	for (;;) {
		TRY(find_ended_join(a, &hash, err));
		if (hash.len == 0)
			return CODE_OK;
		TRY(row_drop(a->store, TABLE_JOIN, CELLS(BLOB(hash)), NULL, err));
	}
}

enum code apply_join_create(struct apply *a, struct err *err)
{
	const Pb__JoinCreate *in = a->command->join_create;
	Pb__Join join = PB__JOIN__INIT;
	struct span hash = { in->hash.data, in->hash.len }, blob;

	if (in->hash.len != 32 || in->uses == 0)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "a cluster token needs a hash and at least one use");
	TRY(prune_joins(a, err));
	join.expires_at = in->expires_at;
	join.uses = in->uses;
	join.signer = in->signer;
	join.spare = in->spare;
	blob = message_pack_arena(&join, a->arena);
	a->out->changed = true;
	return row_replace(a->store, TABLE_JOIN, CELLS(BLOB(hash), BLOB(blob)), err);
}

static enum code join_take(struct apply *a, struct span hash, const Pb__Join *join, uint64_t member, struct err *err)
{
	Pb__Join left;
	struct span blob;

	assert(join != NULL); /* join_check says no without one */
	left = *join;
	left.uses--;
	left.members = arena_alloc(a->arena, (join->n_members + 1) * sizeof *left.members);
	if (join->n_members > 0)
		memcpy(left.members, join->members, join->n_members * sizeof *left.members);
	left.members[left.n_members++] = member;
	blob = message_pack_arena(&left, a->arena);
	return row_replace(a->store, TABLE_JOIN, CELLS(BLOB(hash), BLOB(blob)), err);
}

/* The answer was lost, or the others could not reach it at the address that it gave first. */
static enum code join_again(struct apply *a, Pb__Member *known, const Pb__Member *given, struct err *err)
{
	if (strcmp(known->address, given->address) == 0 && strcmp(known->api_address, given->api_address) == 0) {
		a->out->member = known;
		return CODE_OK;
	}
	known->address = given->address;
	known->api_address = given->api_address;
	return member_write(a, known, err);
}

enum code apply_join_redeem(struct apply *a, struct err *err)
{
	const Pb__JoinRedeem *in = a->command->join_redeem;
	struct span hash = { in->hash.data, in->hash.len };
	Pb__Member *known, *member;
	struct err why = { 0 };
	Pb__Join *join;
	unsigned members, voters;
	bool ok, let_in = false;

	if (in->member == NULL || in->member->n_pins == 0)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "the join request has no peer key fingerprint");
	TRY(join_read(a->store->db, hash, a->arena, &join, err));
	TRY(member_find(a, shares_pin, in->member, &known, err));
	for (size_t i = 0; join != NULL && known != NULL && i < join->n_members; i++)
		let_in |= join->members[i] == known->id;
	if (join_check(join, a->store->now_ms, let_in, &why) != CODE_OK)
		return outcome_refuse(a, why.code, "%s", why.text);
	assert(join != NULL);
	if (let_in)
		return join_again(a, known, in->member, err);
	if (known != NULL && strcmp(known->node_id, in->member->node_id) != 0)
		return outcome_refuse(
			a, CODE_ALREADY_EXISTS,
			"this node has the same peer key as member '%s': the key was copied from one node to another",
			known->name);
	member = arena_memdup(a->arena, in->member, sizeof *in->member);
	member->id = known != NULL ? known->id : 0; /* known: its join with another token did not come to its end */
	TRY(name_is_free(a, member, &ok, err));
	if (!ok)
		return CODE_OK;
	if (known == NULL)
		TRY(has_room(a, join, &ok, err));
	if (!ok)
		return CODE_OK;
	if (known == NULL)
		member->id = ++a->store->numbers[SEQ_MEMBER];
	member->signer = known != NULL ? known->signer : join->signer;
	member->removed = false;
	keep_plan(member, known);
	TRY(count_members(a, &members, &voters, err));
	if (known == NULL && !member->signer)
		member->spare = join->spare || (in->max_voters != 0 && voters >= in->max_voters);
	TRY(join_take(a, hash, join, member->id, err));
	return member_write_listed(a, member, PB__HISTORY_ACTION__CREATED, err);
}
