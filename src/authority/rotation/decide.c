/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/rotation/decide.h"

#include <assert.h>

static bool has_key(const struct slot_facts *slot)
{
	return slot->status == SLOT_PREPARED || slot->status == SLOT_ACTIVE;
}

static struct slot dates_of(const struct slot_facts *slot)
{
	return (struct slot){ .begins_at_s = slot->begins_at_s,
			      .issued_at_s = slot->issued_at_s,
			      .not_after_s = slot->not_after_s };
}

static bool is_valid(const struct slot_facts *slot, int64_t now_s)
{
	const struct slot dates = dates_of(slot);

	return slot_is_in_time(&dates, now_s);
}

static bool is_usable(const struct slot_facts *slot, int64_t now_s)
{
	return has_key(slot) && slot->trust == TRUST_GOOD && is_valid(slot, now_s);
}

static struct rotation_decision when(bool condition, enum rotation_verb verb, int slot)
{
	return (struct rotation_decision){ condition ? verb : DO_NOTHING, slot };
}

/* The current authority keeps signing below a root that is leaving, until a successor exists. */
static struct rotation_decision follow_state(const struct rotation_facts *f)
{
	if (f->journal == JOURNAL_NEWER)
		return (struct rotation_decision){ DO_RELOAD };
	for (int i = 0; i < 2; i++)
		if (has_key(&f->slots[i]) &&
		    f->slots[i].trust > (f->slots[i].status == SLOT_ACTIVE ? TRUST_LEAVING : TRUST_GOOD))
			return (struct rotation_decision){ DO_DISCARD, i };
	for (int i = 0; i < 2; i++)
		if (f->slots[i].status == SLOT_PREPARED && f->slots[i].stored == SLOT_ACTIVE &&
		    is_valid(&f->slots[i], f->now_s))
			return (struct rotation_decision){ DO_ACTIVATE, i };
	return (struct rotation_decision){ DO_NOTHING };
}

/* As in SPIRE, the operator decides whether agents have had enough time. */
static struct rotation_decision follow_request(const struct rotation_facts *f)
{
	const struct slot_facts *slot = &f->slots[f->requested];

	if (f->request == WANTS_PREPARE)
		return (struct rotation_decision){ DO_PREPARE, 1 - f->current, true };
	if (f->request == WANTS_ACTIVATE && slot->status != SLOT_ACTIVE)
		return (struct rotation_decision){ slot->status == SLOT_PREPARED ? DO_ACTIVATE : DO_REFUSE,
						   f->requested, true };
	return (struct rotation_decision){ DO_NOTHING };
}

/* --- undoing the work of a wrong clock --- */

static bool may_return(const struct slot_facts *slot)
{
	return (slot->status == SLOT_OLD || slot->is_revived) && slot->may_revive && slot->trust == TRUST_GOOD;
}

/* Whether the clock was set back between the two preparations. */
static bool begins_later(const struct slot_facts *former, const struct slot_facts *successor)
{
	return !is_valid(former, successor->issued_at_s) && former->not_after_s > successor->issued_at_s;
}

/* The next slot has the authority that agents know, and only a wrong clock may have made it unusable. */
static bool must_keep_next(const struct rotation_facts *f)
{
	const struct slot_facts *current = &f->slots[f->current], *next = &f->slots[1 - f->current];

	return may_return(next) && !is_valid(next, f->now_s) && is_valid(next, f->agents_s) &&
	       (!has_key(current) || !is_valid(current, f->agents_s) || begins_later(next, current));
}

/* The current authority replaced one that was not valid yet. Agents may know only that one, and it is valid now.
 * The schedule undoes the work of a clock that was ahead, but a requested preparation would overwrite the key first. */
static struct rotation_decision follow_clock(const struct rotation_facts *f)
{
	int other = 1 - f->current;
	const struct slot_facts *current = &f->slots[f->current], *next = &f->slots[other];
	bool is_at_risk = f->request == WANTS_PREPARE && !is_valid(current, f->now_s);

	return when(has_key(current) && may_return(next) && is_valid(next, f->now_s) &&
			    (begins_later(next, current) || is_at_risk),
		    next->is_revived ? DO_ACTIVATE : DO_REVIVE, other);
}

/* --- the schedule --- */

/* The current authority had expired at the restore, so the lost cluster may have activated the prepared one. Agents
 * then accept a CA handover only from that key. */
static bool next_may_have_signed(const struct rotation_facts *f, bool has_failed)
{
	const struct slot_facts *current = &f->slots[f->current], *next = &f->slots[1 - f->current];

	return f->restored_s != 0 && next->status == SLOT_PREPARED && next->issued_at_s <= f->restored_s &&
	       (has_failed || (current->not_after_s <= f->restored_s && current->not_after_s < next->not_after_s));
}

