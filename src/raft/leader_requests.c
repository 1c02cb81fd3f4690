/* SPDX-License-Identifier: Apache-2.0 */
/* Routes membership requests to the leader's task (member_task.h). Any member accepts a request, and forwards it as a
 * peer RPC if necessary. */
#include "raft/leader_requests.h"

#include "base/cond.h"
#include "base/rand.h"
#include "base/reason.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/member_task.h"
#include "raft/raft_call.h"
#include "raft/status.h"

#include <stdio.h>
#include <string.h>

enum {
	AUTHOR_MAX = 2560,    /* room for a SPIFFE ID of 2048 bytes and a note */
	RETRY_MS = 10 * 1000, /* for a leader to be elected */
	SETTLE_MS = 2000,     /* for this node to catch up, or for an election */
	CALLER_POLL_MS = 20,  /* a caller that leaves wakes no task on this loop */
	LAST_TRY_MS = 500,    /* a later attempt would replace the leader's reason with "deadline passed" */
};

static const enum peer_method methods[] = {
	[REQUEST_REMOVE] = METHOD_REMOVE,     [REQUEST_PROMOTE] = METHOD_PROMOTE,
	[REQUEST_DEMOTE] = METHOD_DEMOTE,     [REQUEST_REPLACE] = METHOD_REPLACE,
	[REQUEST_TRANSFER] = METHOD_TRANSFER, [REQUEST_STEP_DOWN] = METHOD_STEP_DOWN,
	[REQUEST_STOP] = METHOD_MAY_STOP,
};

static bool is_orphaned(void *request)
{
	return link_request_is_orphaned(request);
}

enum code leader_requests_withdraw(struct replica *r, struct peer_rpc *rpc, struct err *err __attribute__((unused)))
{
	member_task_withdraw(r, ((const Pb__NameRequest *)rpc->in)->ticket);
	return CODE_OK;
}

/* A signer may only remove or stop itself. */
enum code leader_requests_handle(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	const Pb__Member *from = member_table_get(r, rpc->request->from);
	const Pb__NameRequest *in = rpc->in;
	enum request_kind kind = 0;

	while (methods[kind] != rpc->request->method)
		kind++;
	if (from != NULL && from->signer && strcmp(in->name, from->name) != 0)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "'%s' is a signer and cannot manage the cluster's members: run the command on a voter, "
			       "such as '%s' at %s",
			       from->name, r->cluster->name, r->cluster->api_advertise);
	return member_task_run(r, kind, in,
			       (struct member_caller){ is_orphaned, rpc->request, rpc->request->deadline_ms },
			       &rpc->response, err);
}

/* A copy of struct cluster_request, because the request can outlive its caller. */
struct routed_request {
	enum request_kind kind;
	int64_t deadline_ms, patience_ms;
	char name[LINK_NAME_MAX + 1], successor[LINK_NAME_MAX + 1], chosen[LINK_NAME_MAX + 1];
	uint8_t author[AUTHOR_MAX];
	size_t author_len;
	char caller[AUTHOR_MAX];
	Pb__Command__Right right;
	uint64_t member_id;
	bool accepts_outage, is_current;
};

/* True if this node's view now has all committed changes. */
static bool catch_up(struct replica *r, int64_t deadline_ms)
{
	bool is_current = replica_barrier(r, deadline_ms, NULL) == CODE_OK;

	member_table_reload(r);
	status_invalidate(r);
	status_publish(r);
	return is_current;
}

/* Decides from this node's view, for lack of a leader. *again: repeat the attempt after the next event. */
static enum code decide_stop_here(struct replica *r, const struct routed_request *routed, const Pb__NameRequest *in,
				  struct arena *arena, bool *again, struct err *err)
{
	struct membership_request request = { REQUEST_STOP };
	struct replica_cluster cluster;
	struct membership_step step;

	TRY(replica_survey(r, routed->deadline_ms, arena, &cluster, err));
	TRY(member_task_resolve(r, in, &request, err));
	step = membership_decide(cluster.membership, request);
	if (step.kind == STEP_TRANSFER)
		return err_set(err, CODE_UNAVAILABLE, "the leader has changed");
	if (step.kind == STEP_PENDING || step_is_action(step))
		return CODE_OK;
	*again = step.kind == STEP_PROBE || (step.kind == STEP_WAIT && clock_mono_ms() < routed->patience_ms);
	return membership_error(cluster.membership, request, step, err);
}

struct forwarded {
	struct link_call call; /* first */
	struct wait answered;
	struct buf *response;
	struct err *err;
	enum code code;
};

static void take_answer(struct link_call *call, const struct link_answer *answer)
{
	struct forwarded *f = (struct forwarded *)call;

	if (answer->code == CODE_OK)
		buf_append(f->response, answer->body.data, answer->body.len);
	else
		f->code = err_because(f->err, answer->code, answer->reason, "%s", answer->text ?: "");
	wait_done(&f->answered);
}

/* Stops waiting when the caller leaves, or when another member leads, because a frozen leader never answers. */
static enum code forward(struct replica *r, struct routed_request *routed, Pb__NameRequest *in, struct arena *arena,
			 struct buf *response, struct err *err)
{
	struct forwarded f = { { take_answer }, .response = response, .err = err };
	uint64_t leader = r->role.leader;
	int64_t led_ms = clock_mono_ms();
	struct span body;

