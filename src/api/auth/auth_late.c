/* SPDX-License-Identifier: Apache-2.0 */
/* What members say of themselves is as of their last report. A member renews without a leader only after 10 s, so a
 * younger report shows that it has not done so. */
#include "api/auth/auth_late.h"

#include "api/auth/auth_upstream.h"
#include "api/auth/leaderless_svid.h"
#include "api/auth/signers.h"
#include "api/call/cached.h"
#include "availability/availability.h"
#include "availability/renewals.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/reason.h"
#include "base/span_text.h"
#include "ca/serial.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "raft/clocks.h"
#include "server/history_settings.h"
#include "server/server.h"
#include "store/author.h"
#include "store/record.h"
#include "store/view_history.h"

#include <string.h>
#include <sys/param.h>

enum {
	SILENT_MS = 4000,
	CLOCKS_S = 60,   /* allows for the difference between two nodes' clocks */
	CHANGE_S = 3600, /* the history groups the adoptions of this period */
};

bool auth_has_recorded_key(const struct agent_record *record, const struct auth_peer *peer)
{
	return serial_is_for_digest(record->serial, record->not_before, peer->key) ||
	       serial_is_for_digest(record->new_serial, record->new_not_before, peer->key);
}

/* --- the issuer --- */

/* *out: the node's authority that has signed the caller's certificate; NULL: none. */
static enum code has_signed(struct call *call, struct view *view, const char *node,
			    const Pb__Journal__X509Authority **out)
{
	Pb__Journal *journal;
	enum code rc = view_journal(view, node, call->arena, &journal, call->err);
	uint8_t key[AUTH_KEY_LEN];

	*out = NULL;
	if (rc == CODE_NOT_FOUND)
		return CODE_OK;
	TRY(rc);
	for (size_t i = 0; i < journal->n_x509 && *out == NULL; i++) {
		const ProtobufCBinaryData *cert = &journal->x509[i]->certificate;

		if (signer_key((struct span){ cert->data, cert->len }, key) &&
		    memcmp(key, call->caller->peer->signers[0], sizeof key) == 0)
			*out = journal->x509[i];
	}
	return CODE_OK;
}

/* It, or who stands above it. */
static enum code is_tainted(struct call *call, struct view *view, const Pb__Journal__X509Authority *signer, bool *out)
{
	Pb__Bundle *bundle;

	*out = false;
	TRY(view_bundle(view, call->server->td, call->arena, &bundle, call->err));
	for (size_t i = 0; i < bundle->n_x509_authorities && !*out; i++) {
		const Pb__X509Certificate *authority = bundle->x509_authorities[i];
		struct x509_facts facts;

		if (authority->tainted && x509_read((struct span){ authority->asn1.data, authority->asn1.len },
						    call->arena, &facts, NULL) == CODE_OK)
			*out = strcmp(facts.subject_key_id, signer->authority_id) == 0 ||
			       (signer->upstream_authority_id[0] != '\0' &&
				strcmp(facts.subject_key_id, signer->upstream_authority_id) == 0);
	}
	return CODE_OK;
}

/* Who has signed the caller's certificate. */
struct whose {
	const Pb__Journal__X509Authority *signer; /* NULL: nobody of the cluster */
	const Pb__Member *member;                 /* NULL: a server without a cluster {} block has itself */
	bool alone;                               /* this server is the only one that gives out SVIDs */
	bool own;                                 /* and this is one of its authorities */
};

/* Also finds removed members, and the SPIRE servers from before a migration. */
static enum code whose(struct call *call, struct view *view, struct whose *out)
{
	Pb__Member **members;
	size_t n;

	*out = (struct whose){ .alone = true };
	TRY(has_signed(call, view, call->server->node, &out->signer));
	TRY(view_members(view, call->arena, &members, &n, call->err));
	out->own = out->signer != NULL;
	for (size_t i = 0; i < n; i++) {
		bool self = strcmp(members[i]->node_id, call->server->node) == 0;

		out->alone = out->alone && (self || members[i]->removed);
		if (out->signer == NULL && members[i]->node_id[0] != '\0')
			TRY(has_signed(call, view, members[i]->node_id, &out->signer));
		if (out->signer != NULL && out->member == NULL && (!out->own || self))
			out->member = members[i];
	}
	return out->signer != NULL ? CODE_OK : has_signed(call, view, JOURNAL_OF_SPIRE, &out->signer);
}

