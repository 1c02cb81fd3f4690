/* SPDX-License-Identifier: Apache-2.0 */
/* Bundle: the own trust bundle and those of federated trust domains (spire-api.md 4.4). */
#include "api/handlers/batch.h"
#include "api/handlers/bundle_audit.h"
#include "api/handlers/convert.h"
#include "api/handlers/page.h"
#include "api/handlers/svc.h"
#include "authority/upstream.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/id.h"
#include "base/limits.h"
#include "bundle/bundle_conv.h"
#include "bundle/ca_handover.h"
#include "federation/emptied.h"
#include "grpc/metadata.h"
#include "proto/mask.h"
#include "proto/pb.h"
#include "server/server.h"
#include "store/read_cache.h"
#include "store/record.h"
#include "store/role.h"
#include "store/served_bundle.h"

#include <string.h>

enum {
	PUBLISH_MS = 5 * 1000, /* upstream */
	CLOCKS_S = 60,         /* that another server's clock may be off by */
	KEY_LONG_S = 366 * 24 * 3600,
};

static const int64_t KEY_MOST_S = 100LL * KEY_LONG_S;

/* --- the own bundle --- */

struct counting {
	const struct roles *roles;
	uint64_t n;
};

static enum code count_visible(uint64_t seq __attribute__((unused)), const char *td,
			       struct span blob __attribute__((unused)), void *ctx,
			       struct err *err __attribute__((unused)))
{
	struct counting *counting = ctx;
	const struct roles *roles = counting->roles;

	counting->n += strcmp(td, roles->td) == 0 || roles_see(roles, PERMIT_FEDERATION_READ, td);
	return CODE_OK;
}

