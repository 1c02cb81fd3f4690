/* SPDX-License-Identifier: Apache-2.0 */
/* LocalAuthority, as the rotation carries it out: a request is a letter to the rotation's loop, answered between
 * passes, so that a timer and an operator never cross. The letter has two owners: who asks may give up first. */
#include "authority/rotation/inside.h"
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
static struct slot *to_activate(struct slots *slots, const struct request *request)
{
	struct slot *current = slots_current(slots), *next = slots_next(slots);
	bool wants_next = request->op == AUTHORITY_ACTIVATE && strcmp(request->authority_id, next->authority_id) == 0;

	return current->status == SLOT_PREPARED && !wants_next ? current : next;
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

/* Its age is the operator's to judge; but who serves clients must at least have it (availability.md V9). */
static enum code await_members(struct rotation *r, struct slots *slots, struct slot *next, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct rotation_facts facts = { 0 };
	struct replica_view view;
	uint64_t index = next->published;
	const char *pending;

	if (has_no_cluster(r->server->availability))
		return CODE_OK;
	if (index == 0) { /* published before this process started */
		replica_view(r->server->replica, &view);
		index = view.applied;
	}
	/* A member that hangs may serve an old trust bundle, but must not keep a stolen key trusted. */
	if (rotate_is_emergency(r, slots_current(slots)->authority_id))
		return replica_await_all(r->server->replica, index, clock_mono_ms() + AWAIT_MS, arena, &pending, err);
	TRY(replica_await_ports(r->server->replica, index, clock_mono_ms() + AWAIT_MS, err));
	TRY(rotate_collect(r, slots, &facts, err));
	/* `ca rotate` checks for itself which agents have the new authority, and reports the others. */
	if (!facts.slots[next - slots->slots].is_propagated &&
	    !rotate_is_being_rotated(r, slots_current(slots)->authority_id))
		log_warn("Activating an authority that has not propagated yet; agents that have not received it will "
			 "fail",
			 KV("subsystem_name", "ca_manager"), KV("local_authority_id", next->authority_id));
	return CODE_OK;
}

static enum code op_activate(struct rotation *r, struct slots *slots, struct slot *next, struct err *err)
{
	TRY(await_members(r, slots, next, err));
	TRY(rotate_check_requester(r, err));
	return rotate_reconcile(r, slots, (struct reconciliation){ false, WANTS_ACTIVATE, (int)(next - slots->slots) },
				err);
}

static enum code op_prepare(struct rotation *r, struct slots *slots, struct err *err)
{
	enum code rc = rotate_reconcile(r, slots, (struct reconciliation){ .request = WANTS_PREPARE }, err);

	if (rc == CODE_OK || (slots->kind == AUTHORITY_X509 && rotate_check_upstream_block(r, NULL) != CODE_OK))
		return rc;
	return err_wrap(err, not_carried_out(err), "failed to prepare %s authority", kind_name(slots));
}

static enum code op_above(struct rotation *r, const struct request *request, struct err *err)
{
	bool taint = request->op == AUTHORITY_TAINT_ABOVE;

	TRY(rotate_check_root_unused(r, request->authority_id, taint, err));
	if (authority_command(r, request, err) == CODE_OK)
		return CODE_OK;
	err_wrap(err, not_carried_out(err),
		 taint ? "failed to taint upstream authority" : "failed to revoke X.509 upstream authority");
	return rotate_explain_intermediate(r, request->authority_id, err);
}

static enum code perform_request(struct rotation *r, struct slots *slots, const struct request *request,
				 struct err *err)
{
	switch (request->op) {
	case AUTHORITY_STATE:
		break;
	case AUTHORITY_PREPARE:
		return op_prepare(r, slots, err);
	case AUTHORITY_ACTIVATE:
		return op_activate(r, slots, to_activate(slots, request), err);
	case AUTHORITY_TAINT:
	case AUTHORITY_REVOKE:
		if (authority_command(r, request, err) != CODE_OK)
			return err_wrap(err, not_carried_out(err), "failed to %s %s authority",
					request->op == AUTHORITY_TAINT ? "taint" : "revoke", kind_name(slots));
		break;
	case AUTHORITY_TAINT_ABOVE:
	case AUTHORITY_REVOKE_ABOVE:
		return op_above(r, request, err);
	}
	return CODE_OK;
}

static void serve_request(struct rotation *r, struct request *request)
{
	struct slots *slots = request->kind == AUTHORITY_X509 ? &r->x509 : &r->jwt;
	struct slot *acted = to_activate(slots, request); /* the answer is about it, also after its activation */
	struct authority_state orphan = { 0 };

	request->code = rotate_admit(r, slots, request->op, request->authority_id, &orphan, &request->err);
	if (request->code != CODE_OK)
		return;
	request->code = perform_request(r, slots, request, &request->err);
	state_of(slots_current(slots), &request->answer.current);
	if (orphan.authority_id[0] != '\0')
		request->answer.next = orphan;
	else
		state_of(request->op == AUTHORITY_PREPARE ? slots_next(slots) : acted, &request->answer.next);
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