	in->ticket = rand_u64();
	body = message_pack_arena(in, arena);
	link_call(r->links, leader, methods[routed->kind], body, routed->deadline_ms, &f.call);
	while (task_wait(&f.answered, clock_mono_ms() + CALLER_POLL_MS) == CODE_DEADLINE_EXCEEDED &&
	       !raft_call_is_abandoned(routed) && clock_mono_ms() - led_ms < SETTLE_MS)
		if (r->role.leader == leader || r->role.leader == 0)
			led_ms = clock_mono_ms();
	if (f.answered.done)
		return f.code;
	link_call_forget(&f.call);
	if (!task_cancelled()) {
		link_call(r->links, leader, METHOD_WITHDRAW, body, clock_mono_ms() + RETRY_MS, &f.call);
		link_call_forget(&f.call);
	}
	return err_because(err, CODE_UNAVAILABLE, REASON_IN_DOUBT, "outcome unknown: the leader has not answered");
}

static enum code attempt(struct replica *r, struct routed_request *routed, bool *again, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__NameRequest in = PB__NAME_REQUEST__INIT;
	Pb__CallerRight right = PB__CALLER_RIGHT__INIT;
	OWN_BUF chosen = { 0 };
	struct member_caller caller = { raft_call_is_abandoned, routed, routed->deadline_ms };
	struct replica_view view;

	in.name = routed->name;
	in.successor = routed->successor;
	in.accepts_outage = routed->accepts_outage;
	in.member_id = routed->member_id;
	in.right = &right;
	right.caller = routed->caller;
	right.right = routed->right;
	if (routed->author_len > 0)
		in.author = message_unpack(&pb__author__descriptor, (struct span){ routed->author, routed->author_len },
					   arena);
	replica_view(r, &view); /* during an election, the next leader's probe is worth waiting for */
	if (r->role.leader == 0 && (routed->kind != REQUEST_STOP || clock_mono_ms() - view.leader_heard_ms < SETTLE_MS))
		return err_because(err, CODE_UNAVAILABLE, REASON_NO_LEADER, "no leader");
	if (r->role.leader == 0)
		return decide_stop_here(r, routed, &in, arena, again, err);
	if (raft_call_is_abandoned(routed))
		return err_set(err, CODE_CANCELLED, "the caller has left");
	if (r->role.leader == r->id || r->links == NULL)
		TRY(member_task_run(r, routed->kind, &in, caller, &chosen, err));
	else
		TRY(forward(r, routed, &in, arena, &chosen, err));
	snprintf(routed->chosen, sizeof routed->chosen, "%s", buf_text(&chosen));
	return CODE_OK;
}

static enum code route(struct replica *r, void *args, struct err *err)
{
	struct routed_request *routed = args;
	bool leaves = routed->kind == REQUEST_REMOVE && strcmp(routed->name, r->cluster->name) == 0;
	int64_t last_ms = routed->deadline_ms - LAST_TRY_MS, retry_ms = 0;
	enum code rc;
	bool again;

	do {
		again = false;
		rc = attempt(r, routed, &again, err);
		if (rc == CODE_UNAVAILABLE && retry_ms == 0)
			retry_ms = clock_mono_ms() + RETRY_MS;
		again |= rc == CODE_UNAVAILABLE && clock_mono_ms() < retry_ms;
		again = again && member_table_await_change(r, last_ms) == CODE_OK;
		/* The other members can reject this node before their response arrives. */
		if (leaves && replica_is_removed(r))
			return CODE_OK;
	} while (again);
	if (routed->kind > REQUEST_REPLACE || leaves || (rc != CODE_OK && rc != CODE_NOT_FOUND))
		return rc;
	routed->is_current = catch_up(r, last_ms);
	return rc;
}

enum code replica_request(struct replica *r, struct cluster_request *request, int64_t deadline_ms, struct err *err)
{
	struct routed_request routed = { request->kind, deadline_ms, member_task_patience_ms(deadline_ms) };
	const Pb__Author *author = request->author;
	enum code rc;

	TRY(replica_check_cluster(r, err));
	if (author != NULL && protobuf_c_message_get_packed_size(&author->base) > sizeof routed.author)
		return err_set(err, CODE_INVALID_ARGUMENT, "the caller's SPIFFE ID is too long: nothing was changed");
	if (author != NULL)
		routed.author_len = protobuf_c_message_pack(&author->base, routed.author);
	snprintf(routed.name, sizeof routed.name, "%s", request->name != NULL ? request->name : "");
	snprintf(routed.successor, sizeof routed.successor, "%s", request->successor != NULL ? request->successor : "");
	routed.accepts_outage = request->accepts_outage;
	routed.member_id = request->member_id;
	if (request->right != NULL) {
		snprintf(routed.caller, sizeof routed.caller, "%s", request->right->caller);
		routed.right = request->right->right;
	}
	rc = raft_call_task(r, "run a cluster operation", route, &routed, sizeof routed, deadline_ms, err);
	snprintf(request->chosen, sizeof request->chosen, "%s", routed.chosen);
	request->is_current = routed.is_current;
	return rc;
}
