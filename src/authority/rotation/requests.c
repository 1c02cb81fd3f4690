/* SPDX-License-Identifier: Apache-2.0 */
/* LocalAuthority, as the rotation carries it out: a request is a letter to the rotation's loop, answered between
 * passes, so that a timer and an operator never cross. The letter has two owners: who asks may give up first. */
#include "authority/rotation/inside.h"
#include "authority/rotation_record.h"
#include "authority/upstream_chain.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/letter.h"
#include "base/log.h"
#include "base/reason.h"
#include "store/expect.h"

#include <string.h>

enum { AWAIT_MS = 10 * 1000 };

/* --- what operators ask for --- */

struct request {
	struct letter letter;
	struct link link;
	struct rotation *rotation;
	enum authority_kind kind;
	enum authority_op op;
	char authority_id[AUTHORITY_ID_MAX];
	struct authority_answer answer;
	enum code code;
	struct err err;
	Pb__CallerRight right;
	char caller[];
};

enum code rotate_check_requester(struct rotation *r, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	if (r->requester == NULL)
		return CODE_OK;
	TRY(view_open(r->reader, &view, err));
	return view_check_right(view, r->requester, err);
}

static void state_of(const struct slot *slot, struct authority_state *out)
{
	memcpy(out->authority_id, slot->authority_id, sizeof out->authority_id);
	memcpy(out->upstream_id, slot->upstream_id, sizeof out->upstream_id);
	out->expires_at_s = slot->not_after_s;
	out->status = slot->status;
}

/* The command is committed, so a failure to replace the server's SVID must not fail the call. */
static enum code authority_command(struct rotation *r, const struct request *request, struct err *err)
{
	bool revoke = request->op == AUTHORITY_REVOKE || request->op == AUTHORITY_REVOKE_ABOVE;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Command *command = rotate_retire_command(r, request->kind, request->authority_id, revoke, arena);

	command_set_right(command, &request->right);
	TRY(rotate_propose(r, &command, 1, err));
	rotate_reconcile(r, &r->x509, (struct reconciliation){ 0 }, &(struct err){ 0 });
	return CODE_OK;
}

/* The first one of a node that has joined is prepared in the current slot: until it is ripe a member signs. */
static struct slot *to_activate(struct slots *slots)
{
	struct slot *current = slots_current(slots);

	return current->status == SLOT_PREPARED ? current : slots_next(slots);
}

/* A change that the cluster did not take: whoever asks may try UNAVAILABLE again. */
static enum code not_carried_out(const struct err *err)
{
	return err->code == CODE_UNAVAILABLE ? CODE_UNAVAILABLE : CODE_INTERNAL;
}

static const char *kind_name(const struct slots *slots)
{
	return slots->kind == AUTHORITY_X509 ? "X.509" : "JWT";
}

/* `ca rotate` checks for itself which agents have the new authority, and reports the others. */
static bool is_replaced_by_ca_rotate(struct rotation *r, const struct slot *slot)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__RotationRecord *record;
	struct err ignored = { 0 };

	return view_open(r->reader, &view, &ignored) == CODE_OK &&
	       rotation_record_read(view, arena, &record, &ignored) == CODE_OK &&
	       rotation_record_has(record, slot->authority_id);
}

/* Its age is the operator's to judge; but who serves clients must at least have it (availability.md V9). */
static enum code await_members(struct rotation *r, struct slots *slots, struct slot *next, struct err *err)
{
	struct rotation_facts facts = { 0 };
	struct replica_view view;
	uint64_t index = next->published;

	if (has_no_cluster(r->server->availability))
		return CODE_OK;
	if (index == 0) { /* published before this process started */
		replica_view(r->server->replica, &view);
		index = view.applied;
	}
	TRY(replica_await_ports(r->server->replica, index, clock_mono_ms() + AWAIT_MS, err));
	TRY(rotate_collect(r, slots, &facts, err));
	if (!facts.slots[next - slots->slots].is_propagated && !is_replaced_by_ca_rotate(r, slots_current(slots)))
		log_warn("Activating an authority that has not propagated yet; agents that have not received it will "
			 "fail",
			 KV("subsystem_name", "ca_manager"), KV("local_authority_id", next->authority_id));
	return CODE_OK;
}

static enum code op_activate(struct rotation *r, struct slots *slots, const struct request *request, struct err *err)
{
	struct slot *next = to_activate(slots);

	if (request->authority_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "no authority ID provided");
	if (strcmp(request->authority_id, next->authority_id) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "unexpected authority ID");
	if (next->status != SLOT_PREPARED)
		return err_set(err, CODE_INTERNAL,
			       "only Prepared authorities can be activated: unsupported local authority status: %s",
			       slot_status_name(next->status));
	TRY(await_members(r, slots, next, err));
	TRY(rotate_check_requester(r, err));
	return rotate_reconcile(r, slots, (struct reconciliation){ false, WANTS_ACTIVATE, (int)(next - slots->slots) },
				err);
}