/* The time of an event on this node, by the clock that dates the SVIDs. */
static int64_t wall_s_of(const struct server *server, int64_t mono_ms)
{
	return (replica_now_ms(server->replica) - (clock_mono_ms() - mono_ms)) / 1000;
}

/* What this node knows about the member that has signed the SVID. */
struct issuer {
	bool is_other;       /* a present member other than this node */
	bool may_replay;     /* it may have renewals that the state lacks */
	bool cannot_replay;  /* it is removed, or has had no leader for a while, or has not got its renewals through */
	int64_t led_until_s; /* it knows no record that is newer; 0: unknown */
};

static struct issuer issuer_of(struct call *call, const Pb__Member *member, int64_t restored_s)
{
	const struct server *server = call->server;
	const struct replica_member *known;
	int64_t now_ms = clock_mono_ms(), led_ms;

	if (member != NULL && member->removed)
		return (struct issuer){ .cannot_replay = true,
					.led_until_s = member->lost ? restored_s : member->removed_at };
	if (member == NULL || has_no_cluster(server->availability))
		return (struct issuer){ 0 };
	known = replica_member(server->replica, member->id, call->arena);
	if (known == NULL)
		return (struct issuer){ .is_other = true, .may_replay = true };
	if (known->self)
		return (struct issuer){ .may_replay = renewals_pending(server->renewals) };
	led_ms = MAX(known->led_ms, server->started_ms);
	return (struct issuer){
		.is_other = true,
		.may_replay = known->journal_pending || known->heard_ms == 0 || now_ms - known->heard_ms > SILENT_MS,
		.cannot_replay = known->journal_pending || now_ms - led_ms > SILENT_MS,
		.led_until_s = wall_s_of(server, led_ms),
	};
}

/* --- the rules --- */

/* The issuer must also have known the recorded SVID. So a member that stays away cannot claim later renewals. */
static bool may_have_renewed_alone(const struct issuer *issuer, const struct agent_record *record)
{
	int64_t known_until_s = issuer->led_until_s + fault_number("adoption.clocks_s", CLOCKS_S);

	return issuer->cannot_replay &&
	       (issuer->led_until_s == 0 || record->not_before + X509_BACKDATE_S <= known_until_s);
}

/* A data directory is replaced only while the server is stopped. So the SVID and its CA must be from before this
 * start, which excludes each record that this process has written. */
static bool is_from_before_start(const struct call *call, const struct agent_record *record,
				 const Pb__Journal__X509Authority *ca)
{
	const struct caller *caller = call->caller;
	int64_t started_s = wall_s_of(call->server, call->server->started_ms);
	int64_t lifetime_s = MAX(call->server->config->agent_ttl_s, record->not_after - record->not_before);

	return ca->issued_at <= started_s && caller->not_before_s > MAX(record->not_before, record->new_not_before) &&
	       caller->not_before_s + X509_BACKDATE_S <= started_s && caller->not_after_s <= started_s + lifetime_s &&
	       !renewals_pending(call->server->renewals);
}

/* A CA that was created after the restore has signed nothing that the state lacks. 0: an older release restored. */
static bool is_from_before_restore(int64_t created_s, int64_t restored_s)
{
	return restored_s == 0 || created_s <= restored_s;
}

static enum code check_lost_ca(struct call *call, struct view *view, const struct agent_record *record,
			       int64_t restored_s, struct late *out)
{
	bool is_lost = false;

	if (record->brought_back && is_from_before_restore(call->caller->peer->signer_not_before_s, restored_s))
		TRY(auth_is_from_lost_ca(call, view, record, &is_lost));
	if (is_lost)
		out->rule = LATE_LOST_CA;
	return CODE_OK;
}