enum code bundle_count(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	struct counting counting = { .roles = call->caller->roles };
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	TRY(call_view(call, &view));
	rc = counting.roles == NULL ? view_bundle_count(view, &counting.n, call->err)
				    : view_bundles(view, 0, 0, count_visible, &counting, call->err);
	if (rc != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to count bundles");
	((Pb__CountBundlesResponse *)reply)->count = (int32_t)counting.n;
	return CODE_OK;
}

/* For agents alone: admins see what is stored. */
static bool is_gone(struct call *call, struct view *view, const char *td, struct span blob)
{
	Pb__Bundle *bundle;
	uint64_t version;

	if (call->caller->as != WHO_AGENT || blob.len > strlen(td) + 64 || /* an authority takes more */
	    view_served_bundle(view, td, call->arena, &bundle, call->err) != CODE_OK ||
	    bundle->n_x509_authorities + bundle->n_jwt_authorities > 0)
		return false;
	return view_bundle_version(view, td, &version, call->err) == CODE_OK &&
	       emptied_is_told(td, version, clock_mono_ms());
}

/* Every agent polls for the local bundle, so that bundle is cached. */
static enum code read_bundle(struct call *call, struct view **view, const char *td, struct span *out)
{
	if (strcmp(td, call->server->td) == 0)
		return cached_bundle_blob(call->api->reader, view, td, call->arena, out, call->err);
	if (*view == NULL)
		TRY(call_view(call, view));
	if (call->caller->as == WHO_AGENT)
		return view_served_blob(*view, td, call->arena, out, call->err);
	return view_bundle_blob(*view, td, call->arena, out, call->err); /* a conditional write compares with this */
}

/* The row's own bytes, masked, as the answer. */
static enum code reply_bundle(struct call *call, const char *td, const Pb__BundleMask *mask)
{
	enum code rc, unconfirmed = CODE_OK;
	OWN_STRUCT(view) view = NULL;
	struct span blob;

	do
		rc = read_bundle(call, &view, td, &blob);
	while (rc == CODE_NOT_FOUND && call_look_again(call, &view, &unconfirmed));
	if (rc == CODE_OK && view != NULL && is_gone(call, view, td, blob))
		rc = CODE_NOT_FOUND;
	if (rc == CODE_NOT_FOUND) /* also if nobody can confirm it: an agent passes over it, and its sync goes on */
		return err_set(call->err, rc, "bundle not found");
	if (rc != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to fetch bundle");
	if (!mask_copy(call_reply_raw(call), blob, mask_of_bundle(mask)))
		return err_set(call->err, CODE_INTERNAL,
			       "failed to convert bundle: the stored bundle of '%s' is corrupt", td);
	return CODE_OK;
}

enum code bundle_get_own(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__GetBundleRequest *req = request;

	CALL_AUDIT_ADD(call, KV("trust_domain_id", call->server->td));
	return reply_bundle(call, call->server->td, req->output_mask);
}

/* A root without a handover is no error, because a client asks for each of its roots. The reply is then empty. */
enum code bundle_get_ca_handover(struct call *call, const void *request, void *reply)
{
	const ProtobufCBinaryData pin = ((const Pb__CaHandoverRequest *)request)->signer_sha256;
	OWN_STRUCT(view) view = NULL;
	Pb__CaHandover *handover;
	enum code rc;

	TRY(call_limit(call, LIMITER_CA_HANDOVER, 1, "rejecting request due to CA handover rate limiting"));
	if (pin.len != CA_PIN_LEN)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "signer_sha256 must have %d bytes", CA_PIN_LEN);
	if (call->server->config->max_absence_s == 0)
		return CODE_OK;
	TRY(call_view(call, &view));
	rc = view_ca_handover(view, pin.data, call->arena, &handover, call->err);
	if (rc == CODE_OK)
		*(Pb__CaHandover *)reply = *handover;
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

/* Agents read the whole bundle, and stop where it is too large for them. It is for who asks here alone: this server's
 * own authorities always have room. */
static enum code check_room(struct call *call, const Pb__BundleAppend *append)
{
	size_t size = protobuf_c_message_get_packed_size(&append->base);
	OWN_STRUCT(view) view = NULL;
	struct span ours;

	for (size_t i = 0; i < append->n_jwt_authorities; i++)
		if (strlen(append->jwt_authorities[i]->key_id) > LIMIT_KEY_ID)
			return err_set(call->err, CODE_INVALID_ARGUMENT,
				       "the key ID is too long: %zu bytes, the limit is %d",
				       strlen(append->jwt_authorities[i]->key_id), LIMIT_KEY_ID);
	TRY(call_view(call, &view));
	TRY(view_bundle_blob(view, call->server->td, call->arena, &ours, call->err));
	if (ours.len + size > LIMIT_BUNDLE)
		return err_set(call->err, CODE_RESOURCE_EXHAUSTED,
			       "the trust bundle has %zu bytes and would exceed the limit of %d bytes, which is too "
			       "large for agents; revoke unused authorities first",
			       ours.len, LIMIT_BUNDLE);
	return CODE_OK;
}

static enum code append(struct call *call, Pb__BundleAppend *append, Pb__Outcome **out)
{
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_BUNDLE_APPEND);

	append->trust_domain = call->server->td;
	command->bundle_append = append;
	return call_propose(call, command, out);
}

/* The call succeeds, so that a script which still has a revoked root in its file adds the other roots. */
static void warn_of_revoked(struct call *call, const Pb__Outcome *outcome)
{
	if (outcome->count == 0)
		return;
	CALL_LOG(call, LOG_WARN, "Left revoked authorities out of the trust bundle", KV_NUM("count", outcome->count));
	call_trailer(call, TRAILER_WARNING,
		     "revoked authorities were left out; only `" NAME " bundle append` adds them");
}

enum code bundle_append(struct call *call, const void *request, void *reply)
{
	const Pb__AppendBundleRequest *req = request;
	Pb__BundleAppend *what = pb_new(&pb__bundle_append__descriptor, call->arena);
	struct pairs audit;
	Pb__Outcome *outcome;
	Pb__Bundle *bundle;
	enum code rc;

	if (call_audits(call)) {
		audit = audit_authorities(call, req->x509_authorities, req->n_x509_authorities, req->jwt_authorities,
					  req->n_jwt_authorities, "", 0);
		call_audit_add(call, audit.items);
	}
	if (req->n_x509_authorities == 0 && req->n_jwt_authorities == 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "no authorities to append");
	call->fields = CALL_PAIRS(call, KV("trust_domain_id", call->server->td));
	if (jwt_authorities_from_proto(call->arena, req->jwt_authorities, req->n_jwt_authorities,
				       &what->jwt_authorities, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to convert JWT authority");
	what->n_jwt_authorities = req->n_jwt_authorities;
	if (x509_authorities_from_proto(call->arena, req->x509_authorities, req->n_x509_authorities, false,
					&what->x509_authorities, &what->n_x509_authorities, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to convert X.509 authority");
	rc = check_room(call, what);
	if (rc != CODE_OK)
		return err_wrap(call->err, rc, "failed to append bundle");
	if (strcmp(call_metadata(call, METADATA_REINSTATE) ?: "", "true") == 0) {
		CALL_AUDIT_ADD(call, KV_BOOL("reinstate", true));
		if (replica_is_signer(call->server->replica))
			return err_set(call->err, CODE_FAILED_PRECONDITION,
				       "a signer cannot add a revoked CA; run this command on a voter");
		what->reinstates = PB__BUNDLE_APPEND__REINSTATES__ALL;
	}
	rc = append(call, what, &outcome);
	if (rc != CODE_OK)
		return call_failed(call, rc, "failed to append bundle");
	bundle = outcome->bundle;
	warn_of_revoked(call, outcome);
	mask_message(bundle, mask_of_bundle(req->output_mask));
	*(Pb__Bundle *)reply = *bundle;
	return call_await_members(call);
}

/* The key of a server below ends when that server says, as in SPIRE: its ca_ttl may be longer than ours. Without an end,
 * or with one that no ca_ttl has, it would stay for good. One that outlives all that we give to servers below is told:
 * nobody misses it in the bundle once that server is gone. A key that is published again keeps the end that it has. */
static enum code end_key(struct call *call, Pb__JWTKey *key)
{
	int64_t now_s = call_now_s(call), ca_ttl_s = call->server->config->ca_ttl_s;
	int64_t long_s = ca_ttl_s > KEY_LONG_S ? ca_ttl_s : KEY_LONG_S;
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *ours;

	TRY(call_view(call, &view));
	TRY(view_bundle(view, call->server->td, call->arena, &ours, call->err));
	for (size_t i = 0; i < ours->n_jwt_authorities; i++) {
		const Pb__JWTKey *known = ours->jwt_authorities[i];

		if (strcmp(known->key_id, key->key_id) != 0)
			continue;
		if (known->public_key.len != key->public_key.len ||
		    memcmp(known->public_key.data, key->public_key.data, key->public_key.len) != 0)
			return err_set(call->err, CODE_ALREADY_EXISTS, "the key ID is already used by a different key");
		key->expires_at = known->expires_at;
		return CODE_OK;
	}
	if (key->expires_at <= 0 || key->expires_at > now_s + KEY_MOST_S) {
		CALL_LOG(
			call, LOG_WARN,
			"JWT key of a downstream server has no expiry or an implausible one; this server set an expiry",
			KV("local_authority_id", key->key_id));
		key->expires_at = now_s + long_s;
	} else if (key->expires_at > now_s + long_s + CLOCKS_S) {
		CALL_LOG(call, LOG_WARN,
			 "JWT key of a downstream server is valid for more than a year; if you retire that server, "
			 "remove the key with 'localauthority jwt taint' and 'revoke'",
			 KV("local_authority_id", key->key_id));
	}
	return CODE_OK;
}

/* Below another server the key goes up, and what comes back is what we take. */
static enum code publish_above(struct call *call, Pb__BundleAppend *what)
{
	struct upstream_keys above;
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *ours;
	enum code rc = upstream_publish_jwt(call->server->config->upstream, what->jwt_authorities[0],
					    clock_sooner(call->deadline_ms, PUBLISH_MS), call->arena, &above, call->err);

	if (rc == CODE_UNIMPLEMENTED) { /* it is ours alone */
		*call->err = (struct err){ 0 };
		return CODE_OK;
	}
	TRY(rc);
	/* The mirror adds an upstream server's other keys, and records them so that their revocation is noticed. */
	for (size_t i = 0; call->server->config->upstream->is_server && i < above.n; i++)
		if (strcmp(above.items[i]->key_id, what->jwt_authorities[0]->key_id) == 0)
			above = (struct upstream_keys){ &above.items[i], 1 };
	TRY(call_view(call, &view));
	TRY(view_bundle(view, call->server->td, call->arena, &ours, call->err));
	what->jwt_authorities = jwt_keys_missing(ours, above.items, above.n, call->arena,
						 &what->n_jwt_authorities);
	return CODE_OK;
}

/* Like append, but without a write if the bundle already has the keys: downstream servers publish their keys again. */
static enum code append_missing_keys(struct call *call, Pb__BundleAppend *what, Pb__Bundle **out)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Outcome *outcome;
	size_t n_missing;

	TRY(call_confirm(call, NULL));
	TRY(call_view(call, &view));
	TRY(view_served_bundle(view, call->server->td, call->arena, out, call->err));
	view_close(TAKE(view));
	jwt_keys_missing(*out, what->jwt_authorities, what->n_jwt_authorities, call->arena, &n_missing);
	if (n_missing == 0)
		return CODE_OK;
	TRY(append(call, what, &outcome));
	*out = outcome->bundle;
	return CODE_OK;
}

enum code bundle_publish_jwt(struct call *call, const void *request, void *reply)
{
	const Pb__PublishJWTAuthorityRequest *req = request;
	Pb__PublishJWTAuthorityResponse *out = reply;
	Pb__BundleAppend *what = pb_new(&pb__bundle_append__descriptor, call->arena);
	Pb__Bundle *bundle;
	Pb__JWTKey *key;
	enum code rc;

	TRY(call_limit(call, LIMITER_PUSH_KEY, 1, "rejecting request due to key publishing rate limiting"));
	if (req->jwt_authority == NULL)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "missing JWT authority");
	if (call_audits(call))
		CALL_AUDIT_ADD(call, KV_NUM("jwt_authority_expires_at", req->jwt_authority->expires_at),
			       KV("jwt_authority_key_id", req->jwt_authority->key_id),
			       KV("jwt_authority_public_key_sha256",
				  audit_sha256(call->arena, req->jwt_authority->public_key.data,
					       req->jwt_authority->public_key.len)));
	if (jwt_authority_from_proto(call->arena, req->jwt_authority, &key, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid JWT authority");
	what->n_jwt_authorities = 1;
	what->jwt_authorities = arena_memdup(call->arena, &key, sizeof(Pb__JWTKey *));
	rc = end_key(call, key);
	if (rc == CODE_OK)
		rc = check_room(call, what);
	if (rc != CODE_OK)
		return err_wrap(call->err, rc, "failed to publish JWT key");
	rc = publish_above(call, what);
	if (rc == CODE_OK)
		rc = append_missing_keys(call, what, &bundle);
	if (rc != CODE_OK)
		return call_failed(call, rc, "failed to publish JWT key");
	out->jwt_authorities = bundle->jwt_authorities;
	out->n_jwt_authorities = bundle->n_jwt_authorities;
	return CODE_OK;
}

/* --- federated bundles: reading --- */

enum code bundle_get_federated(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__GetFederatedBundleRequest *req = request;
	const char *td;

	call->fields = CALL_PAIRS(call, KV("trust_domain_id", req->trust_domain));
	CALL_AUDIT_ADD(call, KV("trust_domain_id", req->trust_domain));
	if (id_parse_td(req->trust_domain, call->arena, &td, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "trust domain argument is not valid");
	if (strcmp(td, call->server->td) == 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "getting a federated bundle for the server's own trust domain is not allowed");
	if (!roles_see(call->caller->roles, PERMIT_FEDERATION_READ, td))
		return err_set(call->err, CODE_NOT_FOUND, "bundle not found");
	return reply_bundle(call, td, req->output_mask);
}

/* The local bundle and those outside the caller's roles count toward a page's size, but are not shown. */
static enum code list_one(uint64_t seq, const char *td, struct span blob, void *ctx, struct err *err)
{
	struct list_page *page = ctx;

	if (strcmp(td, page->call->server->td) != 0 && roles_see(page->call->caller->roles, PERMIT_FEDERATION_READ, td))
		return page_add(page, seq, blob, err);
	page->last = seq;
	return CODE_OK;
}

enum code bundle_list_federated(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__ListFederatedBundlesRequest *req = request;
	struct list_page page = { call, mask_of_bundle(req->output_mask) };
	OWN_STRUCT(view) view = NULL;

	if (page_begin(&page, req->page_size, req->page_token) != CODE_OK)
		return call_bad_token(call, "failed to list bundles", req->page_token);
	TRY(call_view(call, &view));
	return page_end(&page, view_bundles(view, page.after, page.limit, list_one, &page, call->err), "bundles");
}

/* --- federated bundles: create, update, set: they differ in a word, the command and the mask --- */

struct write {
	const char *verb; /* "creating" */
	Pb__Command__KindCase kind;
	const char *failed;   /* "unable to create bundle" */
	Pb__BundleMask *mask; /* of an update */
};

static Pb__Bundle *write_prepare(struct call *call, const struct write *write, const Pb__Bundle *from,
				 struct batch_item *item)
{
	Pb__Bundle *bundle;
	const char *td;
	struct err err = { 0 };

	item->fields = CALL_PAIRS(call, KV("trust_domain_id", from->trust_domain));
	if (id_parse_td(from->trust_domain, call->arena, &td, &err) != CODE_OK) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "trust domain argument is not valid", err.text);
		return NULL;
	}
	if (strcmp(td, call->server->td) == 0) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT,
			   arena_printf(call->arena,
					"%s a federated bundle for the server's own trust domain is not allowed",
					write->verb),
			   NULL);
		return NULL;
	}
	if (bundle_from_proto(call->arena, from, &bundle, &err) != CODE_OK) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "failed to convert bundle", err.text);
		return NULL;
	}
	return bundle;
}

