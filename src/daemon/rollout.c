/* SPDX-License-Identifier: Apache-2.0 */
#include "daemon/rollout.h"

#include "base/invariant.h"

#define FOR_PEERS(peer, facts)                                                                                         \
	for (const struct rollout_peer *peer = (facts)->peers; peer < (facts)->peers + (facts)->n_peers; peer++)

static const struct rollout_peer *find_peer(const struct rollout_facts *facts, uint64_t id)
{
	FOR_PEERS (peer, facts)
		if (peer->id == id)
			return peer;
	return NULL;
}

/* --- the restarts of other members --- */

static bool all_have_applied(const struct rollout_facts *facts)
{
	FOR_PEERS (peer, facts)
		if (!peer->is_up || !peer->is_current || peer->phase != ROLLOUT_APPLIED)
			return false;
	return facts->is_confirmed && facts->change == 0;
}

static bool may_release(const struct rollout_record *record, const struct rollout_facts *facts)
{
	const struct rollout_peer *peer = find_peer(facts, record->awaited);

	if (peer == NULL)
		return facts->must_retry || all_have_applied(facts);
	return peer->is_up && peer->phase != ROLLOUT_UNKNOWN && peer->phase != ROLLOUT_TRIAL &&
	       peer->ticket != record->accepted;
}

static void witness(struct rollout *state, const struct rollout_facts *facts)
{
	if (state->record.awaited != 0 && may_release(&state->record, facts))
		state->record.awaited = state->record.accepted = 0;
	FOR_PEERS (peer, facts)
		if (state->record.awaited == 0 && state->ticket == 0 && peer->is_up && peer->ticket != 0) {
			state->record.awaited = peer->id;
			state->record.accepted = peer->ticket;
		}
}

/* --- this member's restart --- */

static struct rollout_step enter(struct rollout state, enum rollout_phase phase, enum rollout_action action)
{
	state.phase = phase;
	if (phase != ROLLOUT_ANNOUNCED && phase != ROLLOUT_RESTARTING)
		state.ticket = 0;
	return (struct rollout_step){ state, action };
}

static struct rollout_step wait_in(struct rollout state, enum rollout_phase phase, enum rollout_obstacle obstacle,
				   uint64_t member)
{
	return (struct rollout_step){ enter(state, phase, ROLLOUT_NOTHING).next, ROLLOUT_NOTHING, obstacle, member };
}

/* A member that does not serve goes first: its restart costs nothing, and the others may have to wait for it. */
static bool goes_first(const struct rollout_peer *peer, const struct rollout_facts *facts)
{
	return peer->serves != facts->serves ? !peer->serves : peer->id < facts->self;
}

static enum rollout_obstacle obstacle_of(const struct rollout_peer *peer, const struct rollout_facts *facts)
{
	if (peer->is_current && peer->phase == ROLLOUT_APPLIED)
		return OBSTACLE_NONE;
	if (peer->is_up && peer->is_current && peer->phase == ROLLOUT_FAILED)
		return OBSTACLE_FAILURE;
	if (!peer->is_up)
		return OBSTACLE_NONE;
	if (!peer->is_current || peer->phase == ROLLOUT_CHECKING)
		return OBSTACLE_SILENCE;
	return peer->phase == ROLLOUT_TRIAL || goes_first(peer, facts) ? OBSTACLE_TURN : OBSTACLE_NONE;
}

static struct rollout_step announce(struct rollout state, const struct rollout_facts *facts)
{
	unsigned voters = facts->is_voter, running = voters;

	state.ticket = state.ticket ?: facts->new_ticket;
	FOR_PEERS (peer, facts) {
		if (peer->is_up && peer->accepted != state.ticket)
			return wait_in(state, ROLLOUT_ANNOUNCED, OBSTACLE_SILENCE, peer->id);
		voters += peer->is_voter;
		running += peer->is_voter && peer->is_up;
	}
	if (facts->n_peers > 0 && 2 * running <= voters)
		return wait_in(state, ROLLOUT_WAITING, OBSTACLE_MAJORITY, 0);
	if (!facts->may_stop)
		return enter(state, ROLLOUT_ANNOUNCED, ROLLOUT_ASK_LEADER);
	state.record.tried = facts->change;
	state.record.attempts++;
	state.record.was_out = !facts->serves && !facts->is_returning;
	return enter(state, ROLLOUT_RESTARTING, ROLLOUT_RESTART);
}

static struct rollout_step take_turn(struct rollout state, const struct rollout_facts *facts)
{
	uint64_t awaited = state.record.awaited;

