/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/member_actions.h"

#include "base/fault.h"
#include "base/pod_remedy.h"
#include "raft/autopilot.h"
#include "raft/health_text.h"
#include "raft/introduction.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/raft_call.h"
#include "raft/second_voter.h"
#include "store/author.h"
#include "store/expect.h"

#include <stdio.h>

enum {
	REFUSED_MS = 2000,       /* a refusal that lasts so long is reported */
	UNREACHED_MS = 5 * 1000, /* before the first warning about the second member */
};

/* --- the Raft core --- */

struct operation {
	struct core_change change;
	struct core_transfer transfer;
	struct raft_result result;
};

static void changed(struct core_change *change, enum code code, const char *why)
{
	raft_call_set_result(&LIST_ITEM(change, struct operation, change)->result, code, why);
}

static void transferred(struct core_transfer *transfer, enum code code, const char *why)
{
	raft_call_set_result(&LIST_ITEM(transfer, struct operation, transfer)->result, code, why);
}

static enum code change_seat(struct replica *r, enum core_change_kind kind, const struct member_state *member,
			     struct err *err)
{
	static const char *const verbs[] = {
		[CORE_ADD] = "added", [CORE_PROMOTE] = "promoted", [CORE_DEMOTE] = "demoted", [CORE_REMOVE] = "removed"
	};
	static struct metric_counter swaps;
	char address[32];
	struct operation op = { .change = { .kind = kind, .id = member->id, .address = address, .done = changed } };

	snprintf(address, sizeof address, "%llu", (unsigned long long)member->id);
	TRY(core_change(r->core, &op.change, err));
	TRY(raft_call_await_core(r, &op.result, err));
	log_info("Cluster membership changed", KV("subsystem_name", "raft"), KV("member", member->name),
		 KV("change", verbs[kind]));
	if (kind == CORE_PROMOTE && member->replaces != 0)
		metric_count(&swaps, NAME "_autopilot_swaps_total", NULL);
	return CODE_OK;
}

/* The endorsement comes first, because the next election may need a member that has missed all of this. */
static enum code give_vote(struct replica *r, const struct member_state *member, struct err *err)
{
	uint64_t term = r->role.term;

	TRY(introduction_endorse(r, member->id, err));
	if (r->core == NULL || r->role.term != term)
		return err_set(err, CODE_UNAVAILABLE, "leadership was lost");
	raft_loop_tick(r);
	return change_seat(r, CORE_PROMOTE, member, err);
}

static enum code transfer(struct replica *r, const struct member_state *to, struct err *err)
{
	struct operation op = { .transfer = { .id = to->id, .done = transferred } };

	TRY(core_transfer(r->core, &op.transfer, err));
	TRY(raft_call_await_core(r, &op.result, err));
	log_info("Transferred leadership", KV("subsystem_name", "raft"), KV("member", to->name));
	return CODE_OK;
}

/* --- the member table --- */

/* Has no deadline, because the next decision must know the outcome. A change of the leader aborts the wait. */
static enum code write_table(struct replica *r, Pb__Command *command, struct err *err)
{
	command->unguarded_because = "only the leader's task writes, and the proposal is bound to its term";
	TRY(member_table_propose(r, command, INT64_MAX, NULL, err));
	member_table_reload(r);
	return CODE_OK;
}

static enum code write_plan(struct replica *r, Pb__Command command, Pb__MemberPlan *plan, struct err *err)
{
	plan->term = r->role.term;
	command.kind_case = PB__COMMAND__KIND_MEMBER_PLAN;
	command.member_plan = plan;
	return write_table(r, &command, err);
}

static enum code reassign(struct replica *r, Pb__Command command, struct membership_step step, const char *reason,
			  struct err *err)
{
	Pb__MemberPlan plan = PB__MEMBER_PLAN__INIT;

	plan.to_voter = step.member->id;
	plan.to_spare = step.other != NULL ? step.other->id : 0;
	plan.rollback = step.cause == CAUSE_ROLL_BACK;
	TRY(write_plan(r, command, &plan, err));
	log_info("Autopilot is reassigning a vote", KV("subsystem_name", "raft"),
		 KV("from", step.other != NULL ? step.other->name : ""), KV("to", step.member->name),
		 KV("reason", reason));
	return CODE_OK;
}

static enum code mark_removed(struct replica *r, Pb__Command command, struct membership_step step, struct err *err)
{
	Pb__MemberRemove remove = PB__MEMBER_REMOVE__INIT;

	remove.id = step.member->id;
	command.kind_case = PB__COMMAND__KIND_MEMBER_REMOVE;
	command.member_remove = &remove;
	TRY(write_table(r, &command, err));
	if (step.cause == CAUSE_SILENT)
		log_warn("Autopilot removed an unresponsive member; its authorities stay valid until you revoke them",
			 KV("subsystem_name", "raft"), KV("member", step.member->name));
	return CODE_OK;
}