static Pb__Command *write_command(struct call *call, const struct write *write, Pb__Bundle *bundle)
{
	Pb__Command *command = call_command(call, write->kind);

	if (write->kind == PB__COMMAND__KIND_BUNDLE_CREATE) {
		command->bundle_create = pb_new(&pb__bundle_create__descriptor, call->arena);
		command->bundle_create->bundle = bundle;
	} else if (write->kind == PB__COMMAND__KIND_BUNDLE_UPDATE) {
		command->bundle_update = pb_new(&pb__bundle_update__descriptor, call->arena);
		command->bundle_update->bundle = bundle;
		command->bundle_update->mask = write->mask;
	} else {
		command->bundle_set = pb_new(&pb__bundle_set__descriptor, call->arena);
		command->bundle_set->bundle = bundle;
	}
	return command;
}

/* The line of a success. */
static void write_log(struct call *call, const struct write *write, const struct batch_item *item)
{
	call->fields = item->fields;
	if (write->kind == PB__COMMAND__KIND_BUNDLE_CREATE)
		CALL_LOG(call, LOG_DEBUG, "Federated bundle created");
	else if (write->kind == PB__COMMAND__KIND_BUNDLE_UPDATE)
		CALL_LOG(call, LOG_DEBUG, "Federated bundle updated");
	else
		CALL_LOG(call, LOG_INFO, "Bundle set successfully");
	call->fields = NULL;
}