/* The current authority is missing, distrusted, expired or not valid yet. */
static struct rotation_decision replace(const struct rotation_facts *f)
{
	int other = 1 - f->current;
	const struct slot_facts *current = &f->slots[f->current], *next = &f->slots[other];
	bool is_distrusted = current->status != SLOT_UNKNOWN && current->trust != TRUST_GOOD;
	/* Until the clock is back. But the steady time is the wrong one if agents depend on the current authority. */
	bool spares_next =
		is_valid(next, f->steady_s) && !is_valid(current, f->steady_s) && !is_valid(current, f->agents_s);
	bool has_failed = !has_key(current) && !current->may_revive; /* a preparation in the current slot */

	if (has_key(current) && !is_distrusted && current->not_after_s > f->now_s && f->clocks_are_split)
		return (struct rotation_decision){ DO_NOTHING };
	if (is_usable(next, f->now_s))
		return when(next->is_propagated || next->may_fall_back || (is_distrusted && next->root_is_in_use),
			    DO_ACTIVATE, other);
	if ((has_failed || (has_key(current) && !is_distrusted)) && may_return(next) && is_valid(next, f->now_s))
		return when(f->is_due, DO_REVIVE, other);
	if (must_keep_next(f) || next_may_have_signed(f, has_failed))
		return when(f->may_prepare, DO_PREPARE, f->current);
	return when(f->may_prepare, DO_PREPARE,
		    current->status == SLOT_UNKNOWN || (spares_next && !is_distrusted) ? f->current : other);
}

/* After a cut of ca_ttl, a successor can expire first. It is then replaced at its own half-life, once that can help. */
static struct rotation_decision follow_schedule(const struct rotation_facts *f)
{
	int other = 1 - f->current;
	const struct slot_facts *current = &f->slots[f->current], *next = &f->slots[other];
	const struct slot current_dates = dates_of(current), next_dates = dates_of(next);

	if (!is_usable(current, f->now_s))
		return replace(f);
	if (current->status == SLOT_PREPARED)
		return when(current->is_propagated || current->may_fall_back, DO_ACTIVATE, f->current);
	if (!f->is_due || f->now_s < slot_prepare_after_s(&current_dates))
		return (struct rotation_decision){ DO_NOTHING };
	if (!is_usable(next, f->now_s))
		return when(f->may_prepare && !must_keep_next(f), DO_PREPARE, other);
	if (next->not_after_s < current->not_after_s)
		return when(f->may_prepare && f->now_s >= slot_prepare_after_s(&next_dates) &&
				    f->now_s + f->ttl_s >= current->not_after_s,
			    DO_PREPARE, other);
	return when(next->is_propagated && f->now_s >= slot_activate_after_s(&current_dates), DO_ACTIVATE, other);
}

static struct rotation_decision clean_up(const struct rotation_facts *f)
{
	if (f->svid >= TRUST_TAINTED)
		return (struct rotation_decision){ DO_RENEW_SVID, .can_wait = true };
	if (f->has_leader && f->journal == JOURNAL_UNSTORED)
		return (struct rotation_decision){ DO_STORE, .can_wait = true };
	return (struct rotation_decision){ f->has_leader && f->has_abandoned ? DO_WITHDRAW : DO_NOTHING,
					   .can_wait = true };
}

/* While several members still have self-signed CAs, the cluster is adopting an upstream CA, and they keep rotating. */
bool rotation_needs_upstream(const struct issuer_facts *issuers)
{
	return issuers->other_uses_upstream && !(issuers->is_self_signed && issuers->other_is_self_signed);
}

/* A CA cuts SVIDs short as it nears its expiry. So the other members take over when its successor would have. */
static struct rotation_decision let_others_sign(const struct rotation_facts *f, bool answers_request)
{
	const struct slot_facts *current = &f->slots[f->current];
	const struct slot dates = dates_of(current);
	bool is_due = f->now_s >= slot_activate_after_s(&dates) && f->steady_s >= slot_activate_after_s(&dates);

	if (answers_request)
		return (struct rotation_decision){ DO_REFUSE, .answers_request = true };
	return when(current->status == SLOT_ACTIVE && is_due && f->issuers.upstream_user_signs, DO_RETIRE, f->current);
}

struct rotation_decision rotation_decide(const struct rotation_facts *facts)
{
	static struct rotation_decision (*const rules[])(const struct rotation_facts *) = { follow_state, follow_clock,
											    follow_request,
											    follow_schedule, clean_up };
	struct rotation_decision d = { DO_NOTHING };
	bool writes;

	for (size_t i = 0; i < sizeof rules / sizeof *rules && d.verb == DO_NOTHING; i++) {
		d = rules[i](facts);
		if (d.verb == DO_PREPARE && rotation_needs_upstream(&facts->issuers))
			d = let_others_sign(facts, d.answers_request);
	}
	if (d.can_wait && facts->is_starting)
		return (struct rotation_decision){ DO_NOTHING };
	assert(d.verb != DO_ACTIVATE || (has_key(&facts->slots[d.slot]) && facts->slots[d.slot].trust == TRUST_GOOD));
	assert(d.verb != DO_PREPARE || d.slot != facts->current || !is_usable(&facts->slots[d.slot], facts->now_s));
	writes = d.verb == DO_PREPARE || d.verb == DO_WITHDRAW || d.verb == DO_STORE ||
		 (d.verb == DO_ACTIVATE && facts->has_leader);
	return writes && !facts->is_confirmed ? (struct rotation_decision){ DO_CONFIRM, .can_wait = d.can_wait } : d;
}

