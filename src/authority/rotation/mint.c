/* SPDX-License-Identifier: Apache-2.0 */
/* Gets CAs from the UpstreamAuthority (spire-operation.md 3.8). The trust bundle has its roots, and not this node's
 * CA. */
#include "authority/rotation/inside.h"

#include "authority/compose.h"
#include "authority/rotation_record.h"
#include "authority/upstream_chain.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "bundle/bundle_conv.h"
#include "ca/trust_check.h"
#include "ca/upstream.h"
#include "ca/x509.h"
#include "proto/pb.h"
#include "store/view.h"

#include <string.h>

enum { MINT_MS = 60 * 1000, PUBLISH_MS = 10 * 1000 };

bool rotate_has_upstream(const struct rotation *r)
{
	return r->server->config->upstream != NULL;
}

/* --- minting --- */

static enum code check(struct rotation *r, const struct key *key, const struct upstream_minted *minted,
		       struct arena *arena, struct err *err)
{
	struct span *roots = arena_alloc(arena, minted->n_roots * sizeof *roots);

	for (size_t i = 0; i < minted->n_roots; i++)
		roots[i] = (struct span){ minted->roots[i]->asn1.data, minted->roots[i]->asn1.len };
	if (upstream_check(key, minted->chain, minted->n_chain, roots, minted->n_roots, r->server->td, clock_wall_s(),
			   err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "X509 CA minted by upstream authority is invalid");
	return CODE_OK;
}

enum code rotate_mint(struct rotation *r, const char *key_name, const struct key *key, struct arena *arena,
		      struct upstream_minted *out, struct err *err)
{
	const struct x509_ca_subject subject = compose_ca_subject(r->server->config);
	const struct upstream *upstream = r->server->config->upstream;
	struct upstream_request request = {
		.ttl_s = r->server->config->ca_ttl_s,
		.now_s = replica_now_ms(r->server->replica) / 1000,
		.deadline_ms = r->running ? clock_mono_ms() + MINT_MS : INT64_MAX,
		.key_name = key_name,
		.public_key = key_public(key),
	};
	enum code rc;

	if (fault_at("rotate.mint"))
		return err_set(err, CODE_INTERNAL, "fault rotate.mint");
	TRY(x509_request_ca(key, &subject, r->server->td, arena, &request.csr, err));
	rc = upstream->mint(upstream->self, &request, arena, out, err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "upstreamauthority(%s)", upstream->name);
	return check(r, key, out, arena, err);
}

void rotate_warn_of_expiry(struct rotation *r)
{
	const Pb__Journal__X509Authority *ca = upstream_newest_ca(r->server->config, journal_message(r->journal));
	OWN_STRUCT(arena) arena = arena_new();
	struct upstream_expiry expiry;
	Pb__Bundle *bundle;

	if (ca != NULL && rotate_read_bundle(r, arena, &bundle, NULL) == CODE_OK &&
	    upstream_expires_soon(ca, bundle, rotate_now_s(r), arena, &expiry))
		log_warn("An upstream CA expires soon", KV("subsystem_name", "ca_manager"),
			 KV("subject_key_id", expiry.facts.subject_key_id),
			 KV_TIME("expiration", expiry.facts.not_after_s),
			 KV("remedy", upstream_expiry_remedy(&expiry)));
}

/* --- roots --- */

static bool has_active_ca_below(const Pb__Journal *journal, const char *root_id, int64_t now_s, struct arena *arena)
{
	for (size_t i = journal->n_x509; i-- > 0;)
		if (journal->x509[i]->status == PB__JOURNAL__STATUS__ACTIVE)
			return journal->x509[i]->not_after > now_s &&
			       strcmp(upstream_root_id(journal->x509[i], arena), root_id) == 0;
	return false;
}

static bool has_prepared_ca_elsewhere(const Pb__Journal *journal, const char *root_id, struct arena *arena)
{
	const Pb__Journal__X509Authority *newest = journal->x509[journal->n_x509 - 1];

	return newest->status == PB__JOURNAL__STATUS__PREPARED && strcmp(upstream_root_id(newest, arena), root_id) != 0;
}

enum code rotate_check_root_unused(struct rotation *r, const char *root_id, bool taint, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Member **members;
	size_t n;

	TRY(view_open(r->reader, &view, err));
	TRY(view_members(view, arena, &members, &n, err));
	for (size_t i = 0; i < n; i++) {
		Pb__Journal *journal;

		if (!members[i]->removed && view_journal(view, members[i]->node_id, arena, &journal, NULL) == CODE_OK &&
		    has_active_ca_below(journal, root_id, rotate_now_s(r), arena) &&
		    !(taint && has_prepared_ca_elsewhere(journal, root_id, arena)))
			return err_set(
				err, CODE_FAILED_PRECONDITION,
				"the active CA of member '%s' still chains to this root; prepare and activate a CA "
				"below the new root on that member. If the member is down, see `" NAME " status`",
				members[i]->name);
	}
	return CODE_OK;
}

static bool is_in_rotation(struct rotation *r, const char *id, bool only_emergency)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__RotationRecord *record;

