/* SPDX-License-Identifier: Apache-2.0 */
/* TrustDomain: the federation relationships that are kept through the API (spire-api.md 4.5). Those of the
 * configuration are not among them. */
#include "api/auth/auth_role.h"
#include "api/handlers/batch.h"
#include "api/handlers/naming_check.h"
#include "api/handlers/page.h"
#include "api/handlers/relationship_check.h"
#include "api/handlers/svc.h"
#include "base/cond.h"
#include "base/id.h"
#include "federation/refresh.h"
#include "proto/mask.h"
#include "proto/pb.h"
#include "server/server.h"
#include "trustdomain.pb-c.h"

#include <string.h>

/* --- reading --- */

static enum code list_one(uint64_t seq, const Pb__FederationRelationship *relationship, void *ctx, struct err *err)
{
	struct list_page *page = ctx;

	if (roles_see(page->call->caller->roles, PERMIT_FEDERATION_READ, relationship->trust_domain))
		return page_add_message(page, seq, relationship, err);
	page->last = seq;
	return CODE_OK;
}

enum code td_list(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__ListFederationRelationshipsRequest *req = request;
	struct list_page page = { call, mask_of_relationship(req->output_mask) };
	OWN_STRUCT(view) view = NULL;

	if (page_begin(&page, req->page_size, req->page_token) != CODE_OK)
		return call_bad_token(call, "failed to list federation relationships", req->page_token);
	TRY(call_view(call, &view));
	return page_end(&page, view_relationships(view, page.after, page.limit, NULL, list_one, &page, call->err),
			"federation relationships");
}

enum code td_get(struct call *call, const void *request, void *reply)
{
	const Pb__GetFederationRelationshipRequest *req = request;
	Pb__FederationRelationship *relationship;
	OWN_STRUCT(view) view = NULL;
	const char *td;
	enum code rc;

	CALL_AUDIT_ADD(call, KV("trust_domain_id", req->trust_domain));
	if (id_parse_td(req->trust_domain, call->arena, &td, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to parse trust domain");
	TRY(call_view(call, &view));
	rc = roles_see(call->caller->roles, PERMIT_FEDERATION_READ, td)
		     ? view_relationship(view, td, call->arena, &relationship, call->err)
		     : CODE_NOT_FOUND;
	if (rc == CODE_NOT_FOUND)
		return err_set(call->err, rc, "federation relationship does not exist");
	if (rc != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to fetch federation relationship");
	mask_message(relationship, mask_of_relationship(req->output_mask));
	*(Pb__FederationRelationship *)reply = *relationship;
	return CODE_OK;
}

/* --- writing --- */

static Pb__FederationRelationship *prepare(struct call *call, const Pb__FederationRelationship *from,
					   struct batch_item *item)
{
	Pb__FederationRelationship *relationship;
	struct err err = { 0 };

	item->fields = CALL_PAIRS(call, KV("trust_domain_id", from->trust_domain));
	if (relationship_from_proto(call, from, &relationship, &err) == CODE_OK)
		return relationship;
	batch_fail(call, item, CODE_INVALID_ARGUMENT, "failed to convert federation relationship", err.text);
	return NULL;
}

/* SPIRE's handlers answer INTERNAL to whatever the datastore refuses. */
static bool done(struct call *call, struct batch_item *item, const char *failed, const char *success)
{
	const Pb__Outcome *outcome = item->outcome;

	if (outcome == NULL)
		return false;
	if (outcome->code != CODE_OK) {
		enum code code = (enum code)outcome->code;

		batch_fail_status(call, item, auth_role_refused(call, code) ? code : CODE_INTERNAL, failed, code,
				  outcome->message);
		return false;
	}
	call->fields = item->fields;
	CALL_LOG(call, LOG_DEBUG, success);
	call->fields = NULL;
	return true;
}

static Pb__FederationRelationship *shown(struct call *call, const Pb__FederationRelationship *relationship,
					 uint32_t set)
{
	Pb__FederationRelationship *out = arena_memdup(call->arena, relationship, sizeof *relationship);

	mask_message(out, set);
	return out;
}

static void create_prepare(struct call *call, const Pb__FederationRelationship *from, struct batch_item *item)
{
	Pb__FederationRelationship *relationship = prepare(call, from, item);
	struct err err = { 0 };

	if (relationship == NULL)
		return;
	if (strcmp(relationship->trust_domain, call->server->td) == 0) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT,
			   "unable to create federation relationship for server trust domain", NULL);
		return;
	}
	if (policy_federation(call, relationship->trust_domain, &err) != CODE_OK) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "failed to create federation relationship", err.text);
		return;
	}
	item->command = call_command(call, PB__COMMAND__KIND_RELATIONSHIP_CREATE);
	item->command->relationship_create = pb_new(&pb__relationship_create__descriptor, call->arena);
	item->command->relationship_create->relationship = relationship;
}