static bool is_orphan(struct rotation *r, const struct request *request)
{
	struct authority_state stray;
	struct err ignored = { 0 };

	return rotate_find_orphan(r, request->kind, request->authority_id, &stray, "", &ignored) == CODE_OK;
}

/* Of ours the old one alone; and what a removed member has left behind: *stray. */
static enum code op_taint(struct rotation *r, struct slots *slots, const struct request *request,
			  struct authority_state *stray, struct err *err)
{
	struct slot *next = slots_next(slots);

	if (slots->kind == AUTHORITY_X509 && rotate_has_upstream(r) && !is_orphan(r, request))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "local authority can't be tainted if there is an upstream authority");
	if (request->authority_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "no authority ID provided");
	if (strcmp(request->authority_id, slots_current(slots)->authority_id) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "unable to taint current local authority");
	if (strcmp(request->authority_id, next->authority_id) != 0)
		TRY(rotate_find_orphan(r, slots->kind, request->authority_id, stray, "unexpected authority ID", err));
	else if (next->status != SLOT_OLD)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "only Old local authorities can be tainted: unsupported local authority status: %s",
			       slot_status_name(next->status));
	if (authority_command(r, request, err) != CODE_OK)
		return err_wrap(err, not_carried_out(err), "failed to taint %s authority", kind_name(slots));
	return CODE_OK;
}

static enum code revocable_jwt(struct rotation *r, const char *kid, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;

	if (slots_next(&r->jwt)->status == SLOT_PREPARED && strcmp(kid, slots_next(&r->jwt)->authority_id) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "unable to use a prepared key");
	TRY(rotate_read_bundle(r, arena, &bundle, err));
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++)
		if (strcmp(bundle->jwt_authorities[i]->key_id, kid) == 0)
			return CODE_OK;
	/* the next slot's old key passes here too: the state then says that there is none */
	if (slots_next(&r->jwt)->status == SLOT_OLD && strcmp(kid, slots_next(&r->jwt)->authority_id) == 0)
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT, "no JWT authority found with provided authority ID");
}

static enum code op_revoke(struct rotation *r, struct slots *slots, const struct request *request,
			   struct authority_state *stray, struct err *err)
{
	struct slot *next = slots_next(slots);
	enum code rc = CODE_OK;

	if (slots->kind == AUTHORITY_X509 && rotate_has_upstream(r) && !is_orphan(r, request))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "local authority can't be revoked if there is an upstream authority");
	if (request->authority_id[0] == '\0')
		rc = err_set(err, CODE_INVALID_ARGUMENT, "no authority ID provided");
	else if (strcmp(request->authority_id, slots_current(slots)->authority_id) == 0)
		rc = err_set(err, CODE_INVALID_ARGUMENT, "unable to use current authority");
	else if (slots->kind == AUTHORITY_JWT)
		rc = revocable_jwt(r, request->authority_id, err);
	else if (strcmp(request->authority_id, next->authority_id) != 0)
		rc = rotate_find_orphan(r, slots->kind, request->authority_id, stray,
					"only Old local authority can be revoked", err);
	else if (next->status != SLOT_OLD)
		rc = err_set(err, CODE_INVALID_ARGUMENT, "only Old local authority can be revoked");
	if (rc != CODE_OK)
		return err_wrap(err, rc, "invalid authority ID");
	if (authority_command(r, request, err) != CODE_OK)
		return err_wrap(err, not_carried_out(err), "failed to revoke %s authority", kind_name(slots));
	return CODE_OK;
}

static bool lacks_upstream(const struct rotation *r, const struct slots *slots)
{
	return slots->kind == AUTHORITY_X509 && rotate_check_upstream_block(r, NULL) != CODE_OK;
}

static enum code op_prepare(struct rotation *r, struct slots *slots, struct err *err)
{
	enum code rc = rotate_reconcile(r, slots, (struct reconciliation){ .request = WANTS_PREPARE }, err);

	if (rc == CODE_OK || lacks_upstream(r, slots))
		return rc;
	return err_wrap(err, not_carried_out(err), "failed to prepare %s authority", kind_name(slots));
}

/* Whether `id` is a root above an intermediate CA that signed this slot's CA, or any CA in the journal for NULL. */
static bool is_root_above_intermediate(struct rotation *r, const struct slot *slot, const char *id)
{
	const Pb__Journal *journal = journal_message(r->journal);
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < journal->n_x509; i++) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		if ((slot == NULL || strcmp(ca->authority_id, slot->authority_id) == 0) &&
		    strcmp(ca->upstream_authority_id, id) != 0 && strcmp(upstream_root_id(ca, arena), id) == 0)
			return true;
	}
	return false;
}

