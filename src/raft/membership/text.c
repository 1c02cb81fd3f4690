/* SPDX-License-Identifier: Apache-2.0 */
/* What operators read about a decision. A text names a command that changes the cluster only after membership_accepts
 * has approved that command. */
#include "raft/membership/membership_inside.h"

#include "base/reason.h"

static const char *const causes[] = {
	[CAUSE_NONE] = "it is in progress",
	[CAUSE_NO_QUORUM] = "the cluster has no quorum",
	[CAUSE_CHANGING] = "a membership change is in progress",
	[CAUSE_UNKNOWN_MEMBER] = "the member has been removed",
	[CAUSE_QUORUM] = "the other voters would have no quorum",
	[CAUSE_UNFIT] = "no other voter can lead",
	[CAUSE_TOO_FEW_VOTERS] = "a cluster with two voters cannot shrink to one; add a third voter first",
	[CAUSE_IS_LEADER] = "is the leader: transfer leadership first (`cluster transfer`)",
	[CAUSE_NOT_VOTER] = "is not a voter",
	[CAUSE_IS_VOTER] = "is already a voter; specify a spare",
	[CAUSE_IS_SIGNER] = "is a signer; specify a spare",
	[CAUSE_NO_SPARE] = "no spare is ready; add one with a token from `cluster token -spare`",
	[CAUSE_SWAPPING] = "a swap is in progress; see `cluster status`",
	[CAUSE_VOTER_DOWN] = "another voter cannot be added while a voter is down",
	[CAUSE_RESERVED] = "it is reserved as the replacement for a failed voter",
	[CAUSE_TOLERANCE] = "the cluster would survive fewer failures",
	[CAUSE_RETRYING] = "",
	[CAUSE_FAILED] = "the member cannot replicate",
	[CAUSE_ZONE_MAJORITY] = "one zone holds a majority of the voters",
	[CAUSE_ROLL_BACK] = "a swap cannot be completed",
	[CAUSE_VACANCY] = "the cluster has too few voters",
	[CAUSE_SILENT] = "the member does not respond",
};

/* Why the member does not count. */
static const char *problem_of(const struct member_state *member, struct arena *arena)
{
	if (member->role == ROLE_REMOVED || member->stopping)
		return arena_printf(arena, "%s is %s", member->name, member->stopping ? "stopping" : "being removed");
	if (!member_replicates(member) && member->problem != NULL)
		return member->problem;
	return arena_printf(arena, "%s has not confirmed that it can write its Raft log", member->name);
}

static const char *append_problems(const struct membership_state *state, const char *text, unsigned set,
				   struct arena *arena)
{
	const char *separator = ": ";

	EACH_MEMBER (member, state) {
		if ((set & member_bit(state, member)) == 0)
			continue;
		text = arena_printf(arena, "%s%s%s", text, separator, problem_of(member, arena));
		separator = "; ";
	}
	return text;
}

/* Names the links between working voters, and those of the step's member, that are down or have not passed the
 * probe. */
static const char *append_links(const struct membership_state *state, const char *text, struct membership_step step,
				struct arena *arena)
{
	unsigned set = quorum_voters(state) & ~membership_failed_voters(state);
	const char *separator = ": no working link between ";

	set |= step.member != NULL ? member_bit(state, step.member) : 0;
	EACH_MEMBER (a, state)
		for (const struct member_state *b = a + 1; b < state->members + state->n; b++) {
			unsigned bad = a->cut_from | (step.kind == STEP_PROBE ? a->unconfirmed_links : 0);

			if ((set & member_bit(state, a)) == 0 || (set & bad & member_bit(state, b)) == 0)
				continue;
			text = arena_printf(arena, "%s%s%s and %s", text, separator, a->name, b->name);
			separator = ", or between ";
		}
	return text;
}

const char *membership_cause(const struct membership_state *state, struct membership_step step, struct arena *arena)
{
	if (step.cause == CAUSE_RETRYING)
		return step.member->error;
	if (step.cause == CAUSE_UNFIT && step.member != NULL)
		return problem_of(step.member, arena);
	if (step.cause == CAUSE_SWAPPING && step.other != NULL)
		return arena_printf(arena, "the leader is demoting %s first", step.other->name);
	if (step.cause == CAUSE_TOLERANCE && step.kind == STEP_PROBE)
		return "the voters have not confirmed their links yet";
	if (step.cause == CAUSE_TOLERANCE || (step.cause == CAUSE_QUORUM && step.blamed == 0))
		return append_links(state, causes[step.cause], step, arena);
	if (step.cause >= CAUSE_IS_LEADER && step.cause <= CAUSE_IS_SIGNER)
		return arena_printf(arena, "'%s' %s", step.member->name, causes[step.cause]);
	return append_problems(state, causes[step.cause], step.blamed, arena);
}