/* For an SVID of an untainted CA in a journal. `fits`: see leaderless_svid_fits. */
static struct late choose_rule(struct call *call, const struct agent_record *record, const struct whose *signed_by,
			       int64_t restored_s, bool fits)
{
	const struct issuer issuer = issuer_of(call, signed_by->member, restored_s);
	bool is_present = signed_by->member != NULL && !signed_by->member->removed;
	struct late late = { LATE_NONE };

	if (record->brought_back && is_from_before_restore(signed_by->signer->issued_at, restored_s))
		late.rule = LATE_RESTORED;
	else if (fits && signed_by->member != NULL &&
		 (auth_has_recorded_key(record, call->caller->peer) || may_have_renewed_alone(&issuer, record)))
		late.rule = LATE_LEADERLESS;
	else if (signed_by->own && signed_by->alone && is_from_before_start(call, record, signed_by->signer))
		late.rule = LATE_OLD_DISK;
	else if (is_present && !issuer.may_replay && record->new_serial[0] != '\0' && !record->renewed_once)
		late.rule = LATE_OVERTAKEN;
	/* The report of a renewal can arrive after the agent. */
	if (is_present && (issuer.may_replay || (fits && issuer.is_other && late.rule == LATE_NONE)))
		late.elsewhere = signed_by->member->name;
	return late;
}

enum code auth_late(struct call *call, struct view *view, const struct agent_record *record, struct late *out)
{
	const struct caller *caller = call->caller;
	bool tainted, fits = caller->peer != NULL && leaderless_svid_fits(call->server, record, caller->peer);
	Pb__RestoreRecord *restore;
	struct whose signed_by;

	*out = (struct late){ fits && caller->peer->has_recorded_key ? LATE_LEADERLESS : LATE_NONE };
	if (caller->peer == NULL || caller->peer->n_signers == 0 || caller->not_before_s <= record->not_before ||
	    caller->tainted)
		return CODE_OK;
	TRY(view_record(view, RECORD_OF_RESTORE, &pb__restore_record__descriptor, call->arena, &restore, call->err));
	TRY(whose(call, view, &signed_by));
	if (signed_by.signer == NULL)
		return check_lost_ca(call, view, record, restore->restored_at, out);
	TRY(is_tainted(call, view, signed_by.signer, &tainted));
	if (!tainted)
		*out = choose_rule(call, record, &signed_by, restore->restored_at, fits);
	return CODE_OK;
}

/* --- what the state cannot know --- */

/* Without a record, only the ID shows the attestor. A plugin's agents may be unable to attest again. */
static bool may_need_its_svid(const struct call *call)
{
	const char *path =
		text_after(text_after(text_after(call->caller->id, "spiffe://"), call->server->td), "/spire/agent/");

	return path != NULL && text_after(path, "k8s_psat/") == NULL && text_after(path, "x509pop/") == NULL;
}

/* A restore, or an older disk of the only server, loses the agents that have enrolled since. Only the history can
 * distinguish that from an eviction. */
static enum code may_have_lost_record(struct call *call, struct view *view, const struct whose *signed_by, bool *out)
{
	int64_t issued_s = call->caller->not_before_s + X509_BACKDATE_S, lost_until_s = 0;
	bool has_history = history_settings_get(call->server).keep_s != 0, is_evicted;
	Pb__RestoreRecord *restore;

	TRY(view_record(view, RECORD_OF_RESTORE, &pb__restore_record__descriptor, call->arena, &restore, call->err));
	TRY(view_history_has_eviction(view, call->caller->id, &is_evicted, call->err));
	if (signed_by->alone)
		lost_until_s = wall_s_of(call->server, call->server->started_ms);
	*out = !is_evicted &&
	       (signed_by->signer == NULL || (has_history && issued_s <= MAX(restore->restored_at, lost_until_s)));
	return CODE_OK;
}