static Pb__Bundle *write_finish(struct call *call, const struct write *write, struct batch_item *item, uint32_t set)
{
	Pb__Bundle *bundle;

	if (item->outcome == NULL)
		return NULL;
	if (item->outcome->code == CODE_ALREADY_EXISTS)
		batch_fail(call, item, CODE_ALREADY_EXISTS, "bundle already exists", NULL);
	else
		batch_refused(call, item, write->failed, "bundle not found");
	if (item->code != CODE_OK)
		return NULL;
	write_log(call, write, item);
	bundle = arena_memdup(call->arena, item->outcome->bundle, sizeof *bundle);
	mask_message(bundle, set);
	return bundle;
}

static enum code write_all(struct call *call, const struct write *write, Pb__Bundle *const *bundles, size_t n,
			   const Pb__BundleMask *output, struct batch_item **items, Pb__Bundle ***out)
{
	TRY(batch_new(call, n, items));
	*out = arena_zalloc(call->arena, n * sizeof **out);
	BATCH_FOR (i, n) {
		Pb__Bundle *bundle = write_prepare(call, write, bundles[i], &(*items)[i]);

		if (bundle != NULL)
			(*items)[i].command = write_command(call, write, bundle);
	}
	TRY(batch_run(call, *items, n));
	TRY(batch_complete(call, *items, n, mask_of_bundle(output)));
	BATCH_FOR (i, n) {
		(*out)[i] = write_finish(call, write, &(*items)[i], mask_of_bundle(output));
		if (call_audits(call))
			batch_audit(call, &(*items)[i],
				    audit_bundle(call, bundles[i], mask_of_bundle(write->mask), "", 0).items);
	}
	return CODE_OK;
}

