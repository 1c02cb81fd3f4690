/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the trust bundle equal to that of an upstream server or plugin. The state records which authorities came from
 * there, so that each of them leaves, however long this node was down. Every voter does this work, because the leader
 * may be unable to reach the upstream server. */
#include "authority/rotation/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/string_list.h"
#include "bundle/bundle_conv.h"
#include "proto/pb.h"
#include "store/codec.h"
#include "store/revocations.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum { AGAIN_MS = 5000, PROPOSE_MS = 10 * 1000, PREPARE_MS = 30 * 1000 };

struct plan {
	struct rotation *r;
	struct arena *arena;
	bool only_adds;
	Pb__Bundle *ours, *theirs;
	struct anchors upstream;
	Pb__UpstreamRecord *record;
	Pb__Revocations *revocations;

	Pb__Command **commands; /* the first one adds authorities */
	size_t n;
	struct strings ids[2]; /* for the new record */
	struct strings leaving;
	int64_t expires_at_s;
};

static const char *root_in_use(struct rotation *r)
{
	const struct x509_authority *ca = slots_current(&r->x509)->x509;
	const struct anchor *root = ca != NULL ? anchors_of_chain(&r->anchors, ca->upstream, ca->n_upstream) : NULL;

	return root != NULL ? root->id : "";
}

void rotate_receive_bundle(void *rotation, struct span bundle)
{
	struct rotation *r = rotation;

	r->upstream_bundle.len = 0;
	buf_append(&r->upstream_bundle, bundle.data, bundle.len);
	snprintf(r->upstream_anchor, sizeof r->upstream_anchor, "%s", root_in_use(r));
	r->mirror_ms = 0;
	wait_done(&r->wake);
}

/* --- the plan --- */

static struct strings recorded(const struct plan *plan, enum authority_kind kind)
{
	return kind == AUTHORITY_X509 ? (struct strings){ plan->record->x509_ids, plan->record->n_x509_ids }
				      : (struct strings){ plan->record->jwt_ids, plan->record->n_jwt_ids };
}

static bool is_recorded(const struct plan *plan, enum authority_kind kind, const char *id)
{
	return strings_sorted_have(recorded(plan, kind).items, recorded(plan, kind).n, id);
}

/* A lower sequence number comes from a member that lags, unless a new authority shows that the server was restored. */
static bool is_outdated(const struct plan *plan)
{
	if (plan->theirs->sequence_number >= plan->record->sequence_number)
		return false;
	for (enum authority_kind kind = AUTHORITY_X509; kind <= AUTHORITY_JWT; kind++)
		for (size_t i = 0; i < plan->upstream.n[kind]; i++) {
			const struct anchor *at = &plan->upstream.items[kind][i];

			if (!is_recorded(plan, kind, at->id) && at->expires_at_s > rotate_now_s(plan->r) &&
			    revocations_find(plan->revocations, at->cert, at->key) == NULL)
				return false;
		}
	return true;
}

static void retire(struct plan *plan, enum authority_kind kind, const char *id, bool revoke)
{
	Pb__Command *command = rotate_retire_command(plan->r, kind, id, revoke, plan->arena);

	if (revoke)
		command->authority_revoke->mirrored = true;
	ARENA_PUSH(plan->arena, plan->commands, plan->n, command);
}

static void plan_missing(struct plan *plan, enum authority_kind kind, const struct anchor *theirs)
{
	const Pb__Revocations__Authority *revoked = revocations_find(plan->revocations, theirs->cert, theirs->key);
	const struct mirror_facts facts = { TRUST_ABSENT, theirs->trust,
					    .is_refused = (revoked != NULL && !revoked->mirrored) ||
							  theirs->expires_at_s <= rotate_now_s(plan->r) };
	Pb__BundleAppend *append = plan->commands[0]->bundle_append;
	Pb__JWTKey *key;

	if (mirror_decide(&facts) != MIRROR_ADD)
		return;
	if (kind == AUTHORITY_X509)
		ARENA_PUSH(plan->arena, append->x509_authorities, append->n_x509_authorities, theirs->cert);
	else if (jwt_authority_from_proto(plan->arena, theirs->key, &key, NULL) == CODE_OK)
		ARENA_PUSH(plan->arena, append->jwt_authorities, append->n_jwt_authorities, key);
	if (revoked != NULL)
		append->reinstates = PB__BUNDLE_APPEND__REINSTATES__MIRRORED;
	if (theirs->trust == TRUST_TAINTED)
		retire(plan, kind, theirs->id, false);
}

/* The record lacks the roots from before an upgrade, and those that a plugin has named only with a new CA. As in SPIRE,
 * a root that is tainted here leaves too. */