	if (awaited != 0)
		return wait_in(state, ROLLOUT_WAITING,
			       find_peer(facts, awaited) != NULL ? OBSTACLE_TURN : OBSTACLE_REMOVAL, awaited);
	FOR_PEERS (peer, facts)
		if (obstacle_of(peer, facts) != OBSTACLE_NONE)
			return wait_in(state, ROLLOUT_WAITING, obstacle_of(peer, facts), peer->id);
	return facts->is_stopping ? enter(state, ROLLOUT_WAITING, ROLLOUT_NOTHING) : announce(state, facts);
}

static struct rollout_step judge_trial(struct rollout state, const struct rollout_facts *facts)
{
	if (facts->is_confirmed && (facts->serves || state.record.was_out))
		return enter(state, ROLLOUT_CHECKING, ROLLOUT_SAVE);
	return enter(state, ROLLOUT_TRIAL, facts->trial_is_over ? ROLLOUT_FALL_BACK : ROLLOUT_NOTHING);
}

static struct rollout_step decide(struct rollout now, const struct rollout_facts *facts)
{
	if (now.phase == ROLLOUT_RESTARTING)
		return enter(now, ROLLOUT_RESTARTING, ROLLOUT_NOTHING);
	if (now.phase == ROLLOUT_TRIAL)
		return judge_trial(now, facts);
	witness(&now, facts);
	if (facts->must_retry || (facts->is_confirmed && facts->change != now.record.tried))
		now.record.tried = now.record.attempts = now.record.was_out = 0;
	if (facts->change == 0)
		return enter(now, ROLLOUT_APPLIED, ROLLOUT_NOTHING);
	if (now.record.attempts == ROLLOUT_ATTEMPTS || facts->check == ROLLOUT_REFUSED)
		return enter(now, ROLLOUT_FAILED, ROLLOUT_NOTHING);
	if (facts->check == ROLLOUT_UNCHECKED)
		return enter(now, ROLLOUT_CHECKING, ROLLOUT_CHECK);
	return take_turn(now, facts);
}

static bool is_blocked(const struct rollout_step *step, const struct rollout_facts *facts)
{
	const struct rollout_peer *awaited = find_peer(facts, step->member);

	if (step->obstacle == OBSTACLE_TURN || step->obstacle == OBSTACLE_SILENCE)
		return awaited != NULL && awaited->is_absent;
	FOR_PEERS (peer, facts)
		if (step->action == ROLLOUT_ASK_LEADER && facts->was_refused && peer->is_absent)
			return true;
	return step->obstacle != OBSTACLE_NONE;
}

static void check_invariants(const struct rollout *before, const struct rollout_step *step,
			     const struct rollout_facts *facts)
{
	const struct rollout *after = &step->next;
	const struct rollout_record *record = &after->record;
	bool has_announced = after->phase == ROLLOUT_ANNOUNCED || after->phase == ROLLOUT_RESTARTING;
	bool begins_restart = after->phase == ROLLOUT_RESTARTING && before->phase != ROLLOUT_RESTARTING;

	/* A member takes part in one restart at a time: its own, or that of the member that it awaits. */
	INVARIANT((after->ticket != 0) == has_announced);
	INVARIANT(after->ticket == 0 || record->awaited == 0);
	INVARIANT((record->awaited != 0) == (record->accepted != 0));
	INVARIANT(record->attempts <= ROLLOUT_ATTEMPTS);

	INVARIANT(begins_restart == (step->action == ROLLOUT_RESTART));
	INVARIANT(!begins_restart || (facts->check == ROLLOUT_PASSED && facts->may_stop));
	INVARIANT(!begins_restart || (record->tried == facts->change && record->attempts > 0));

	/* Only a new process leaves RESTARTING, and begins a trial. A trial lasts until the settings are saved. */
	INVARIANT(before->phase != ROLLOUT_RESTARTING || after->phase == ROLLOUT_RESTARTING);
	INVARIANT((after->phase == ROLLOUT_TRIAL) == (before->phase == ROLLOUT_TRIAL && step->action != ROLLOUT_SAVE));
	INVARIANT(!step->is_blocked || after->phase == ROLLOUT_WAITING || after->phase == ROLLOUT_ANNOUNCED);
}

struct rollout_step rollout_step(struct rollout now, const struct rollout_facts *facts)
{
	struct rollout_step step = decide(now, facts);

	step.is_blocked = is_blocked(&step, facts);
	check_invariants(&now, &step, facts);
	return step;
}