enum code bundle_create_federated(struct call *call, const void *request, void *reply)
{
	static const struct write write = { "creating", PB__COMMAND__KIND_BUNDLE_CREATE, "unable to create bundle",
					    NULL };
	const Pb__BatchCreateFederatedBundleRequest *req = request;
	Pb__BatchCreateFederatedBundleResponse *out = reply;
	struct batch_item *items;
	Pb__Bundle **bundles;

	TRY(write_all(call, &write, req->bundle, req->n_bundle, req->output_mask, &items, &bundles));
	out->results = arena_alloc(call->arena, req->n_bundle * sizeof *out->results);
	BATCH_FOR (i, req->n_bundle) {
		out->results[i] = pb_new(&pb__batch_create_federated_bundle_response__result__descriptor, call->arena);
		out->results[i]->status = batch_status(call, &items[i]);
		out->results[i]->bundle = bundles[i];
	}
	out->n_results = req->n_bundle;
	return CODE_OK;
}

enum code bundle_update_federated(struct call *call, const void *request, void *reply)
{
	const Pb__BatchUpdateFederatedBundleRequest *req = request;
	const struct write write = { "updating", PB__COMMAND__KIND_BUNDLE_UPDATE, "failed to update bundle",
				     req->input_mask };
	Pb__BatchUpdateFederatedBundleResponse *out = reply;
	struct batch_item *items;
	Pb__Bundle **bundles;