/* `localauthority x509 show` prints the ID of the intermediate CA, so the error says which ID to use instead. */
static enum code explain_intermediate(struct rotation *r, const char *id, struct err *err)
{
	const Pb__Journal *journal = journal_message(r->journal);
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; id[0] != '\0' && i < journal->n_x509; i++) {
		const char *root = upstream_root_id(journal->x509[i], arena);

		if (strcmp(journal->x509[i]->upstream_authority_id, id) == 0 && strcmp(root, id) != 0)
			return err_set(err, err->code,
				       "%s: this is an intermediate CA, and only a root can be tainted or revoked; "
				       "activate CAs below a new root, and then pass the old root's ID, %s",
				       arena_strdup(arena, err->text), root);
	}
	return err->code;
}

/* Only the upstream CA of an old CA may go, and not one that the active CA chains to. SPIRE accepts only the direct
 * issuer, so it cannot taint anything if that issuer is an intermediate CA. */
static enum code check_above(struct rotation *r, const char *id, struct err *err)
{
	const struct slot *current = slots_current(&r->x509), *next = slots_next(&r->x509);

	if (id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "no subject key ID provided");
	if (strcmp(id, current->upstream_id) == 0 || is_root_above_intermediate(r, current, id))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "unable to use upstream authority singing current authority");
	if (strcmp(id, next->upstream_id) != 0 && !is_root_above_intermediate(r, next, id)) {
		/* A nested server may have kept a root from before its upgrade. */
		if (is_root_above_intermediate(r, NULL, id) ||
		    (r->server->config->upstream->is_server && anchors_find(&r->anchors, AUTHORITY_X509, id) != NULL))
			return CODE_OK;
		return err_set(err, CODE_INVALID_ARGUMENT, "upstream authority didn't sign the old local authority");
	}
	if (next->status != SLOT_OLD)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "only upstream authorities signing an old authority can be used");
	return CODE_OK;
}

static enum code op_above(struct rotation *r, const struct request *request, struct err *err)
{
	bool taint = request->op == AUTHORITY_TAINT_ABOVE;

	if (!rotate_has_upstream(r))
		return err_set(err, CODE_FAILED_PRECONDITION, "upstream authority is not configured");
	if (check_above(r, request->authority_id, err) != CODE_OK) {
		err_wrap(err, CODE_INVALID_ARGUMENT,
			 taint ? "provided subject key id is not valid" : "invalid subject key ID");
		return explain_intermediate(r, request->authority_id, err);
	}
	TRY(rotate_check_root_unused(r, request->authority_id, taint, err));
	if (authority_command(r, request, err) != CODE_OK) {
		err_wrap(err, not_carried_out(err),
			 taint ? "failed to taint upstream authority" : "failed to revoke X.509 upstream authority");
		return explain_intermediate(r, request->authority_id, err);
	}
	return CODE_OK;
}

/* Tainting or revoking the authority of a removed member needs no active authority on this node. */
static bool needs_active_authority(struct rotation *r, const struct request *request)
{
	if (request->op == AUTHORITY_TAINT || request->op == AUTHORITY_REVOKE)
		return !is_orphan(r, request);
	return request->op != AUTHORITY_STATE && request->op != AUTHORITY_ACTIVATE;
}

/* A node that lacks the upstream CA is not initializing, so a retry would not help. */
static enum code check_without_authority(struct rotation *r, const struct slots *slots, const struct request *request,
					 struct err *err)
{
	if (!lacks_upstream(r, slots))
		return err_set(err, CODE_UNAVAILABLE, "server is initializing");
	return needs_active_authority(r, request) ? rotate_check_upstream_block(r, err) : CODE_OK;
}