enum code td_create(struct call *call, const void *request, void *reply)
{
	const Pb__BatchCreateFederationRelationshipRequest *req = request;
	Pb__BatchCreateFederationRelationshipResponse *out = reply;
	size_t n = req->n_federation_relationships;
	struct batch_item *items;

	TRY(batch_new(call, n, &items));
	BATCH_FOR (i, n)
		create_prepare(call, req->federation_relationships[i], &items[i]);
	TRY(batch_run(call, items, n));
	out->results = arena_alloc(call->arena, n * sizeof *out->results);
	BATCH_FOR (i, n) {
		out->results[i] =
			pb_new(&pb__batch_create_federation_relationship_response__result__descriptor, call->arena);
		if (done(call, &items[i], "failed to create federation relationship",
			 "Federation relationship created"))
			/* what was sent, not a bundle that was there before */
			out->results[i]->federation_relationship =
				shown(call, items[i].command->relationship_create->relationship,
				      mask_of_relationship(req->output_mask));
		out->results[i]->status = batch_status(call, &items[i]);
		if (call_audits(call))
			batch_audit(call, &items[i],
				    audit_relationship(call, req->federation_relationships[i], (uint32_t)MASK_ALL));
	}
	out->n_results = n;
	return CODE_OK;
}

static void update_prepare(struct call *call, const Pb__FederationRelationship *from,
			   Pb__FederationRelationshipMask *mask, struct batch_item *item)
{
	Pb__FederationRelationship *relationship = prepare(call, from, item);

	if (relationship == NULL)
		return;
	if (strcmp(relationship->trust_domain, call->server->td) == 0) { /* there cannot be one */
		batch_fail_status(call, item, CODE_INTERNAL, "failed to update federation relationship", CODE_NOT_FOUND,
				  "unable to fetch federation relationship: record not found");
		return;
	}
	item->command = call_command(call, PB__COMMAND__KIND_RELATIONSHIP_UPDATE);
	item->command->relationship_update = pb_new(&pb__relationship_update__descriptor, call->arena);
	item->command->relationship_update->relationship = relationship;
	item->command->relationship_update->mask = mask;
}

enum code td_update(struct call *call, const void *request, void *reply)
{
	const Pb__BatchUpdateFederationRelationshipRequest *req = request;
	Pb__BatchUpdateFederationRelationshipResponse *out = reply;
	size_t n = req->n_federation_relationships;
	struct batch_item *items;

	TRY(batch_new(call, n, &items));
	BATCH_FOR (i, n)
		update_prepare(call, req->federation_relationships[i], req->input_mask, &items[i]);
	TRY(batch_run(call, items, n));
	TRY(batch_complete(call, items, n, mask_of_relationship(req->output_mask)));
	out->results = arena_alloc(call->arena, n * sizeof *out->results);
	BATCH_FOR (i, n) {
		out->results[i] =
			pb_new(&pb__batch_update_federation_relationship_response__result__descriptor, call->arena);
		if (done(call, &items[i], "failed to update federation relationship",
			 "Federation relationship updated"))
			out->results[i]->federation_relationship =
				shown(call, items[i].outcome->relationship, mask_of_relationship(req->output_mask));
		out->results[i]->status = batch_status(call, &items[i]);
		if (call_audits(call))
			batch_audit(call, &items[i],
				    audit_relationship(call, req->federation_relationships[i],
						       mask_of_relationship(req->input_mask)));
	}
	out->n_results = n;
	return CODE_OK;
}

/* Answers the name to show. */
static const char *delete_prepare(struct call *call, const char *from, struct batch_item *item)
{
	const char *td;
	struct err err = { 0 };

	if (from[0] == '\0') {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "missing trust domain", NULL);
		return from;
	}
	item->fields = CALL_PAIRS(call, KV("trust_domain_id", from));
	if (id_parse_td(from, call->arena, &td, &err) != CODE_OK) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "failed to parse trust domain", err.text);
		return from;
	}
	item->command = call_command(call, PB__COMMAND__KIND_RELATIONSHIP_DELETE);
	item->command->relationship_delete = pb_new(&pb__relationship_delete__descriptor, call->arena);
	item->command->relationship_delete->trust_domain = td;
	return td;
}

