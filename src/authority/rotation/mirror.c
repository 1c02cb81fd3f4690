/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the trust bundle equal to that of an upstream server or plugin. The state records which authorities came from
 * there, so that each of them leaves, however long this node was down. Every voter does this work, because the leader
 * may be unable to reach the upstream server.
 *
 * A server's bundles have sequence numbers. A plugin's lists have none, and each member has its own plugin, so any list
 * may be older than the bundle. A member therefore removes an authority, or lifts its revocation, only after the
 * authority has left that member's own list. A cluster of one has only one stream of lists, and needs no such care. */
#include "authority/rotation/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/string_list.h"
#include "bundle/bundle_conv.h"
#include "ca/trust_check.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "store/codec.h"
#include "store/revocations.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum { AGAIN_MS = 5000, PROPOSE_MS = 10 * 1000, PREPARE_MS = 30 * 1000 };

struct listed_authority {
	enum authority_kind kind;
	const char *id;
	int64_t expires_at_s;
	bool has_left; /* until the list has it again, and the bundle trusts it */
};

struct plan {
	struct rotation *r;
	struct arena *arena;
	bool only_adds;
	Pb__Bundle *ours, *theirs;
	struct anchors upstream;
	Pb__UpstreamRecord *record;
	Pb__Revocations *revocations;
	bool may_lag; /* the list is a plugin's, and other members have their own */

