/* SPDX-License-Identifier: Apache-2.0 */
/* Routes an operator's cluster commands to the leader. Any member accepts a command. It runs the command if it is the
 * leader, and otherwise forwards the command as a peer RPC. */
#include "raft/leader_requests.h"

#include "base/reason.h"
#include "raft/autopilot_inside.h"
#include "raft/leader_transfer.h"
#include "raft/member_changes.h"
#include "raft/member_table.h"
#include "raft/raft_call.h"
#include "store/codec.h"

#include <stdio.h>
#include <string.h>

/* On the leader. */
static enum code execute(struct replica *r, enum peer_method method, const Pb__NameRequest *in, int64_t deadline_ms,
			 struct buf *response, struct err *err)
{
	switch (method) {
	case METHOD_REPLACE:
		return member_changes_replace(r, in->name, in->successor, in->author, deadline_ms, response, err);
	case METHOD_REMOVE:
		return member_changes_remove(r, in->name, in->author, deadline_ms, err);
	case METHOD_PROMOTE:
	case METHOD_DEMOTE:
		return member_changes_set_role(r, in->name, method == METHOD_DEMOTE, in->author, deadline_ms, err);
	case METHOD_STEP_DOWN:
		raft_loop_tick(r);
		return core_step_down(r->core, err);
	default:
		return leader_transfer(r, in->name, deadline_ms, err);
	}
}

/* A signer may only remove itself. */
enum code leader_requests_handle(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	const Pb__Member *from = member_table_get(r, rpc->request->from);
	const Pb__NameRequest *in = rpc->in;

	if (r->core == NULL)
		return err_set(err, CODE_UNAVAILABLE, "this node has not started");
	if (from != NULL && from->signer &&
	    (rpc->request->method != METHOD_REMOVE || strcmp(in->name, from->name) != 0))
		return err_set(err, CODE_PERMISSION_DENIED,
			       "'%s' is a signer and cannot manage the cluster's members: run the command on a voter, "
			       "such as '%s' at %s",
			       from->name, r->cluster->name, r->cluster->api_advertise);
	return execute(r, rpc->request->method, in, rpc->request->deadline_ms, &rpc->response, err);
}

/* --- from a task of any loop --- */

enum { AUTHOR_MAX = 2560 }; /* room for a SPIFFE ID of 2048 bytes and a note */

struct leader_request {
	enum peer_method method;
	int64_t deadline_ms;
	char name[LINK_NAME_MAX + 1];
	char successor[LINK_NAME_MAX + 1]; /* METHOD_REPLACE: as requested, then as the leader has chosen */
	uint8_t author[AUTHOR_MAX];        /* encoded, because the request can outlive its caller */
	size_t author_len;
};

static enum code send_to_leader(struct replica *r, void *args, struct err *err)
{
	struct leader_request *request = args;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF chosen = { 0 };
	Pb__NameRequest message = PB__NAME_REQUEST__INIT;
	struct span response;

	if (r->role.leader != r->id && (request->method == METHOD_REMOVE || request->method == METHOD_DEMOTE))
		TRY(member_changes_check_for_leader(r, request->name,
						    request->method == METHOD_REMOVE ? "remove" : "demote",
						    request->deadline_ms, err));
	if (r->role.leader == 0)
		return err_because(err, CODE_UNAVAILABLE, REASON_NO_LEADER, "no leader");
	message.name = request->name;
	message.successor = request->successor;
	if (request->author_len > 0)
		message.author = message_unpack(&pb__author__descriptor,
						(struct span){ request->author, request->author_len }, arena);
	if (r->role.leader == r->id) {
		TRY(execute(r, request->method, &message, request->deadline_ms, &chosen, err));
	} else {
		TRY(peer_rpc_ask(r, r->role.leader, request->method, &message, request->deadline_ms, arena, &response,
				 err));
		buf_append(&chosen, response.data, response.len);
	}
	snprintf(request->successor, sizeof request->successor, "%s", buf_text(&chosen));
	return CODE_OK;
}

static enum code submit(struct replica *r, struct leader_request *request, const char *name, const Pb__Author *author,
			struct err *err)
{
	TRY(replica_check_cluster(r, err));
	snprintf(request->name, sizeof request->name, "%s", name);
	if (author != NULL && protobuf_c_message_get_packed_size(&author->base) > sizeof request->author)
		return err_set(err, CODE_INVALID_ARGUMENT, "the caller's SPIFFE ID is too long: nothing was changed");
	if (author != NULL)
		request->author_len = protobuf_c_message_pack(&author->base, request->author);
	return raft_call_task(r, "run a cluster operation", send_to_leader, request, sizeof *request,
			      request->deadline_ms, err);
}

enum code autopilot_replace(struct replica *r, const char *name, const char *successor, const Pb__Author *author,
			    int64_t deadline_ms, struct arena *arena, const char **chosen, struct err *err)
{
	struct leader_request request = { METHOD_REPLACE, deadline_ms };

	TRY(autopilot_require(r, err)); /* an older leader would not understand the request */
	snprintf(request.successor, sizeof request.successor, "%s", successor);
	TRY(submit(r, &request, name, author, err));
	*chosen = arena_strdup(arena, request.successor);
	return CODE_OK;
}

enum code replica_remove(struct replica *r, const char *name, const Pb__Author *author, int64_t deadline_ms,
			 struct err *err)
{
	return submit(r, &(struct leader_request){ METHOD_REMOVE, deadline_ms }, name, author, err);
}

enum code replica_promote(struct replica *r, const char *name, const Pb__Author *author, int64_t deadline_ms,
			  struct err *err)
{
	return submit(r, &(struct leader_request){ METHOD_PROMOTE, deadline_ms }, name, author, err);
}

enum code replica_demote(struct replica *r, const char *name, const Pb__Author *author, int64_t deadline_ms,
			 struct err *err)
{
	return submit(r, &(struct leader_request){ METHOD_DEMOTE, deadline_ms }, name, author, err);
}

enum code replica_step_down(struct replica *r, int64_t deadline_ms, struct err *err)
{
	return submit(r, &(struct leader_request){ METHOD_STEP_DOWN, deadline_ms }, "", NULL, err);
}

enum code replica_transfer(struct replica *r, const char *name, int64_t deadline_ms, struct err *err)
{
	return submit(r, &(struct leader_request){ METHOD_TRANSFER, deadline_ms }, name == NULL ? "" : name, NULL, err);
}