	TRY(write_all(call, &write, req->bundle, req->n_bundle, req->output_mask, &items, &bundles));
	out->results = arena_alloc(call->arena, req->n_bundle * sizeof *out->results);
	BATCH_FOR (i, req->n_bundle) {
		out->results[i] = pb_new(&pb__batch_update_federated_bundle_response__result__descriptor, call->arena);
		out->results[i]->status = batch_status(call, &items[i]);
		out->results[i]->bundle = bundles[i];
	}
	out->n_results = req->n_bundle;
	return CODE_OK;
}

enum code bundle_set_federated(struct call *call, const void *request, void *reply)
{
	static const struct write write = { "setting", PB__COMMAND__KIND_BUNDLE_SET, "failed to set bundle", NULL };
	const Pb__BatchSetFederatedBundleRequest *req = request;
	Pb__BatchSetFederatedBundleResponse *out = reply;
	struct batch_item *items;
	Pb__Bundle **bundles;

	TRY(write_all(call, &write, req->bundle, req->n_bundle, req->output_mask, &items, &bundles));
	out->results = arena_alloc(call->arena, req->n_bundle * sizeof *out->results);
	BATCH_FOR (i, req->n_bundle) {
		out->results[i] = pb_new(&pb__batch_set_federated_bundle_response__result__descriptor, call->arena);
		out->results[i]->status = batch_status(call, &items[i]);
		out->results[i]->bundle = bundles[i];
	}
	out->n_results = req->n_bundle;
	return CODE_OK;
}