	Pb__Command **commands; /* the first one adds authorities */
	size_t n;
	struct strings ids[2]; /* for the new record */
	struct strings leaving;
	int64_t expires_at_s;
	const char *refused_id, *kept_id; /* authorities in which the list and the bundle still differ, or NULL */
	const char *unusable;             /* why an authority of the list may not enter the bundle, or NULL */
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

static struct strings recorded(const struct plan *plan, enum authority_kind kind)
{
	return kind == AUTHORITY_X509 ? (struct strings){ plan->record->x509_ids, plan->record->n_x509_ids }
				      : (struct strings){ plan->record->jwt_ids, plan->record->n_jwt_ids };
}

static bool is_recorded(const struct plan *plan, enum authority_kind kind, const char *id)
{
	return strings_sorted_have(recorded(plan, kind).items, recorded(plan, kind).n, id);
}

/* --- the order of a plugin's lists --- */

static struct listed_authority *find_listed(const struct rotation *r, enum authority_kind kind, const char *id)
{
	for (size_t i = 0; i < r->n_listed; i++)
		if (r->listed[i].kind == kind && strcmp(r->listed[i].id, id) == 0)
			return &r->listed[i];
	return NULL;
}

static void add_listed(struct rotation *r, struct listed_authority added)
{
	if (find_listed(r, added.kind, added.id) != NULL)
		return;
	added.id = arena_strdup(r->listed_arena, added.id);
	ARENA_PUSH(r->listed_arena, r->listed, r->n_listed, added);
}

/* Whether the list may remove this authority from the bundle, or lift its revocation. */
static bool may_overrule(const struct plan *plan, enum authority_kind kind, const char *id)
{
	const struct listed_authority *listed = plan->may_lag ? find_listed(plan->r, kind, id) : NULL;

	return !plan->may_lag || (listed != NULL && listed->has_left);
}

/* Whether the list is from before another member revoked this authority. */
static bool predates_revocation(const struct plan *plan, enum authority_kind kind, const struct anchor *theirs)
{
	const Pb__Revocations__Authority *revoked = revocations_find(plan->revocations, theirs->cert, theirs->key);

	return revoked != NULL && revoked->mirrored && !may_overrule(plan, kind, theirs->id);
}

/* A JWT key has no other date than its expiry. */
static int64_t date_s(const struct anchor *anchor, struct arena *arena)
{
	struct x509_facts facts = { .not_before_s = anchor->expires_at_s };

	if (anchor->cert != NULL)
		x509_read(pb_span(anchor->cert->asn1), arena, &facts, NULL);
	return facts.not_before_s;
}

/* The first list has no predecessor. If it has a younger authority than a recorded one, it is newer than that one's
 * arrival, so the plugin has listed that one too. The plugin has also named the root of this node's CA. */
static void assume_listed(const struct plan *plan, enum authority_kind kind)
{
	struct rotation *r = plan->r;
	int64_t youngest_s = INT64_MIN;

	for (size_t i = 0; i < plan->upstream.n[kind] && !r->has_baseline; i++)
		youngest_s = MAX(youngest_s, date_s(&plan->upstream.items[kind][i], plan->arena));
	for (size_t i = 0; i < r->anchors.n[kind]; i++) {
		const struct anchor *ours = &r->anchors.items[kind][i];

		if (strcmp(ours->id, r->upstream_anchor) == 0 ||
		    (is_recorded(plan, kind, ours->id) && date_s(ours, plan->arena) < youngest_s))
			add_listed(r, (struct listed_authority){ kind, ours->id, ours->expires_at_s });
	}
}

/* Notes what has left the list or returned, and forgets what has expired and left the bundle. */
static void update_listed(const struct plan *plan)
{
	struct rotation *r = plan->r;
	OWN_STRUCT(arena) old_arena = r->listed_arena;
	const struct listed_authority *old = r->listed;
	size_t n_old = r->n_listed;

	r->listed_arena = arena_new();
	r->listed = NULL;
	r->n_listed = 0;
	for (size_t i = 0; i < n_old; i++) {
		struct listed_authority listed = old[i];
		const struct anchor *ours = anchors_find(&r->anchors, listed.kind, listed.id);

		if (anchors_find(&plan->upstream, listed.kind, listed.id) == NULL)
			listed.has_left |= plan->upstream.n[listed.kind] > 0;
		else if (ours != NULL && ours->trust == TRUST_GOOD)
			listed.has_left = false;
		if (ours != NULL || listed.expires_at_s > rotate_now_s(r))
			add_listed(r, listed);
	}
}

static void follow_list(const struct plan *plan)
{
	struct rotation *r = plan->r;
	bool lags = false;

	r->listed_arena = r->listed_arena ?: arena_new();
	for (enum authority_kind kind = AUTHORITY_X509; kind <= AUTHORITY_JWT; kind++)
		for (size_t i = 0; i < plan->upstream.n[kind]; i++) {
			const struct anchor *theirs = &plan->upstream.items[kind][i];

			lags |= predates_revocation(plan, kind, theirs);
			add_listed(r, (struct listed_authority){ kind, theirs->id, theirs->expires_at_s });
		}
	if (!lags) {
		assume_listed(plan, AUTHORITY_X509);
		assume_listed(plan, AUTHORITY_JWT);
		r->has_baseline = true;
	}
	update_listed(plan);
}

/* --- the plan --- */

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

/* Returns whether the plan adds the authority. */
static bool plan_missing(struct plan *plan, enum authority_kind kind, const struct anchor *theirs)
{
	const Pb__Revocations__Authority *revoked = revocations_find(plan->revocations, theirs->cert, theirs->key);
	const struct mirror_facts facts = { TRUST_ABSENT, theirs->trust,
					    .is_refused = (revoked != NULL && !revoked->mirrored) ||
							  theirs->expires_at_s <= rotate_now_s(plan->r) };
	Pb__BundleAppend *append = plan->commands[0]->bundle_append;
	Pb__JWTKey *key = NULL;
	struct err why = { 0 };

	if (mirror_decide(&facts) != MIRROR_ADD)
		return false;
	if (predates_revocation(plan, kind, theirs)) {
		plan->refused_id = theirs->id;
		return false;
	}
	if ((kind == AUTHORITY_X509 ? trust_check_cert(pb_span(theirs->cert->asn1), &why)
				    : jwt_authority_from_proto(plan->arena, theirs->key, &key, &why)) != CODE_OK) {
		plan->unusable = arena_printf(plan->arena, "its authority %s is unusable: %s", theirs->id, why.text);
		return false;
	}
	if (kind == AUTHORITY_X509)
		ARENA_PUSH(plan->arena, append->x509_authorities, append->n_x509_authorities, theirs->cert);
	else
		ARENA_PUSH(plan->arena, append->jwt_authorities, append->n_jwt_authorities, key);
	if (revoked != NULL)
		append->reinstates = PB__BUNDLE_APPEND__REINSTATES__MIRRORED;
	if (theirs->trust == TRUST_TAINTED)
		retire(plan, kind, theirs->id, false);
	return true;
}

/* The record lacks the roots from before an upgrade, and those that a plugin has named only with a new CA. As in SPIRE,
 * a root that is tainted here leaves too. */
static bool came_from_upstream(const struct plan *plan, enum authority_kind kind, const struct anchor *ours)
{
	struct rotation *r = plan->r;
	bool has_gaps = plan->record->n_x509_ids == 0 || !r->server->config->upstream->is_server;

	if (is_recorded(plan, kind, ours->id) || kind == AUTHORITY_JWT)
		return is_recorded(plan, kind, ours->id) && may_overrule(plan, kind, ours->id);
	return (has_gaps && strcmp(ours->id, r->upstream_anchor) == 0 && may_overrule(plan, kind, ours->id)) ||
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
	if (verb == MIRROR_NOTHING && theirs == NULL && is_recorded(plan, kind, id)) {
		ARENA_PUSH(plan->arena, plan->ids[kind].items, plan->ids[kind].n, id);
		plan->expires_at_s = MAX(plan->expires_at_s, ours->expires_at_s);
		plan->kept_id = id;
	}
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
		bool is_absent = anchors_find(here, kind, theirs->id) == NULL;
		bool is_missing = kind == AUTHORITY_X509 ? !publishes_cert(plan->ours, &theirs->cert->asn1) : is_absent;

		/* If late lists recorded what the bundle lacks, the members would rewrite the record in turns. */
		if (is_missing && !plan_missing(plan, kind, theirs) && is_absent && plan->may_lag)
			continue;
		ARENA_PUSH(plan->arena, plan->ids[kind].items, plan->ids[kind].n, theirs->id);
		plan->expires_at_s = MAX(plan->expires_at_s, theirs->expires_at_s);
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
	struct replica_member *members;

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
	if (!r->server->config->upstream->is_server) {
		plan->may_lag = replica_members(r->server->replica, plan->arena, &members) > 1;
		follow_list(plan);
	}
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

static void warn_of_differences(const struct plan *plan)
{
	if (plan->refused_id != NULL)
		log_warn("The UpstreamAuthority lists a revoked authority, so its list may be outdated; to trust the "
			 "authority again, use `trefoil bundle append`",
			 CA_MANAGER, KV("authority_id", plan->refused_id));
	if (plan->kept_id != NULL)
		log_warn("The UpstreamAuthority does not list an authority that it has listed for another member or "
			 "before a restart; the authority stays trusted, because the list may be outdated",
			 CA_MANAGER, KV("authority_id", plan->kept_id));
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
	if (rc == CODE_OK)
		warn_of_differences(&plan);
	if (rc == CODE_OK && plan.unusable != NULL)
		rc = err_set(&err, CODE_INVALID_ARGUMENT, "%s", plan.unusable);
	job_report(PROBLEM_MAINTENANCE_FAILING, "apply the upstream bundle", rc, err.text);
}
