/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/rotation/inside.h"

#include "availability/availability.h"
#include "base/clock.h"

enum { CONFIRM_MS = 30 * 1000, ACTIONS_MAX = 32 };

static void log_replacement(const struct rotation_facts *facts, struct slots *slots)
{
	const struct slot *slot = slots_current(slots);

	if (facts->request != WANTS_NOTHING || slot_is_empty(slot))
		return;
	if (facts->slots[facts->current].trust == TRUST_LEAVING)
		log_info("Current root CA is signed by a tainted upstream authority, preparing rotation", CA_MANAGER);
	else if (!slot_is_in_time(slot, facts->now_s))
		log_warn(slots->kind == AUTHORITY_X509 ? "X509 CA is unusable; replacing it"
						       : "JWT key is unusable; replacing it",
			 CA_MANAGER, KV("local_authority_id", slot->authority_id),
			 KV("reason",
			    slot->not_after_s > facts->now_s
				    ? "not valid yet: the clock is behind, or was ahead when the authority was created"
				    : "the authority has expired"),
			 KV_TIME("begins", slot->begins_at_s), KV_TIME("expiration", slot->not_after_s));
}

static enum code perform(struct rotation *r, struct slots *slots, const struct rotation_facts *facts,
			 struct rotation_decision decision, struct err *err)
{
	struct slot *slot = &slots->slots[decision.slot];

	switch (decision.verb) {
	case DO_NOTHING:
		break;
	case DO_CONFIRM:
		return replica_barrier(r->server->replica,
				       clock_mono_ms() + (decision.can_wait ? QUICK_CONFIRM_MS : CONFIRM_MS), err);
	case DO_RELOAD:
		return rotate_load(r, false, err);
	case DO_DISCARD:
		rotate_discard(r, slots, slot, facts->slots[decision.slot].trust);
		break;
	case DO_REVIVE:
		log_replacement(facts, slots);
		log_info("Returning to an earlier authority, which is valid again", CA_MANAGER,
			 KV("local_authority_id", slot->authority_id));
		slot_revive(slots, slot, r->journal, r->keys);
		break;
	case DO_PREPARE:
		log_replacement(facts, slots);
		if (decision.answers_request) /* the operator may suspect that the existing keys were stolen */
			slot_drop_unused_key(slot);
		return rotate_prepare(r, slots, slot, err);
	case DO_ACTIVATE:
		r->server_retry_ms = 0;
		return rotate_activate(r, slots, slot, err);
	case DO_RETIRE:
		rotate_retire(r, slots, slot);
		break;
	case DO_REFUSE:
		if (facts->request == WANTS_PREPARE)
			return rotate_check_upstream_block(r, err);
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the authority is no longer trusted; prepare another one");
	case DO_RENEW_SVID:
		rotate_replace_server_svid(r, facts->svid, &(struct err){ 0 }); /* it has its own job */
		break;
	case DO_WITHDRAW:
		return rotate_withdraw(r, slots, err);
	case DO_STORE:
		return rotate_store_journal(r, err);
	}
	return CODE_OK;
}

static enum code read_restore_time(struct rotation *r, int64_t *out_s, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_validity validity;

	TRY(view_open(r->reader, &view, err));
	TRY(view_agent_validity(view, 0, &validity, err));
	*out_s = validity.restored_s;
	return CODE_OK;
}

/* Only a preparation depends on the time of a restore, and on the agents' time, which is costly to read. */
static enum code decide(struct rotation *r, struct slots *slots, struct rotation_facts *facts,
			struct rotation_decision *out, struct err *err)
{
	const struct slot_facts *next;

	TRY(rotate_collect(r, slots, facts, err));
	*out = rotation_decide(facts);
	next = &facts->slots[1 - facts->current];
	if (out->verb != DO_PREPARE || out->answers_request || next->status == SLOT_UNKNOWN)
		return CODE_OK;
	if (slots->kind == AUTHORITY_X509 && next->status == SLOT_PREPARED)
		TRY(read_restore_time(r, &facts->restored_s, err));
	if (next->may_revive)
		TRY(rotate_agents_time(r, &facts->agents_s, err));
	*out = rotation_decide(facts);
	return CODE_OK;
}

enum code rotate_reconcile(struct rotation *r, struct slots *slots, struct reconciliation how, struct err *err)
{
	bool is_due = how.is_due && r->load_error.code == CODE_OK &&
		      (slots->kind == AUTHORITY_X509 || !r->server->config->disable_jwt_svids);
	struct rotation_facts facts = {
		.is_confirmed = has_no_cluster(r->server->availability),
		.is_starting = !r->running,
		.is_due = is_due,
		.may_prepare = is_due && (rotate_has_leader(r) || !r->running), /* a start waits for a leader */
		.request = how.request,
		.requested = how.requested,
	};

	for (int i = 0; i < ACTIONS_MAX; i++) {
		struct rotation_decision decision = { DO_NOTHING };
		enum code rc;

		TRY(decide(r, slots, &facts, &decision, err));
		if (decision.verb == DO_NOTHING)
			return CODE_OK;
		rc = perform(r, slots, &facts, decision, err);
		rotation_note_action(&facts, decision.verb);
		slots_check_invariants(slots, r->journal);
		if (rc != CODE_OK && decision.can_wait)
			log_debug("Cannot update the CA journal yet", CA_MANAGER, KV("error", err->text));
		if (rc != CODE_OK || decision.answers_request)
			return decision.can_wait ? CODE_OK : rc;
	}
	return err_set(err, CODE_INTERNAL, "the rotation does not come to rest");
}