void rotation_note_action(struct rotation_facts *facts, enum rotation_verb verb)
{
	if (verb == DO_CONFIRM)
		facts->is_confirmed = true;
	if (verb == DO_PREPARE || verb == DO_ACTIVATE) /* after an activation, the old slot stays for a taint */
		facts->may_prepare = false;
	/* After an outage or a restore, agents know only the current CA. It must sign the server's first SVID, so that
	 * they can connect and fetch the next one. */
	if (verb == DO_ACTIVATE || (verb == DO_PREPARE && facts->is_starting))
		facts->is_due = false;
}

/* The first authority of a node that has joined is prepared in the current slot. After a wrong clock or a long
 * outage, the next slot has a prepared one too. */
static enum request_verdict judge_activation(const struct request_facts *f)
{
	if (!f->has_id)
		return REQUEST_NO_ID;
	if (f->current == SLOT_PREPARED && f->is_current)
		return REQUEST_ALLOWED;
	if (!f->is_next)
		return REQUEST_UNKNOWN_ID;
	return f->next == SLOT_PREPARED ? REQUEST_ALLOWED : REQUEST_WRONG_STATUS;
}

/* Only an authority that no longer signs may be tainted or revoked. */
static enum request_verdict judge_retirement(const struct request_facts *f)
{
	bool is_above = f->op == AUTHORITY_TAINT_ABOVE || f->op == AUTHORITY_REVOKE_ABOVE;

	if (is_above ? !f->has_upstream : f->kind == AUTHORITY_X509 && f->has_upstream && !f->is_orphan)
		return REQUEST_WRONG_LEVEL;
	if (!f->has_id)
		return REQUEST_NO_ID;
	if (f->is_current)
		return REQUEST_IS_CURRENT;
	if (f->is_next)
		return f->next == SLOT_OLD ? REQUEST_ALLOWED : REQUEST_WRONG_STATUS;
	/* As in SPIRE, any JWT key may be revoked. The state refuses one that is not tainted. */
	return f->is_orphan || (f->op == AUTHORITY_REVOKE && f->is_published) ? REQUEST_ALLOWED : REQUEST_UNKNOWN_ID;
}

enum request_verdict request_decide(const struct request_facts *f)
{
	bool retires_orphan = (f->op == AUTHORITY_TAINT || f->op == AUTHORITY_REVOKE) && f->is_orphan;
	bool needs_active = f->op != AUTHORITY_STATE && f->op != AUTHORITY_ACTIVATE && !retires_orphan;
	bool has_authority = f->current == SLOT_ACTIVE || f->current == SLOT_PREPARED ||
			     (f->op == AUTHORITY_ACTIVATE && f->next == SLOT_PREPARED);

	if (f->current == SLOT_PREPARED && needs_active)
		return REQUEST_FIRST_IS_PREPARED;
	if (!has_authority && !f->lacks_upstream)
		return REQUEST_INITIALIZING;
	if (!has_authority && needs_active)
		return REQUEST_LACKS_UPSTREAM;
	if (f->op == AUTHORITY_STATE || f->op == AUTHORITY_PREPARE)
		return REQUEST_ALLOWED;
	return f->op == AUTHORITY_ACTIVATE ? judge_activation(f) : judge_retirement(f);
}

/* SPIRE's rule: a tainted root is revoked when the UpstreamAuthority no longer names it. */
enum mirror_verb root_decide(const struct root_facts *facts)
{
	if (facts->here == TRUST_ABSENT)
		return facts->named == TRUST_GOOD && !facts->has_left ? MIRROR_ADD : MIRROR_NOTHING;
	if (facts->here == TRUST_TAINTED && facts->named == TRUST_ABSENT)
		return facts->is_needed ? MIRROR_WAIT : MIRROR_REVOKE;
	return MIRROR_NOTHING;
}

/* A taint comes first even after a revocation upstream, because only a taint makes SPIRE's agents renew. It waits for
 * this node's new CA, from which they renew. A revocation waits for nothing. */
enum mirror_verb mirror_decide(const struct mirror_facts *facts)
{
	if (facts->here == TRUST_ABSENT)
		return facts->upstream != TRUST_ABSENT && !facts->is_refused ? MIRROR_ADD : MIRROR_NOTHING;
	if (facts->upstream == TRUST_ABSENT && facts->came_from_upstream)
		return facts->here == TRUST_TAINTED ? MIRROR_REVOKE : MIRROR_TAINT;
	if (facts->upstream == TRUST_TAINTED && facts->here == TRUST_GOOD)
		return facts->is_in_use ? MIRROR_WAIT : MIRROR_TAINT;
	return MIRROR_NOTHING;
}
