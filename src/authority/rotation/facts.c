/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the facts for rotation_decide, and reports this node's part of them to the other members. */
#include "authority/rotation/inside.h"

#include "authority/key_choice.h"
#include "authority/sign.h"
#include "authority/sign_stall.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/offload.h"
#include "raft/clocks.h"
#include "server/settings_report.h"
#include "store/view.h"

#include <string.h>
#include <sys/param.h>

enum { SETTLE_MS = 10 * 1000 }; /* after a start: until links are up */

bool rotate_has_leader(const struct rotation *r)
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

/* --- the time that agents have confirmed (V13) --- */

struct agent_scan {
	struct replica *replica;
	int64_t last_expiry_s;
};

static enum code note_expiry(const struct agent_record *agent, void *ctx, struct err *err __attribute__((unused)))
{
	struct agent_scan *scan = ctx;

	scan->last_expiry_s = MAX(scan->last_expiry_s, agent->not_after);
	return CODE_OK;
}

/* Blocks. It ignores an unused renewal, which a wrong clock may have dated. */
static enum code scan_agents(void *ctx, struct err *err)
{
	const struct agent_filter not_banned = { .banned = 0, .can_reattest = -1 };
	struct agent_scan *scan = ctx;
	struct reader *reader;
	struct view *view;
	enum code rc;

	TRY(replica_reader(scan->replica, &reader, err));
	rc = view_open(reader, &view, err);
	if (rc == CODE_OK) {
		rc = view_agents(view, &not_banned, 0, 0, note_expiry, scan, err);
		view_close(view);
	}
	reader_close(reader);
	return rc;
}

enum code rotate_agents_time(struct rotation *r, int64_t *out_s, struct err *err)
{
	const struct config *config = r->server->config;
	struct agent_scan scan = { r->server->replica };
	int64_t svid_ms = MIN(config->agent_ttl_s, config->ca_ttl_s) * 1000;

	if (clocks_unchanged_ms(scan.replica) < svid_ms)
		TRY(offload_call(scan_agents, &scan, err));
	*out_s = MAX(scan.last_expiry_s - 1, 0);
	return CODE_OK;
}

/* --- when no member can sign (V8) --- */

struct others {
	size_t members; /* with this node */
	bool sign;      /* one in reach does */
	bool older;     /* a reachable member waits too, with an older authority */
	bool all_said;  /* every one has told lately how its authorities are */
	bool starting;  /* one in reach has not told yet */
	bool lost;      /* one that signed has exited, and waiting for its restart would protect no agent */
};