static void serve_request(struct rotation *r, struct request *request)
{
	struct slots *slots = request->kind == AUTHORITY_X509 ? &r->x509 : &r->jwt;
	struct slot *acted = to_activate(slots); /* activation makes it the current one: the answer is still about it */
	struct authority_state stray = { 0 };
	struct err *err = &request->err;
	enum slot_status status = slots_current(slots)->status;

	if (status == SLOT_PREPARED && needs_active_authority(r, request)) {
		request->code = err_set(err, CODE_UNAVAILABLE,
					"this node's first authority, '%s', is not active yet; other members sign on "
					"this node's behalf until then",
					acted->authority_id);
		return;
	}
	if (status != SLOT_ACTIVE && status != SLOT_PREPARED &&
	    (acted->status != SLOT_PREPARED || request->op != AUTHORITY_ACTIVATE)) {
		request->code = check_without_authority(r, slots, request, err);
		if (request->code != CODE_OK)
			return;
	}
	switch (request->op) {
	case AUTHORITY_STATE:
		request->code = CODE_OK;
		break;
	case AUTHORITY_PREPARE:
		request->code = op_prepare(r, slots, err);
		acted = slots_next(slots);
		break;
	case AUTHORITY_ACTIVATE:
		request->code = op_activate(r, slots, request, err);
		break;
	case AUTHORITY_TAINT:
		request->code = op_taint(r, slots, request, &stray, err);
		break;
	case AUTHORITY_REVOKE:
		request->code = op_revoke(r, slots, request, &stray, err);
		break;
	case AUTHORITY_TAINT_ABOVE:
	case AUTHORITY_REVOKE_ABOVE:
		request->code = op_above(r, request, err);
		break;
	}
	state_of(slots_current(slots), &request->answer.current);
	if (stray.authority_id[0] != '\0')
		request->answer.next = stray;
	else
		state_of(acted, &request->answer.next);
}

/* What is asked for changes between passes; how things stand is told at once, also while a key is being made. */
static void take_request(struct letter *letter)
{
	struct request *request = LIST_ITEM(letter, struct request, letter);

	if (request->op == AUTHORITY_STATE) {
		serve_request(request->rotation, request);
		letter_answer(letter);
		return;
	}
	list_push(&request->rotation->requests, &request->link);
	wait_done(&request->rotation->wake);
}

enum code rotation_ask(struct rotation *r, enum authority_kind kind, enum authority_op op, const char *authority_id,
		       const Pb__CallerRight *right, int64_t deadline_ms, struct authority_answer *out, struct err *err)
{
	const char *caller = right != NULL ? right->caller : "";
	struct request *request = xcalloc(1, sizeof *request + strlen(caller) + 1);
	enum code rc;

	pb__caller_right__init(&request->right);
	request->right.caller = strcpy(request->caller, caller);
	request->right.right = right != NULL ? right->right : PB__COMMAND__RIGHT__NONE;
	request->rotation = r;
	request->kind = kind;
	request->op = op;
	letter_init(&request->letter, NULL);
	if (strlen(authority_id) < sizeof request->authority_id)
		strcpy(request->authority_id, authority_id);
	else
		strcpy(request->authority_id, "?"); /* longer than any id is: matches none */
	letter_send(&request->letter, r->loop, take_request);
	rc = letter_wait(&request->letter, deadline_ms);
	if (rc == CODE_OK) {
		rc = request->code;
		*out = request->answer;
		if (rc != CODE_OK)
			*err = request->err;
	} else {
		err_because(err, rc, op == AUTHORITY_STATE ? 0 : REASON_IN_DOUBT,
			    "timed out waiting for the authority operation%s",
			    op == AUTHORITY_STATE ? "" : "; " AUTHORITY_OUTCOME_UNKNOWN);
	}
	letter_unref(&request->letter);
	return rc;
}

static struct request *first_request(struct rotation *r)
{
	struct request *request = LIST_ITEM(r->requests.next, struct request, link);

	list_remove(&request->link);
	return request;
}

/* The caller may lose its right while the request is queued, or while an operation waits. */
static void serve_for_caller(struct rotation *r, struct request *request)
{
	struct err lost = { 0 };

	r->requester = &request->right;
	request->code = rotate_check_requester(r, &request->err);
	if (request->code == CODE_OK && r->load_error.code != CODE_OK)
		request->code = err_set(&request->err, CODE_UNAVAILABLE, "this node has not loaded its keys: %s",
					r->load_error.text);
	if (request->code == CODE_OK)
		serve_request(r, request);
	/* The operations report a refusal as INTERNAL, like any other failure. */
	if (request->code == CODE_INTERNAL && rotate_check_requester(r, &lost) == CODE_PERMISSION_DENIED)
		request->code = err_set(&request->err, lost.code, "%s", lost.text);
	r->requester = NULL;
}

void rotate_answer(struct rotation *r)
{
	while (!list_empty(&r->requests)) {
		struct request *request = first_request(r);

		/* Retries queue up behind a KeyManager that hangs, and each would publish another authority. */
		if (!letter_given_up(&request->letter)) {
			rotate_reconcile(r, request->kind == AUTHORITY_X509 ? &r->x509 : &r->jwt,
					 (struct reconciliation){ 0 }, &(struct err){ 0 });
			serve_for_caller(r, request);
		}
		letter_answer(&request->letter);
	}
}

void rotate_refuse(struct rotation *r)
{
	while (!list_empty(&r->requests)) {
		struct request *request = first_request(r);

		request->code = err_set(&request->err, CODE_UNAVAILABLE, "the server is shutting down");
		letter_answer(&request->letter);
	}
}
