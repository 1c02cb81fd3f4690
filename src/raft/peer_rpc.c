/* SPDX-License-Identifier: Apache-2.0 */
/* Sends RPCs to other members. peer_dispatch.c receives them. */
#include "raft/peer_rpc.h"

#include <stdlib.h>

struct pending_call {
	struct link_call link;
	struct replica *replica;
	struct peer_call call;
};

void peer_rpc_unavailable(struct link_request *request, const char *why)
{
	struct err err;

	link_answer(request, err_set(&err, CODE_UNAVAILABLE, "%s", why), (struct span){ 0 }, &err);
}

enum code peer_rpc_ask(struct replica *r, uint64_t member, enum peer_method method, const void *request,
		       int64_t deadline_ms, struct arena *arena, struct span *response, struct err *err)
{
	struct link_answer answer;

	TRY(link_ask(r->links, member, method, message_pack_arena(request, arena), deadline_ms, arena, &answer, err));
	*response = answer.body;
	return CODE_OK;
}

static void call_done(struct link_call *link, const struct link_answer *answer)
{
	struct pending_call *pending = LIST_ITEM(link, struct pending_call, link);

	pending->call.done(pending->replica, &pending->call, answer);
	free(pending);
}

void peer_rpc_start(struct replica *r, uint64_t member, enum peer_method method, struct span body, int64_t deadline_ms,
		    struct peer_call call)
{
	struct pending_call *pending = xmalloc(sizeof *pending);

	call.member = member;
	*pending = (struct pending_call){ { .done = call_done }, r, call };
	link_call(r->links, member, method, body, deadline_ms, &pending->link);
}

void *peer_rpc_decode(const struct link_answer *answer, const ProtobufCMessageDescriptor *type, struct arena *arena)
{
	if (answer->outcome != LINK_ANSWERED || answer->code != CODE_OK)
		return NULL;
	return message_unpack(type, answer->body, arena);
}