static bool came_from_upstream(const struct plan *plan, enum authority_kind kind, const struct anchor *ours)
{
	struct rotation *r = plan->r;
	bool has_gaps = plan->record->n_x509_ids == 0 || !r->server->config->upstream->is_server;

	if (is_recorded(plan, kind, ours->id) || kind == AUTHORITY_JWT)
		return is_recorded(plan, kind, ours->id);
	return (has_gaps && strcmp(ours->id, r->upstream_anchor) == 0) ||
	       (ours->trust == TRUST_TAINTED && !rotate_is_being_rotated(r, ours->id));
}

static void plan_present(struct plan *plan, enum authority_kind kind, const struct anchor *ours, const char *in_use)
{
	const struct anchor *theirs = anchors_find(&plan->upstream, kind, ours->id);
	const struct mirror_facts facts = { ours->trust, theirs != NULL ? theirs->trust : TRUST_ABSENT,
					    came_from_upstream(plan, kind, ours),
					    .is_in_use = strcmp(ours->id, in_use) == 0 };
	enum mirror_verb verb = mirror_decide(&facts);
	const char *id = arena_strdup(plan->arena, ours->id);

	if (kind == AUTHORITY_X509 && (verb == MIRROR_WAIT || verb == MIRROR_TAINT))
		ARENA_PUSH(plan->arena, plan->leaving.items, plan->leaving.n, id);
	if (verb != MIRROR_TAINT && verb != MIRROR_REVOKE)
		return;
	ARENA_PUSH(plan->arena, plan->ids[kind].items, plan->ids[kind].n, id); /* recorded until it has left */
	if (plan->only_adds)
		return;
	retire(plan, kind, id, verb == MIRROR_REVOKE);
	if (verb == MIRROR_TAINT && kind == AUTHORITY_JWT && theirs == NULL) /* a stolen key must not get more time */
		retire(plan, kind, id, true);
}

static void plan_kind(struct plan *plan, enum authority_kind kind)
{
	const struct anchors *here = &plan->r->anchors;
	const char *in_use = root_in_use(plan->r);

	if (plan->upstream.n[kind] == 0) { /* a plugin can report only the roots */
		plan->ids[kind] = recorded(plan, kind);
		return;
	}
	for (size_t i = 0; i < plan->upstream.n[kind]; i++) {
		const struct anchor *theirs = &plan->upstream.items[kind][i];

		ARENA_PUSH(plan->arena, plan->ids[kind].items, plan->ids[kind].n, theirs->id);
		plan->expires_at_s = MAX(plan->expires_at_s, theirs->expires_at_s);
		if (kind == AUTHORITY_X509 ? !publishes_cert(plan->ours, &theirs->cert->asn1)
					   : anchors_find(here, kind, theirs->id) == NULL)
			plan_missing(plan, kind, theirs);
	}
	for (size_t i = 0; i < here->n[kind]; i++)
		if (anchors_find(here, kind, here->items[kind][i].id) == &here->items[kind][i])
			plan_present(plan, kind, &here->items[kind][i], in_use);
	plan->ids[kind].n = strings_sort_unique(plan->ids[kind].items, plan->ids[kind].n);
}

static void plan_record(struct plan *plan)
{
	struct span before = message_pack_arena(plan->record, plan->arena), after;
	Pb__Command *command = pb_new(&pb__command__descriptor, plan->arena);
	Pb__UpstreamRecord record = PB__UPSTREAM_RECORD__INIT;

	record.sequence_number = plan->theirs->sequence_number;
	record.x509_ids = plan->ids[AUTHORITY_X509].items;
	record.n_x509_ids = plan->ids[AUTHORITY_X509].n;
	record.jwt_ids = plan->ids[AUTHORITY_JWT].items;
	record.n_jwt_ids = plan->ids[AUTHORITY_JWT].n;
	after = message_pack_arena(&record, plan->arena);
	if (after.len == before.len && memcmp(after.data, before.data, after.len) == 0)
		return;
	command->kind_case = PB__COMMAND__KIND_JOURNAL_SET;
	command->journal_set = record_write(RECORD_OF_UPSTREAM, &record, plan->expires_at_s, plan->arena);
	command->unguarded_because = "each member compares the record with its upstream's bundle again";
	ARENA_PUSH(plan->arena, plan->commands, plan->n, command);
}

static enum code make_plan(struct plan *plan, struct err *err)
{
	struct rotation *r = plan->r;
	struct span bytes = { arena_memdup(plan->arena, r->upstream_bundle.data, r->upstream_bundle.len),
			      r->upstream_bundle.len };
	OWN_STRUCT(view) view = NULL;