/* Agents at the members that run have had time to learn it. Only members that are down keep it from being recorded. */
static bool has_spread(const struct rotation *r, const struct slot *slot)
{
	return rotate_has_leader(r) &&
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
	int64_t *since_ms = &r->no_signer_since_ms[slots->kind], now_ms = clock_mono_ms();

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

/* --- the journal --- */

static enum code read_stored(struct rotation *r, const char *node, struct arena *arena, const Pb__Journal **out,
			     struct err *err)
{
	static const Pb__Journal none = PB__JOURNAL__INIT;
	OWN_STRUCT(view) view = NULL;
	Pb__Journal *stored = NULL;
	enum code rc;

	TRY(view_open(r->reader, &view, err));
	rc = view_journal(view, node, arena, &stored, err);
	*out = stored ?: &none;
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

enum code rotate_key_type(struct rotation *r, enum authority_kind kind, enum key_type *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Journal **all;
	size_t n;

	TRY(view_open(r->reader, &view, err));
	TRY(view_journals(view, arena, &all, &n, err));
	*out = key_choice(r->server->config, kind, journal_message(r->journal), all, n);
	return CODE_OK;
}

/* One command stores both kinds, so it must not undo a late activation of the other kind. */
static enum journal_state compare_journals(const Pb__Journal *own, const Pb__Journal *stored,
					   enum authority_kind wanted)
{
	enum journal_state state = JOURNAL_SAME;

	for (enum authority_kind kind = AUTHORITY_X509; kind <= AUTHORITY_JWT; kind++) {
		const char *newest = journal_entry(stored, kind, journal_count(stored, kind) - 1).id;

		if (strcmp(journal_find(own, kind, newest).id, newest) != 0)
			return JOURNAL_NEWER;
		for (size_t i = 0; i < journal_count(own, kind); i++) {
			const char *id = journal_entry(own, kind, i).id;
			enum slot_status ours = journal_find(own, kind, id).status,
					 theirs = journal_find(stored, kind, id).status;

			if (kind != wanted && ours == SLOT_PREPARED && theirs == SLOT_ACTIVE)
				return JOURNAL_NEWER;
			if (ours != theirs)
				state = JOURNAL_UNSTORED;
		}
	}
	return state;
}

/* As in SPIRE, a single server leaves an authority as it is after preparing another one. */
const char *rotate_find_abandoned(struct rotation *r, const struct slots *slots)
{
	const Pb__Journal *journal = journal_message(r->journal);
	size_t n = journal_count(journal, slots->kind);

	for (size_t i = has_no_cluster(r->server->availability) ? n - 1 : 0; i < n; i++) {
		const struct journal_entry entry = journal_entry(journal, slots->kind, i);
		bool is_held = false;

		for (int k = 0; k < 2; k++)
			is_held |=
				!slot_is_empty(&slots->slots[k]) && strcmp(slots->slots[k].authority_id, entry.id) == 0;
		if (entry.status == SLOT_PREPARED && !is_held)
			return entry.id;
	}
	return NULL;
}

/* --- the members' issuers --- */

enum issuer { ISSUER_NONE, ISSUER_SELF, ISSUER_UPSTREAM };

static enum issuer newest_issuer(const Pb__Journal *journal)
{
	if (journal == NULL || journal->n_x509 == 0)
		return ISSUER_NONE;
	return journal->x509[journal->n_x509 - 1]->n_upstream_chain > 0 ? ISSUER_UPSTREAM : ISSUER_SELF;
}

/* The journals are replicated, so they also cover the members that are down. Only a member's own report shows that its
 * UpstreamAuthority was removed. *cause names the block of one member that uses an upstream CA. */
static enum code describe_issuers(struct rotation *r, struct arena *arena, struct issuer_facts *out, const char **cause,
				  struct err *err)
{
	struct replica_member *members;
	size_t n = replica_members(r->server->replica, arena, &members);

	out->is_self_signed = newest_issuer(journal_message(r->journal)) == ISSUER_SELF;
	for (size_t i = 0; i < n; i++) {
		const Pb__SettingsReport *report;
		const Pb__Journal *journal = NULL;

		if (members[i].self || members[i].signer)
			continue;
		TRY(read_stored(r, members[i].node_id, arena, &journal, err));
		out->other_is_self_signed |= newest_issuer(journal) == ISSUER_SELF;
		if (newest_issuer(journal) != ISSUER_UPSTREAM)
			continue;
		report = settings_report_of(r->server, &members[i], arena);
		if (report != NULL && report->upstream[0] == '\0')
			continue;
		out->other_uses_upstream = true;
		out->upstream_user_signs |= sign_reaches(&members[i], AUTHORITY_X509, clock_mono_ms());
		if (report != NULL)
			*cause = arena_printf(arena, "its configuration lacks the block UpstreamAuthority \"%s\" of %s",
					      report->upstream, members[i].name);
		else if (*cause == NULL)
			*cause = arena_printf(arena, "its configuration lacks the UpstreamAuthority block of %s",
					      members[i].name);
	}
	return CODE_OK;
}

enum code rotate_check_upstream_block(const struct rotation *r, struct err *err)
{
	if (r->missing_upstream.len == 0)
		return CODE_OK;
	return err_set(
		err, CODE_FAILED_PRECONDITION,
		"the node creates no CA, to avoid a self-signed root: %.*s; add that block, and restart the node",
		(int)r->missing_upstream.len, r->missing_upstream.data);
}

/* `cause` is NULL if no block is missing. */
static void report_missing_upstream(struct rotation *r, const char *cause)
{
	bool was_missing = r->missing_upstream.len > 0;

	r->missing_upstream.len = 0;
	if (cause != NULL)
		buf_puts(&r->missing_upstream, cause);
	job_report(PROBLEM_UPSTREAM_MISSING, NULL, rotate_check_upstream_block(r, NULL), cause);
	if (cause != NULL && !was_missing)
		log_warn("This node creates no X509 CA while other members use an upstream CA", CA_MANAGER,
			 KV("reason", cause));
}

static enum code collect_issuers(struct rotation *r, struct slots *slots, struct arena *arena, struct issuer_facts *out,
				 struct err *err)
{
	const char *cause = NULL;

	*out = (struct issuer_facts){ 0 };
	if (slots->kind != AUTHORITY_X509 || rotate_has_upstream(r) || has_no_cluster(r->server->availability))
		return CODE_OK;
	TRY(describe_issuers(r, arena, out, &cause, err));
	report_missing_upstream(r, rotation_needs_upstream(out) ? cause : NULL);
	return CODE_OK;
}

/* --- the slots --- */

static bool root_is_in_use(struct rotation *r, const struct slot *slot)
{
	const struct anchor *root =
		slot->x509 != NULL ? anchors_of_chain(&r->anchors, slot->x509->upstream, slot->x509->n_upstream) : NULL;

	return root != NULL && (r->upstream_bundle.len > 0 ||
				rotate_check_root_unused(r, root->id, false, NULL) == CODE_FAILED_PRECONDITION);
}

static struct slot_facts describe_slot(struct rotation *r, struct slots *slots, const struct slot *slot,
				       const Pb__Journal *stored)
{
	const struct journal_entry entry = journal_find(stored, slots->kind, slot->authority_id);
	struct slot_facts facts = { slot->status,      entry.status,      rotate_slot_trust(r, slots, slot),
				    slot->begins_at_s, slot->issued_at_s, slot->not_after_s };
	struct others others;

	if (slot->authority_id[0] == '\0')
		facts.status = SLOT_UNKNOWN;
	else if (slot->status == SLOT_UNKNOWN && !slot_is_empty(slot)) /* old versions of SPIRE stored no status */
		facts.status = SLOT_PREPARED;
	facts.may_revive = !slot->is_spent && (slots->kind == AUTHORITY_JWT || !rotate_has_upstream(r));
	facts.is_revived = slot->is_revived && slot->status == SLOT_PREPARED;
	facts.is_propagated = entry.is_propagated || slot->is_revived || has_no_cluster(r->server->availability);
	if (facts.is_propagated || slot_is_empty(slot) || (slot->status == SLOT_ACTIVE && slot == slots_current(slots)))
		return facts;
	look_at_others(r, slots->kind, slot, &others);
	facts.is_propagated = others.members <= 1;
	facts.may_fall_back = falls_back(r, slots, &others);
	facts.root_is_in_use =
		rotate_slot_trust(r, slots, slots_current(slots)) != TRUST_GOOD && root_is_in_use(r, slot);
	return facts;
}

enum code rotate_collect(struct rotation *r, struct slots *slots, struct rotation_facts *facts, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Journal *stored = NULL;

	TRY(read_stored(r, r->server->node, arena, &stored, err));
	TRY(collect_issuers(r, slots, arena, &facts->issuers, err));
	TRY(rotate_refresh_trust(r, err));
	for (int i = 0; i < 2; i++)
		facts->slots[i] = describe_slot(r, slots, &slots->slots[i], stored);
	facts->current = slots->current;
	facts->journal = r->load_error.code != CODE_OK
				 ? JOURNAL_SAME /* only the task's next attempt loads it */
				 : compare_journals(journal_message(r->journal), stored, slots->kind);
	facts->has_abandoned = rotate_find_abandoned(r, slots) != NULL;
	facts->svid = slots->kind == AUTHORITY_X509 && clock_mono_ms() >= r->server_retry_ms ? rotate_svid_trust(r)
											     : TRUST_GOOD;
	facts->now_s = rotate_now_s(r);
	facts->steady_s = replica_steady_ms(r->server->replica) / 1000;
	facts->ttl_s = r->server->config->ca_ttl_s;
	facts->clocks_are_split = replica_clocks_are_split(r->server->replica);
	facts->has_leader = rotate_has_leader(r);
	return CODE_OK;
}

/* The other members yield to an older authority that waits. They must not yield to one that cannot sign (V8). */
static bool can_be_activated(const struct rotation *r, const struct slot *slot)
{
	return slot->status == SLOT_PREPARED && slot_is_in_time(slot, rotate_now_s(r));
}

static struct replica_signing describe(const struct rotation *r, struct slots *slots)
{
	const struct slot *current = slots_current(slots), *next = slots_next(slots);
	struct replica_signing words = { .settled = true, .signs = rotate_is_usable(r, current) };
	const struct slot *waits = can_be_activated(r, current) ? current : next;

	if (!words.signs && can_be_activated(r, waits))
		words.waits_s = waits->issued_at_s;
	words.signs &= !sign_is_stalled(slots->kind);
	return words;
}

void rotate_report(struct rotation *r)
{
	struct replica_signing x509 = describe(r, &r->x509), jwt = describe(r, &r->jwt);

	replica_set_signing(r->server->replica, &x509, &jwt);
}