	return view_open(r->reader, &view, NULL) == CODE_OK &&
	       rotation_record_read(view, arena, &record, NULL) == CODE_OK && rotation_record_has(record, id) &&
	       (record->emergency || !only_emergency);
}

bool rotate_is_being_rotated(struct rotation *r, const char *id)
{
	return is_in_rotation(r, id, false);
}

bool rotate_is_emergency(struct rotation *r, const char *id)
{
	return is_in_rotation(r, id, true);
}

/* Earlier releases kept no record of revocations. But a root of this node's journal can leave in no other way. */
static bool has_left(struct rotation *r, const char *id, struct arena *arena)
{
	const Pb__Journal *journal = journal_message(r->journal);

	if (id[0] == '\0' || r->server->config->upstream->watch != NULL ||
	    anchors_find(&r->anchors, AUTHORITY_X509, id) != NULL)
		return false;
	for (size_t i = 0; i < journal->n_x509; i++)
		if (journal->x509[i]->n_upstream_chain > 0 &&
		    strcmp(upstream_root_id(journal->x509[i], arena), id) == 0)
			return true;
	return false;
}

/* The mirror of an upstream server adds the roots that are tainted there. An unusable root is left out, and is an
 * error only if it is the `needed` one, to which the new CA chains. */
static enum code add_roots(struct rotation *r, const struct upstream_minted *minted, const struct anchor *needed,
			   struct arena *arena, struct err *err)
{
	Pb__Command *command = rotate_append_command(r, arena);
	Pb__BundleAppend *append = command->bundle_append;
	Pb__Bundle *ours;

	TRY(rotate_refresh_trust(r, err));
	TRY(rotate_read_bundle(r, arena, &ours, err));
	for (size_t i = 0; i < minted->n_roots; i++) {
		Pb__X509Certificate *root = minted->roots[i];
		struct root_facts facts = { .here = publishes_cert(ours, &root->asn1) ? TRUST_GOOD : TRUST_ABSENT,
					    .named = root->tainted ? TRUST_TAINTED : TRUST_GOOD };
		struct x509_facts cert = { 0 };

		x509_read(pb_span(root->asn1), arena, &cert, NULL);
		facts.has_left = has_left(r, cert.subject_key_id, arena);
		if (root_decide(&facts) != MIRROR_ADD)
			continue;
		if (trust_check_cert(pb_span(root->asn1), err) == CODE_OK)
			ARENA_PUSH(arena, append->x509_authorities, append->n_x509_authorities, root);
		else if (needed != NULL && needed->cert == root)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "the upstream root %s is unusable", needed->id);
		else
			log_warn("Left an unusable upstream root out of the trust bundle", CA_MANAGER,
				 KV("subject_key_id", cert.subject_key_id), KV("error", err->text));
	}
	if (append->n_x509_authorities > 0 && fault_at("rotate.roots"))
		return err_set(err, CODE_INTERNAL, "fault rotate.roots");
	if (append->n_x509_authorities > 0)
		TRY(rotate_propose(r, &command, 1, err));
	return rotate_refresh_trust(r, err);
}

