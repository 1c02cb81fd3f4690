/* SPDX-License-Identifier: Apache-2.0 */
/* Proposing: encode, hand over, wait. Runs on the caller's thread; the replica's thread sees encoded commands
 * only. */
#include "raft/proposal.h"

#include "base/reason.h"
#include "proto/pb.h"
#include "raft/admission.h"
#include "raft/batches.h"

#include <assert.h>
#include <stdlib.h>

OWNABLE_STRUCT(proposal, proposal_unref)

struct proposal *proposal_new(struct loop *home, size_t n)
{
	struct proposal *proposal = xcalloc(1, sizeof *proposal);

	proposal->home = home;
	atomic_init(&proposal->refs, 1);
	list_init(&proposal->link);
	proposal->pieces = xcalloc(n, sizeof *proposal->pieces);
	proposal->outcomes = arena_new();
	return proposal;
}

struct proposal *proposal_ref(struct proposal *proposal)
{
	atomic_fetch_add_explicit(&proposal->refs, 1, memory_order_relaxed);
	return proposal;
}

void proposal_unref(struct proposal *proposal)
{
	if (proposal == NULL || atomic_fetch_sub_explicit(&proposal->refs, 1, memory_order_acq_rel) != 1)
		return;
	buf_done(&proposal->commands);
	arena_free(proposal->outcomes);
	free(proposal->pieces);
	free(proposal);
}

static Pb__Outcome *refusal_new(enum code code, const char *message, struct arena *arena)
{
	Pb__Outcome *out = pb_new(&pb__outcome__descriptor, arena);

	out->code = code;
	out->message = message;
	return out;
}

/* The appliers keep their former behavior for log entries without these fields, so that a replay has one result. */
static void select_current_behavior(Pb__Command *command)
{
	command->resets_hint_age = command->right == PB__COMMAND__RIGHT__ROLE;
	switch (command->kind_case) {
	case PB__COMMAND__KIND_ENTRY_DELETE:
	case PB__COMMAND__KIND_ENTRY_PRUNE:
	case PB__COMMAND__KIND_AGENT_DELETE:
	case PB__COMMAND__KIND_BUNDLE_DELETE:
	case PB__COMMAND__KIND_COMPARE_AND_SET:
	case PB__COMMAND__KIND_RESTORE:
		command->unique_versions = true;
		break;
	case PB__COMMAND__KIND_AUTHORITY_REVOKE:
		command->remembers_revocation = true;
		break;
	case PB__COMMAND__KIND_AGENT_ATTEST:
	case PB__COMMAND__KIND_AGENT_RENEW:
	case PB__COMMAND__KIND_AGENT_REPLAY:
	case PB__COMMAND__KIND_AGENT_ADOPT:
	case PB__COMMAND__KIND_MEMBER_REMOVE:
	case PB__COMMAND__KIND_BUNDLE_APPEND:
		command->records_trust = true;
		break;
	default:
		break;
	}
}

static enum code add(struct replica *replica, struct proposal *proposal, const Pb__Command *command, size_t item,
		     struct arena *arena, Pb__Outcome **out, struct err *err)
{
	Pb__Command framed = *command;
	struct piece *piece = &proposal->pieces[proposal->n];
	size_t at = proposal->commands.len, len;

	if (framed.format == 0)
		framed.format = COMMAND_FORMAT;
	TRY(command_check(&framed, err));
	assert(command_is_guarded(&framed));
	framed.unguarded_because = protobuf_c_empty_string;
	select_current_behavior(&framed);
	TRY(admission_check(replica, &framed, err));
	len = protobuf_c_message_get_packed_size(&framed.base);
	if (len > LIMIT_COMMAND) {
		*out = refusal_new(
			CODE_RESOURCE_EXHAUSTED,
			arena_printf(arena, "a change of %zu bytes exceeds the limit of %d bytes", len, LIMIT_COMMAND),
			arena);
		return CODE_OK;
	}
	/* The leader's task has decided this from its own view, which another leader does not share. */
	if (loop_self() == replica->loop &&
	    (framed.kind_case == PB__COMMAND__KIND_MEMBER_REMOVE || framed.kind_case == PB__COMMAND__KIND_MEMBER_ROLE))
		proposal->term = replica->role.term;
	proposal->alone |= framed.kind_case == PB__COMMAND__KIND_RESTORE || proposal->term != 0;
	buf_reserve(&proposal->commands, len); /* pb_encode would compute the size again */
	proposal->commands.len += protobuf_c_message_pack(&framed.base, proposal->commands.data + at);
	*piece = (struct piece){ .item = item, .at = at, .len = len };
	proposal->n++;
	return CODE_OK;
}

static enum code give_up(struct replica *replica, struct proposal *proposal, enum code rc, struct err *err)
{
	const char *why = rc == CODE_CANCELLED ? "the call was canceled" : "the deadline passed";

	if (rc == CODE_DEADLINE_EXCEEDED)
		rc = CODE_UNAVAILABLE;
	if (batches_withdraw(replica, proposal))
		return err_set(err, rc, "%s while the change was still queued: nothing was changed", why);
	return err_because(err, rc, REASON_IN_DOUBT,
			   "outcome unknown: %s while the change was in progress; the change may still take effect",
			   why);
}

static enum code collect(struct proposal *proposal, struct arena *arena, Pb__Outcome **outs, struct err *err)
{
	if (proposal->failed.code != CODE_OK)
		return err_because(err, proposal->failed.code, proposal->failed.reason, "%s", proposal->failed.text);
	for (size_t i = 0; i < proposal->n; i++)
		outs[proposal->pieces[i].item] = proposal->pieces[i].outcome;
	arena_absorb(arena, TAKE(proposal->outcomes));
	return CODE_OK;
}

enum code propose_all(struct replica *replica, Pb__Command *const *commands, size_t n, int64_t deadline_ms,
		      struct arena *arena, Pb__Outcome **outs, struct err *err)
{
	static struct metric_timer timer;
	int64_t begin_us = clock_mono_us();
	bool in_task = task_self() != NULL;
	OWN_STRUCT(proposal) proposal = proposal_new(in_task ? loop_self() : NULL, n);
	enum code rc;

	assert(in_task || loop_self() == NULL); /* a callback must not block its loop */
	if (replica->refuses_writes)
		return err_set(err, CODE_UNAVAILABLE,
			       "the server accepts no changes, because files in its data_dir are missing; see `" NAME
			       " status`");
	for (size_t i = 0; i < n; i++)
		TRY(add(replica, proposal, commands[i], i, arena, &outs[i], err));
	if (proposal->n == 0)
		return CODE_OK;
	proposal->held = arena_used(arena);
	TRY(batches_enqueue(replica, proposal, err));
	rc = in_task ? task_wait(&proposal->wait, deadline_ms) : batches_wait_blocking(replica, proposal, deadline_ms);
	if (rc != CODE_OK)
		return give_up(replica, proposal, rc, err);
	metric_time(&timer, NAME "_raft_commit_seconds", NULL, (double)(clock_mono_us() - begin_us) / 1e6);
	return collect(proposal, arena, outs, err);
}

enum code propose(struct replica *replica, const Pb__Command *command, int64_t deadline_ms, struct arena *arena,
		  Pb__Outcome **out, struct err *err)
{
	Pb__Command *const one[] = { (Pb__Command *)command };

	return propose_all(replica, one, 1, deadline_ms, arena, out, err);
}