	TRY(pb_parse(&pb__bundle__descriptor, bytes, plan->arena, (void **)&plan->theirs, err));
	if (plan->theirs->n_x509_authorities == 0)
		return err_set(err, CODE_INTERNAL, "the upstream server's bundle has no X.509 authority");
	plan->upstream = anchors_of(plan->theirs, plan->arena);
	TRY(rotate_refresh_trust(r, err));
	TRY(rotate_read_bundle(r, plan->arena, &plan->ours, err));
	TRY(view_open(r->reader, &view, err));
	TRY(view_record(view, RECORD_OF_UPSTREAM, &pb__upstream_record__descriptor, plan->arena, &plan->record, err));
	TRY(view_record(view, RECORD_OF_REVOCATIONS, &pb__revocations__descriptor, plan->arena, &plan->revocations,
			err));
	view_close(TAKE(view));
	if (is_outdated(plan))
		return CODE_OK;
	ARENA_PUSH(plan->arena, plan->commands, plan->n, rotate_append_command(r, plan->arena));
	plan_kind(plan, AUTHORITY_X509);
	plan_kind(plan, AUTHORITY_JWT);
	plan_record(plan);
	if (plan->commands[0]->bundle_append->n_x509_authorities +
		    plan->commands[0]->bundle_append->n_jwt_authorities ==
	    0) {
		plan->commands++;
		plan->n--;
	}
	return CODE_OK;
}

/* --- acting on it --- */

void rotate_find_leaving(struct rotation *r)
{
	struct plan plan = { r, arena_new() };

	make_plan(&plan, &(struct err){ 0 }); /* rotate_mirror reports a failure */
	for (size_t i = 0; i < plan.leaving.n; i++)
		if (!strings_have(&r->leaving, plan.leaving.items[i]))
			log_info("X.509 authority tainted", CA_MANAGER, KV("subject_key_id", plan.leaving.items[i]));
	arena_free(r->leaving_arena);
	r->leaving_arena = plan.arena;
	r->leaving = plan.leaving;
	memset(r->trust_cache, 0, sizeof r->trust_cache);
}

/* A refusal means that another member was faster. The next plan shows what is left. */
static enum code carry_out(const struct plan *plan, int64_t within_ms, struct err *err)
{
	Pb__Outcome **outcomes = arena_zalloc(plan->arena, plan->n * sizeof(Pb__Outcome *));

	TRY(propose_all(plan->r->server->replica, plan->commands, plan->n, clock_mono_ms() + within_ms, plan->arena,
			outcomes, err));
	for (size_t i = 0; i < plan->n; i++) {
		const Pb__AuthorityRevoke *revoked = plan->commands[i]->authority_revoke;

		if (outcomes[i]->code == CODE_RESOURCE_EXHAUSTED)
			return err_set(err, CODE_RESOURCE_EXHAUSTED, "%s", outcomes[i]->message);
		if (outcomes[i]->code != CODE_OK || plan->commands[i]->kind_case != PB__COMMAND__KIND_AUTHORITY_REVOKE)
			continue;
		if (revoked->jwt_key_id[0] != '\0')
			log_info("JWT authority revoked", CA_MANAGER, KV("local_authority_id", revoked->jwt_key_id));
		else
			log_info("X.509 authority revoked", CA_MANAGER,
				 KV("subject_key_id", revoked->x509_subject_key_id));
	}
	return CODE_OK;
}

/* An authority that enters the bundle without the record would stay if it were revoked before the next poll. */
enum code rotate_mirror_additions(struct rotation *r, const Pb__Bundle *theirs, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct plan plan = { r, arena, .only_adds = true };
	enum code rc;

	if (theirs == NULL || replica_is_signer(r->server->replica))
		return CODE_OK;
	rotate_receive_bundle(r, message_pack_arena(theirs, arena));
	TRY(make_plan(&plan, err));
	if (plan.n == 0)
		return CODE_OK;
	if (fault_at("rotate.roots"))
		return err_set(err, CODE_INTERNAL, "fault rotate.roots");
	rc = carry_out(&plan, PREPARE_MS, err);
	return rc == CODE_RESOURCE_EXHAUSTED ? CODE_OK : rc; /* a full bundle must not prevent a new CA */
}

void rotate_mirror(struct rotation *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct plan plan = { r, arena };
	struct err err = { 0 };
	enum code rc = make_plan(&plan, &err);

	r->mirror_ms =
		rc == CODE_OK && plan.n + r->leaving.n + plan.leaving.n == 0 ? INT64_MAX : clock_mono_ms() + AGAIN_MS;
	if (rc == CODE_OK && plan.n > 0 && replica_is_signer(r->server->replica))
		rc = err_set(&err, CODE_UNAVAILABLE, "a signer cannot do that, and no voter has done it");
	else if (rc == CODE_OK && plan.n > 0 && !rotate_has_leader(r))
		rc = err_set(&err, CODE_UNAVAILABLE, "the cluster has no leader");
	else if (rc == CODE_OK && plan.n > 0 && (rc = carry_out(&plan, PROPOSE_MS, &err)) != CODE_OK)
		log_error("Failed to apply a bundle update from the upstream server", CA_MANAGER,
			  KV("error", err.text));
	job_report(JOB_MAINTENANCE, "apply the upstream bundle", rc, err.text);
}