static const char *refusal_cause(const struct membership_state *state, struct membership_request request,
				 struct membership_step step, struct arena *arena)
{
	if (step.cause == CAUSE_TOO_FEW_VOTERS && request.kind == REQUEST_STOP)
		return "a cluster with fewer than three voters cannot tolerate a stop";
	if (step.cause == CAUSE_TOO_FEW_VOTERS && request.kind == REQUEST_REPLACE)
		return "a swap needs three voters; promote a spare with `cluster promote` first";
	if (step.cause == CAUSE_TOO_FEW_VOTERS && quorum_count_voters(state) == 1)
		return "it is the only voter; to shut down the cluster, stop the server";
	if (step.cause == CAUSE_UNFIT && step.member != NULL && step.member->condition == CONDITION_UNREACHABLE)
		return arena_printf(arena, "%s is unreachable; start it first, or see `" NAME " status`",
				    step.member->id == request.member ? "it" : step.member->name);
	if (step.cause == CAUSE_QUORUM || step.cause == CAUSE_NO_QUORUM || step.cause == CAUSE_UNFIT)
		return arena_printf(arena, "%s; `" NAME " status` shows the remedy",
				    membership_cause(state, step, arena));
	return membership_cause(state, step, arena);
}

static const char *delay_cause(const struct membership_state *state, struct membership_step step, struct arena *arena)
{
	const char *cause = membership_cause(state, step, arena);
	unsigned failed = membership_failed_voters(state);
	const struct member_state *voter = &state->members[failed == 0 ? 0 : __builtin_ctz(failed)];

	if (step.cause == CAUSE_VOTER_DOWN &&
	    membership_accepts(state, (struct membership_request){ REQUEST_REPLACE, voter->id, step.member->id }))
		return arena_printf(arena, "%s; repair that voter, or run `cluster replace %s %s`", cause, voter->name,
				    step.member->name);
	return append_problems(state, cause, step.blamed != 0 ? 0 : failed, arena);
}

enum code membership_error(const struct membership_state *state, struct membership_request request,
			   struct membership_step step, struct err *err)
{
	static const char *const verbs[REQUEST_MAINTAIN + 1] = {
		[REQUEST_REMOVE] = "remove", [REQUEST_PROMOTE] = "promote",
		[REQUEST_DEMOTE] = "demote", [REQUEST_REPLACE] = "replace",
		[REQUEST_STOP] = "stop",     [REQUEST_TRANSFER] = "transfer leadership to",
	};
	OWN_STRUCT(arena) arena = arena_new();
	const struct member_state *member = membership_find(state, request.member);
	const char *what = request.kind == REQUEST_TRANSFER || request.kind == REQUEST_STEP_DOWN ? "transfer leadership"
												 : "change the members";

	if (member != NULL && verbs[request.kind] != NULL)
		what = arena_printf(arena, "%s '%s'", verbs[request.kind], member->name);
	if (step.kind == STEP_DONE)
		return CODE_OK;
	if (step.kind == STEP_ABORT)
		return err_set(err, CODE_ABORTED,
			       "the request to %s was undone after a member failed or changed; see `cluster status`",
			       what);
	if (step.kind == STEP_PENDING || request.started)
		return err_because(err, request.kind == REQUEST_REPLACE ? CODE_UNKNOWN : CODE_UNAVAILABLE,
				   REASON_IN_DOUBT, "the request to %s is accepted, but not complete yet: %s", what,
				   delay_cause(state, step, arena));
	return err_set(err, step.cause == CAUSE_UNKNOWN_MEMBER ? CODE_NOT_FOUND : CODE_FAILED_PRECONDITION,
		       "cannot %s: %s", what, refusal_cause(state, request, step, arena));
}

const char *membership_advise_removal(const struct membership_state *state, uint64_t id, uint64_t reader,
				      const char *remedy, struct arena *arena)
{
	const struct member_state *member = membership_find(state, id), *here = membership_find(state, reader);

	if (member == NULL || !membership_accepts(state, (struct membership_request){ REQUEST_REMOVE, id }))
		return remedy;
	return arena_printf(arena, "%s If it is permanently lost, run `" NAME " cluster remove %s`%s.", remedy,
			    member->name,
			    here == NULL || here == member || here->role == ROLE_SIGNER ? " on a healthy voter" : "");
}