/* --- federated bundles: delete --- */

static const char *mode_name(int mode)
{
	static const char *const names[] = { "RESTRICT", "DELETE", "DISSOCIATE" };

	return mode >= 0 && mode <= 2 ? names[mode] : NULL;
}

static void delete_prepare(struct call *call, const char *from, int mode, struct batch_item *item)
{
	Pb__BundleDelete *delete = pb_new(&pb__bundle_delete__descriptor, call->arena);
	const char *td;
	struct err err = { 0 };

	item->fields =
		CALL_PAIRS(call, KV("trust_domain_id", from), KV("delete_federated_bundle_mode", mode_name(mode)));
	if (id_parse_td(from, call->arena, &td, &err) != CODE_OK) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "trust domain argument is not valid", err.text);
		return;
	}
	if (strcmp(td, call->server->td) == 0) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT,
			   "removing the bundle for the server trust domain is not allowed", NULL);
		return;
	}
	delete->trust_domain = td;
	delete->mode = (Pb__BundleDelete__Mode)mode; /* the same numbers */
	item->command = call_command(call, PB__COMMAND__KIND_BUNDLE_DELETE);
	item->command->bundle_delete = delete;
}

enum code bundle_delete_federated(struct call *call, const void *request, void *reply)
{
	const Pb__BatchDeleteFederatedBundleRequest *req = request;
	Pb__BatchDeleteFederatedBundleResponse *out = reply;
	struct batch_item *items;
	int mode = (int)req->mode;

	TRY(batch_new(call, req->n_trust_domains, &items));
	if (mode_name(mode) == NULL) {
		err_set(call->err, CODE_INVALID_ARGUMENT, "unhandled delete mode \"%d\"", mode);
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to parse deletion mode");
	}
	BATCH_FOR (i, req->n_trust_domains)
		delete_prepare(call, req->trust_domains[i], mode, &items[i]);
	TRY(batch_run(call, items, req->n_trust_domains));
	out->results = arena_alloc(call->arena, req->n_trust_domains * sizeof *out->results);
	BATCH_FOR (i, req->n_trust_domains) {
		if (items[i].outcome != NULL)
			batch_refused(call, &items[i], "failed to delete federated bundle", "bundle not found");
		out->results[i] = pb_new(&pb__batch_delete_federated_bundle_response__result__descriptor, call->arena);
		out->results[i]->status = batch_status(call, &items[i]);
		out->results[i]->trust_domain = req->trust_domains[i];
		if (call_audits(call))
			batch_audit(call, &items[i],
				    CALL_PAIRS(call, KV("trust_domain_id", req->trust_domains[i]),
					       KV("mode", mode_name(mode))));
	}
	out->n_results = req->n_trust_domains;
	return CODE_OK;
}