static enum code change_role(struct replica *r, const struct membership_state *state, struct membership_step step,
			     const Pb__NameRequest *request, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *reason = step.cause == CAUSE_NONE ? "cluster replace" : membership_cause(state, step, arena);
	const Pb__Author *autopilot = AUTHOR_CLUSTER(arena_printf(arena, "autopilot: %s", reason));
	Pb__MemberRole role = PB__MEMBER_ROLE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	command.author = step.cause == CAUSE_NONE ? NULL : (Pb__Author *)autopilot;
	if (step.cause == CAUSE_NONE && request != NULL) {
		command.author = request->author;
		command_set_right(&command, request->right);
	}
	if (step.kind == STEP_PLAN)
		return reassign(r, command, step, reason, err);
	if (step.kind == STEP_MARK_REMOVED)
		return mark_removed(r, command, step, err);
	role.id = step.member->id;
	role.signer = step.kind == STEP_MARK_SIGNER;
	command.kind_case = PB__COMMAND__KIND_MEMBER_ROLE;
	command.member_role = &role;
	return write_table(r, &command, err);
}

enum code member_actions_perform(struct replica *r, const struct membership_state *state, struct membership_step step,
				 const Pb__NameRequest *request, struct err *err)
{
	raft_loop_tick(r);
	switch (step.kind) {
	case STEP_GROW:
		return second_voter_add(r, step.member->id, err);
	case STEP_ADD:
		return change_seat(r, CORE_ADD, step.member, err);
	case STEP_GIVE_VOTE:
		return give_vote(r, step.member, err);
	case STEP_TAKE_VOTE:
		TRY(change_seat(r, CORE_DEMOTE, step.member, err));
		fault_at("member.vote_taken");
		return CODE_OK;
	case STEP_DROP:
		return change_seat(r, CORE_REMOVE, step.member, err);
	case STEP_TRANSFER:
		return transfer(r, step.member, err);
	case STEP_STEP_DOWN:
		return core_step_down(r->core, err);
	default:
		return change_role(r, state, step, request, err);
	}
}

bool member_actions_record_zones(struct replica *r, const struct membership_state *state, struct arena *arena)
{
	Pb__MemberPlan plan = PB__MEMBER_PLAN__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	return membership_is_majority(state, ~membership_failed_voters(state)) &&
	       autopilot_plan_zones(r, arena, &plan) && write_plan(r, command, &plan, NULL) == CODE_OK;
}

/* --- learners that wait --- */

static void warn_second_member(struct replica *r, const struct member_state *learner, const char *reason)
{
	struct link_status link;

	if (!peers_is_up(r, learner->id, &link))
		reason = link.why[0] != '\0' ? link.why : "not connected yet";
	log_warn("Cannot add the second member yet", KV("subsystem_name", "raft"), KV("member", learner->name),
		 KV("address", member_table_get(r, learner->id)->address), KV("error", reason),
		 KV("remedy",
		    pod_remedy(REMEDY_NETWORK,
			       "check that its cluster { advertise } is correct and that its peer port is open")));
}

static void warn_learner(const struct membership_state *state, const struct member_state *learner, unsigned failed,
			 const char *reason, struct arena *arena)
{
	const struct member_state *voter = failed == 0 ? NULL : &state->members[__builtin_ctz(failed)];

	if (voter == NULL)
		log_warn("A learner is waiting for promotion", KV("subsystem_name", "raft"),
			 KV("member", learner->name), KV("reason", reason));
	else
		log_warn("A learner is waiting for promotion because a voter is unreachable or cannot replicate",
			 KV("subsystem_name", "raft"), KV("member", learner->name), KV("voter", voter->name),
			 KV("remedy", health_advise_removal(state, voter->id, state->leader->id,
							    arena_printf(arena, "Repair %s.", voter->name), arena)));
}

/* Logs once for each set of failed voters. */
static void report_learner(struct replica *r, const struct membership_state *state, const struct member_state *learner,
			   struct member_progress *progress, struct arena *arena)
{
	struct membership_step step =
		membership_decide(state, (struct membership_request){ REQUEST_ALIGN, learner->id });
	unsigned failed = member_works(learner) ? membership_failed_voters(state) : 0;
	const char *reason = membership_cause(state, step, arena);

	if (progress->refused_since_ms == 0)
		progress->refused_since_ms = clock_mono_ms();
	if (learner->seat == SEAT_NONE && membership_is_majority(state, member_bit(state, state->leader))) {
		if (replica_warning_is_due(&progress->warning_ms, UNREACHED_MS))
			warn_second_member(r, learner, reason);
	} else if (clock_mono_ms() - progress->refused_since_ms >= REFUSED_MS) {
		autopilot_set_refusal(r, learner->id, reason);
		if (progress->logged != failed + 1)
			warn_learner(state, learner, failed, reason, arena);
		progress->logged = failed + 1;
	}
}

void member_actions_report_learners(struct replica *r, const struct membership_state *state, struct arena *arena)
{
	EACH_MEMBER (member, state) {
		struct member_progress *progress = &member_reports_slot(r, member->id)->progress;

		if (member->role == ROLE_VOTER && member->seat != SEAT_VOTER && state->leader != NULL) {
			report_learner(r, state, member, progress, arena);
		} else {
			progress->refused_since_ms = progress->logged = 0;
			autopilot_set_refusal(r, member->id, "");
		}
	}
}