static void revoke_unnamed(struct rotation *r, const struct anchors *named, struct arena *arena)
{
	for (size_t i = 0; i < r->anchors.n[AUTHORITY_X509]; i++) {
		const struct anchor *root = &r->anchors.items[AUTHORITY_X509][i];
		const struct anchor *given = anchors_find(named, AUTHORITY_X509, root->id);
		struct root_facts facts = { .here = root->trust, .named = given != NULL ? given->trust : TRUST_ABSENT };

		if (root->trust == TRUST_TAINTED) /* this reads the journals of all members */
			facts.is_needed = rotate_is_being_rotated(r, root->id) ||
					  rotate_check_root_unused(r, root->id, false, NULL) != CODE_OK;
		if (root_decide(&facts) == MIRROR_REVOKE &&
		    rotate_propose(r,
				   (Pb__Command *[]){ rotate_retire_command(r, AUTHORITY_X509, root->id, true, arena) },
				   1, &(struct err){ 0 }) == CODE_OK)
			log_info("X.509 authority revoked", CA_MANAGER, KV("subject_key_id", root->id));
	}
}

enum code rotate_take_roots(struct rotation *r, const struct upstream_minted *minted, struct err *err)
{
	const struct upstream *upstream = r->server->config->upstream;
	OWN_STRUCT(arena) arena = arena_new();
	const struct anchors named = anchors_of(
		&(Pb__Bundle){ .n_x509_authorities = minted->n_roots, .x509_authorities = minted->roots }, arena);
	const struct anchor *given = anchors_of_chain(&named, minted->chain, minted->n_chain), *known;

	TRY(rotate_mirror_additions(r, minted->bundle, err));
	TRY(add_roots(r, minted, given, arena, err));
	known = anchors_of_chain(&r->anchors, minted->chain, minted->n_chain);
	if (known == NULL || known->trust != TRUST_GOOD)
		return err_set(err, CODE_UNAVAILABLE, "the upstream CA chains to the root %s, which is %s; %s",
			       given != NULL ? given->id : "", known == NULL ? "revoked" : "tainted",
			       upstream->cert_file != NULL
				       ? arena_printf(arena, "%s is outdated, so copy the current files to this node",
						      upstream->cert_file)
				       : "the UpstreamAuthority must use another root");
	if (r->upstream_bundle.len == 0 && !upstream->is_server) /* otherwise the mirror does that */
		revoke_unnamed(r, &named, arena);
	return CODE_OK;
}

/* --- JWT keys --- */

enum code rotate_publish_upstream(struct rotation *r, Pb__JWTKey *key, struct arena *arena, Pb__JWTKey ***keys,
				  size_t *n, struct err *err)
{
	struct upstream *upstream = r->server->config->upstream;
	struct upstream_keys above;
	Pb__Bundle *ours;
	bool taken = false;
	enum code rc;

	if (fault_at("rotate.publish_above"))
		return err_set(err, CODE_INTERNAL, "fault rotate.publish_above");
	rc = upstream_publish_jwt(upstream, key, clock_mono_ms() + PUBLISH_MS, arena, &above, err);
	if (rc == CODE_UNIMPLEMENTED && !r->upstream_lacks_jwt) {
		log_warn("UpstreamAuthority plugin does not support JWT-SVIDs. Workloads managed by this "
			 "server may have trouble communicating with workloads outside this cluster "
			 "when using JWT-SVIDs.",
			 KV("subsystem_name", "ca_manager"), KV("plugin_name", upstream->name));
		r->upstream_lacks_jwt = true;
	}
	TRY(rc);
	for (size_t i = 0; i < above.n; i++) {
		const Pb__JWTKey *there = above.items[i];

		if (strcmp(there->key_id, key->key_id) != 0)
			continue;
		taken = true;
		if (there->expires_at > 0 && there->expires_at < key->expires_at)
			key->expires_at = there->expires_at;
	}
	if (!taken)
		return err_set(err, CODE_INTERNAL, "the upstream server did not accept this server's JWT key");
	TRY(rotate_mirror_additions(r, above.bundle, err));
	TRY(rotate_read_bundle(r, arena, &ours, err));
	*keys = jwt_keys_missing(ours, above.items, above.n, arena, n);
	return CODE_OK;
}