enum code td_delete(struct call *call, const void *request, void *reply)
{
	const Pb__BatchDeleteFederationRelationshipRequest *req = request;
	Pb__BatchDeleteFederationRelationshipResponse *out = reply;
	size_t n = req->n_trust_domains;
	struct batch_item *items;
	const char **names = arena_alloc(call->arena, n * sizeof *names);

	TRY(batch_new(call, n, &items));
	BATCH_FOR (i, n)
		names[i] = delete_prepare(call, req->trust_domains[i], &items[i]);
	TRY(batch_run(call, items, n));
	out->results = arena_alloc(call->arena, n * sizeof *out->results);
	BATCH_FOR (i, n) {
		out->results[i] =
			pb_new(&pb__batch_delete_federation_relationship_response__result__descriptor, call->arena);
		if (items[i].outcome != NULL) {
			batch_refused(call, &items[i], "failed to delete federation relationship",
				      "federation relationship not found");
			call->fields = items[i].fields;
			if (items[i].code == CODE_OK)
				CALL_LOG(call, LOG_DEBUG, "Federation relationship deleted");
			call->fields = NULL;
		}
		out->results[i]->status = batch_status(call, &items[i]);
		out->results[i]->trust_domain = names[i];
		if (call_audits(call))
			batch_audit(call, &items[i], CALL_PAIRS(call, KV("trust_domain_id", req->trust_domains[i])));
	}
	out->n_results = n;
	return CODE_OK;
}

/* --- RefreshBundle --- */

/* The leader's fetches decide about a partner's state, so the leader makes this one too. UNIMPLEMENTED: this node
 * must, because it leads, has no leader, is a signer, or has a leader that lacks the request or the partner. */
static enum code refresh_at_leader(struct call *call, const char *td)
{
	enum { REFRESH_MS = 2 * 60 * 1000 }; /* above the time for all addresses of an endpoint */
	Pb__RefreshBundleRequest request = PB__REFRESH_BUNDLE_REQUEST__INIT;
	struct replica_view now;
	OWN_BUF body = { 0 };
	enum code rc;

	replica_view(call->server->replica, &now);
	if (now.alone || now.is_leader || now.leader == 0)
		return CODE_UNIMPLEMENTED;
	request.trust_domain = td;
	pb_encode(&request, &body);
	rc = replica_ask(call->server->replica, now.leader, REPLICA_REFRESH, buf_span(&body),
			 clock_sooner(call->deadline_ms, REFRESH_MS), call->arena, &(struct span){ 0 }, call->err);
	if (rc == CODE_NOT_FOUND || rc == CODE_PERMISSION_DENIED)
		return CODE_UNIMPLEMENTED;
	TRY(rc);
	call->confirmed = false; /* this node must have the new bundle before it waits for the others */
	return call_confirm(call, NULL);
}

/* This node may succeed where the leader fails, as with a bootstrap_bundle_path that only this node has. */
static enum code refresh(struct call *call, const char *td)
{
	enum code at_leader = refresh_at_leader(call, td), rc;
	struct err own = { 0 };

	if (at_leader == CODE_OK)
		return CODE_OK;
	rc = refresher_refresh(call->server->refresher, td, call->deadline_ms, &own);
	if (rc != CODE_OK && at_leader != CODE_UNIMPLEMENTED)
		return at_leader;
	if (rc == CODE_OK && at_leader != CODE_UNIMPLEMENTED)
		refresh_at_leader(call, td); /* it has the bundle now, and the status shows its result */
	*call->err = own;
	return rc;
}

enum code td_refresh(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__RefreshBundleRequest *req = request;
	const char *td;
	enum code rc;

	if (id_parse_td(req->trust_domain, call->arena, &td, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to parse trust domain");
	call->fields = CALL_PAIRS(call, KV("trust_domain_id", td));
	CALL_AUDIT_ADD(call, KV("trust_domain_id", td));
	TRY(auth_role_require(call, &(struct role_request){ PERMIT_FEDERATION_WRITE, .name = td }));
	rc = refresh(call, td);
	if (rc == CODE_OK) {
		CALL_LOG(call, LOG_DEBUG, "Bundle refreshed");
		return call_await_members(call);
	}
	return rc == CODE_NOT_FOUND ? rc : err_wrap(call->err, rc, "failed to refresh bundle");
}