static enum code check_knowledge(struct call *call)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;
	struct whose signed_by;
	bool is_unknown;
	enum code rc;

	TRY(call_view(call, &view));
	TRY(whose(call, view, &signed_by));
	rc = view_agent(view, call->caller->id, call->arena, &record, NULL);
	if (rc == CODE_NOT_FOUND)
		TRY(may_have_lost_record(call, view, &signed_by, &is_unknown));
	else
		is_unknown = rc == CODE_OK && !record.can_reattest && signed_by.signer == NULL &&
			     call->caller->not_before_s > record.not_before;
	if (!is_unknown)
		return CODE_OK;
	return err_because(
		call->err, CODE_UNAVAILABLE, PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED,
		"this server's data is older than the agent's SVID, or belongs to another installation; start "
		"the server with its current data, or else enroll the machine again");
}

/* Only a clock that has not jumped for the SVID's whole lifetime proves the expiry. */
static enum code check_expiry(struct call *call)
{
	int64_t lifetime_s = call->caller->not_after_s - call->caller->not_before_s - X509_BACKDATE_S;
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;

	if (clocks_unchanged_ms(call->server->replica) >= lifetime_s * 1000 ||
	    call_agent_record(call, &view, &record, NULL) != CODE_OK || record.can_reattest || record.serial[0] == '\0')
		return CODE_OK;
	call->hang_up = true;
	return err_set(call->err, CODE_UNAVAILABLE, "the agent's SVID has expired, or this server's clock is ahead");
}

enum code auth_check_denial(struct call *call, int reason)
{
	if (call->caller->peer == NULL || !may_need_its_svid(call))
		return CODE_OK;
	switch (reason) {
	case PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED:
		return check_expiry(call);
	case PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED:
	case PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ACTIVE:
		return call->caller->peer->n_signers > 0 ? check_knowledge(call) : CODE_OK;
	default:
		return CODE_OK;
	}
}

/* --- the adoption --- */

static const char *const reasons[] = {
	[LATE_LEADERLESS] = "a member renewed it without a leader",
	[LATE_OVERTAKEN] = "an abandoned renewal was committed later",
	[LATE_OLD_DISK] = "the data directory was restored from an older copy",
	[LATE_RESTORED] = "the record was restored",
	[LATE_LOST_CA] = "the upstream CA issued its CA after the backup",
};

static Pb__Author *author_of(struct call *call, enum late_rule rule)
{
	Pb__Author *author = pb_new(&pb__author__descriptor, call->arena);

	author->by = AUTHOR_ADOPTION;
	author->note = arena_printf(call->arena, "an SVID for a new key, as if %s", reasons[rule]);
	author->change = (uint64_t)(call_now_s(call) / CHANGE_S) << 8 | rule;
	return author;
}

enum code auth_adopt(struct call *call, const struct agent_record *record, enum late_rule rule, bool *is_adopted)
{
	const struct caller *caller = call->caller;
	bool has_new_key = !auth_has_recorded_key(record, caller->peer);
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AgentAdopt adopt = PB__AGENT_ADOPT__INIT;
	Pb__AgentReplay replay = PB__AGENT_REPLAY__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	Pb__Outcome *outcome = NULL;
	enum code rc;

	svid.serial = caller->serial;
	svid.not_before = caller->not_before_s;
	svid.not_after = caller->not_after_s;
	adopt.id = replay.id = caller->id;
	adopt.incarnation = replay.incarnation = record->incarnation;
	adopt.svid = replay.current = &svid;
	replay.parent = record->serial;
	if (rule == LATE_RESTORED || rule == LATE_LOST_CA) {
		command.kind_case = PB__COMMAND__KIND_AGENT_ADOPT;
		command.agent_adopt = &adopt;
	} else {
		command.kind_case = PB__COMMAND__KIND_AGENT_REPLAY;
		command.agent_replay = &replay;
	}
	command.author = has_new_key ? author_of(call, rule) : NULL;
	rc = call_propose(call, &command, &outcome);
	if (outcome == NULL)
		return rc;
	*is_adopted = rc == CODE_OK;
	if (*is_adopted)
		CALL_LOG(call, LOG_INFO, "Agent presented an SVID that is newer than its record; updated the record",
			 KV("svid_serial_num", caller->serial), KV_BOOL("new_key", has_new_key),
			 KV("reason", reasons[rule]));
	return CODE_OK;
}
