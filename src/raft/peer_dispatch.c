/* SPDX-License-Identifier: Apache-2.0 */
/* Routes each incoming peer RPC to its handler. Every request is answered exactly once. peer_policy.c has already
 * authorized its sender.
 *
 * The methods of enum replica_rpc belong to higher layers. This file carries their bodies without decoding them. */
#include "raft/peer_dispatch.h"

#include "raft/await_members.h"
#include "raft/confirmed_reads.h"
#include "raft/forwarding.h"
#include "raft/introduction.h"
#include "raft/join.h"
#include "raft/leader_requests.h"
#include "raft/learned_members.h"
#include "raft/member_reports.h"
#include "raft/raft_loop.h"
#include "raft/rebuild.h"
#include "raft/restore.h"
#include "raft/second_voter.h"

#include <assert.h>

enum { JOINS_MAX = 16 };

struct peer_dispatch {
	unsigned joins; /* Raft loop: in progress, including those whose caller has disconnected */
	struct service {
		replica_rpc_fn *serve;
		void *ctx;
	} services[REPLICA_RPC_END]; /* under the lock */
};

void peer_dispatch_init(struct replica *r)
{
	r->dispatch = arena_zalloc(r->arena, sizeof *r->dispatch);
}

/* --- the methods of higher layers --- */

enum code replica_ask(struct replica *r, uint64_t member, enum replica_rpc rpc, struct span body, int64_t deadline_ms,
		      struct arena *arena, struct span *response, struct err *err)
{
	struct link_answer answer;

	if (r->links == NULL)
		return err_set(err, CODE_UNAVAILABLE, "this node has no other members");
	TRY(link_ask(r->links, member, rpc, body, deadline_ms, arena, &answer, err));
	*response = answer.body;
	return CODE_OK;
}

void replica_serve(struct replica *r, enum replica_rpc rpc, replica_rpc_fn *serve, void *ctx)
{
	pthread_mutex_lock(&r->lock);
	r->dispatch->services[rpc] = (struct service){ serve, ctx };
	pthread_mutex_unlock(&r->lock);
}

static void call_service(struct replica *r, struct link_request *request)
{
	struct service service;

	pthread_mutex_lock(&r->lock);
	service = r->dispatch->services[request->method];
	pthread_mutex_unlock(&r->lock);
	if (service.serve != NULL)
		service.serve(service.ctx, request);
	else
		peer_rpc_unavailable(request, "this node has not started yet");
}

/* --- the table --- */

/* Anyone who reaches the peer port can send a join request. */
static enum code limit_joins(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	enum code rc;

	if (r->dispatch->joins >= JOINS_MAX)
		return err_set(err, CODE_UNAVAILABLE, "too many nodes are joining at the same time: try again");
	r->dispatch->joins++;
	rc = join_handle(r, rpc, err);
	r->dispatch->joins--;
	return rc;
}

#define LEADER_TASK                                                                                                    \
	.task = "handle a peer request", .busy = "the leader has too many requests in progress: nothing was changed"

static const struct method {
	enum code (*handle)(struct replica *r, struct peer_rpc *rpc, struct err *err);
	const ProtobufCMessageDescriptor *type; /* of the request; NULL: `handle` gets it undecoded */
	const char *task, *busy; /* for a `handle` that waits: its task's name, and the error at the task limit */
	void (*take)(struct replica *r, struct link_request *request); /* instead of `handle`; it calls link_answer */
} methods[] = {
	[METHOD_BATCH] = { .take = forwarding_receive },
	[METHOD_READ] = { .take = confirmed_reads_receive },
	[METHOD_ABOUT] = { member_reports_handle },
	[METHOD_MEMBERS] = { learned_members_handle },
	[METHOD_SWITCH] = { second_voter_handle },
	[METHOD_COPY] = { rebuild_handle, &pb__holds_request__descriptor },
	[METHOD_STATE] = { restore_handle, &pb__holds_request__descriptor },
	[METHOD_HOLDS] = { await_members_handle, &pb__holds_request__descriptor, .task = "wait for a revision",
			   .busy = "too many requests are in progress" },
	[METHOD_JOIN] = { limit_joins, LEADER_TASK },
	[METHOD_REMOVE] = { leader_requests_handle, &pb__name_request__descriptor, LEADER_TASK },
	[METHOD_PROMOTE] = { leader_requests_handle, &pb__name_request__descriptor, LEADER_TASK },
	[METHOD_DEMOTE] = { leader_requests_handle, &pb__name_request__descriptor, LEADER_TASK },
	[METHOD_REPLACE] = { leader_requests_handle, &pb__name_request__descriptor, LEADER_TASK },
	[METHOD_TRANSFER] = { leader_requests_handle, &pb__name_request__descriptor, LEADER_TASK },
	[METHOD_STEP_DOWN] = { leader_requests_handle, &pb__name_request__descriptor, LEADER_TASK },
	[METHOD_MAY_STOP] = { leader_requests_handle, &pb__name_request__descriptor, LEADER_TASK },
	[METHOD_WITHDRAW] = { leader_requests_withdraw, &pb__name_request__descriptor, LEADER_TASK },
	[METHOD_ENDORSE] = { introduction_store, &pb__introduction__descriptor, .task = "store an endorsement",
			     .busy = "too many requests are in progress" },
	[METHOD_INTRODUCE] = { introduction_handle, &pb__introduction__descriptor },
	[REPLICA_SIGN] = { .take = call_service },
	[REPLICA_AUTHORITY] = { .take = call_service },
	[REPLICA_FEDERATION] = { .take = call_service },
	[REPLICA_PODS] = { .take = call_service },
	[REPLICA_CONTACTS] = { .take = call_service },
	[REPLICA_DIAGNOSTICS] = { .take = call_service },
	[REPLICA_RESTART] = { .take = call_service },
	[REPLICA_SETTINGS] = { .take = call_service },
	[REPLICA_HOLDERS] = { .take = call_service },
	[REPLICA_ISOLATE] = { .take = call_service },
	[REPLICA_REFRESH] = { .take = call_service },
	[REPLICA_ADMIT] = { .take = call_service },
};

static void run_handler(void *arg)
{
	struct link_request *request = arg;
	const struct method *method = &methods[request->method];
	OWN_STRUCT(arena) arena = arena_new();
	struct peer_rpc rpc = { .request = request, .arena = arena };
	struct err err = { 0 };
	enum code rc;

	if (method->type != NULL && (rpc.in = message_unpack(method->type, request->body, arena)) == NULL)
		rc = err_set(&err, CODE_INVALID_ARGUMENT, "malformed request");
	else
		rc = method->handle(request->owner, &rpc, &err);
	link_answer(request, rc, buf_span(&rpc.response), &err);
	buf_done(&rpc.response);
}

bool peer_dispatch_handles(uint8_t method)
{
	return method < sizeof methods / sizeof *methods &&
	       (methods[method].handle != NULL || methods[method].take != NULL);
}

void peer_dispatch_request(void *replica, struct link_request *request)
{
	const struct method *method;

	assert(peer_dispatch_handles(request->method)); /* other methods have no rule */
	method = &methods[request->method];
	raft_loop_tick(replica);
	if (method->take != NULL) {
		method->take(replica, request);
	} else {
		request->owner = replica;
		if (method->task == NULL)
			run_handler(request);
		else if (!raft_loop_try_spawn(replica, method->task, run_handler, request))
			peer_rpc_unavailable(request, method->busy);
	}
}
