/* SPDX-License-Identifier: Apache-2.0 */
/* SVIDs of agents that are later than the record: see auth_late.h. What members say of themselves is as of their last
 * answer; one that has not answered for a while may have heard no leader since, and renewed for agents. (It does so
 * only when it has heard none for 10 s, so an answer that is younger is good.) */
#include "api/auth/auth_late.h"

#include "api/auth/auth_upstream.h"
#include "api/auth/leaderless_svid.h"
#include "api/auth/signers.h"
#include "availability/availability.h"
#include "availability/renewals.h"
#include "base/clock.h"
#include "ca/x509.h"
#include "server/server.h"

#include <string.h>

enum { SILENT_MS = 4000 };

static bool is_cut_off(const struct server *server, uint64_t member, struct arena *arena)
{
	const struct replica_member *known = replica_member(server->replica, member, arena);

	if (known != NULL && known->self)
		return renewals_pending(server->renewals);
	return known == NULL || known->journal_pending || known->heard_ms == 0 ||
	       clock_mono_ms() - known->heard_ms > SILENT_MS;
}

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

enum code auth_late(struct call *call, struct view *view, const struct agent_record *record, struct late *out)
{
	const struct caller *caller = call->caller;
	int64_t latest_s = record->new_not_before > record->not_before ? record->new_not_before : record->not_before;
	struct whose whose_is;
	bool tainted, fits = caller->peer != NULL && leaderless_svid_fits(call->server, record, caller->peer);

	*out = (struct late){ 0 };
	out->possible = out->leaderless = fits && caller->peer->has_recorded_key;
	if (caller->peer == NULL || caller->peer->n_signers == 0 || caller->not_before_s <= record->not_before ||
	    caller->tainted)
		return CODE_OK;
	TRY(whose(call, view, &whose_is));
	if (whose_is.signer == NULL) {
		if (record->brought_back)
			TRY(auth_is_from_lost_ca(call, view, record, &out->lost_ca));
		out->possible = out->adopt = out->lost_ca;
		return CODE_OK;
	}
	TRY(is_tainted(call, view, whose_is.signer, &tainted));
	if (tainted)
		return CODE_OK;
	out->adopt = record->brought_back;
	out->went_back = !out->adopt && whose_is.own && whose_is.alone && caller->not_before_s > latest_s &&
			 !renewals_pending(call->server->renewals);
	if (whose_is.member != NULL && !whose_is.member->removed && !has_no_cluster(call->server->availability) &&
	    is_cut_off(call->server, whose_is.member->id, call->arena))
		out->elsewhere = whose_is.member->name;
	out->overtaken = record->new_serial[0] != '\0' && whose_is.member != NULL && !whose_is.member->removed &&
			 out->elsewhere == NULL;
	out->leaderless = fits && whose_is.member != NULL;
	out->possible = out->adopt || out->leaderless || out->went_back || out->overtaken || out->elsewhere != NULL;
	return CODE_OK;
}
