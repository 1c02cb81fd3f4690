/* SPDX-License-Identifier: Apache-2.0 */
/* Linearizable reads (ReadIndex): the leader confirms its commit index with a quorum, and the reader waits until this
 * node has applied that index. Tasks of any loop call replica_barrier. The requests run on the Raft loop. */
#include "raft/confirmed_reads.h"

#include "base/cond.h"
#include "proto/pb.h"
#include "raft/peer_rpc.h"
#include "raft/raft_call.h"
#include "raft/raft_loop.h"

#include <stdlib.h>

enum { READ_MS = 5 * 1000, RETRY_MS = 20 };

/* The arguments of a raft_call. */
struct read_index {
	enum code code;
	uint64_t index;
};

struct read_request {
	struct core_read core;
	struct replica *replica;
	struct link_request *remote; /* another member's request */
	struct read_index *local;    /* or a task of this node */
};

static void finish_local(struct read_index *local, enum code code, uint64_t index)
{
	*local = (struct read_index){ code, index };
	raft_call_release(local);
}

static void read_confirmed(struct core_read *core, enum code code, uint64_t index)
{
	struct read_request *read = LIST_ITEM(core, struct read_request, core);

	if (read->local != NULL) {
		finish_local(read->local, code, index);
	} else {
		Pb__ReadAnswer answer = PB__READ_ANSWER__INIT;
		OWN_BUF body = { 0 };
		struct err err = { 0 };

		answer.index = index;
		if (code == CODE_OK)
			core_hurry(read->replica->core, read->remote->from);
		pb_encode(&answer, &body);
		err_set(&err, CODE_UNAVAILABLE, "leadership was lost");
		link_answer(read->remote, code, buf_span(&body), &err);
	}
	free(read);
}

static enum code begin_read(struct replica *r, struct link_request *remote, struct read_index *local, struct err *err)
{
	struct read_request *read = xmalloc(sizeof *read);
	enum code rc;

	*read = (struct read_request){ { .done = read_confirmed }, r, remote, local };
	rc = core_read(r->core, &read->core, err);
	if (rc != CODE_OK)
		free(read);
	return rc;
}

void confirmed_reads_receive(struct replica *r, struct link_request *request)
{
	struct err err = { 0 };

	if (r->core == NULL)
		peer_rpc_unavailable(request, "this node has not started");
	else if (begin_read(r, request, NULL, &err) != CODE_OK)
		link_answer(request, CODE_UNAVAILABLE, (struct span){ 0 }, &err);
}

static void leader_answered(struct replica *r __attribute__((unused)), const struct peer_call *call,
			    const struct link_answer *answer)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__ReadAnswer *body = peer_rpc_decode(answer, &pb__read_answer__descriptor, arena);

	finish_local(call->ctx, body == NULL ? CODE_UNAVAILABLE : CODE_OK, body == NULL ? 0 : body->index);
}

static void request_index(struct replica *r, void *local)
{
	bool has_leader;

	raft_loop_tick(r);
	raft_call_hold(local);
	has_leader = r->core != NULL && r->role.leader != 0;
	if (has_leader && r->role.leader != r->id && r->links != NULL)
		peer_rpc_start(r, r->role.leader, METHOD_READ, (struct span){ 0 }, clock_mono_ms() + READ_MS,
			       (struct peer_call){ .done = leader_answered, .ctx = local });
	else if (!has_leader || r->role.leader != r->id || begin_read(r, NULL, local, NULL) != CODE_OK)
		finish_local(local, CODE_UNAVAILABLE, 0);
}

static enum code get_read_index(struct replica *r, int64_t deadline_ms, uint64_t *index)
{
	struct read_index read = { 0 };

	TRY(raft_call(r, request_index, &read, sizeof read, deadline_ms));
	*index = read.index;
	return read.code;
}

enum code replica_barrier(struct replica *r, int64_t deadline_ms, struct err *err)
{
	int64_t latest_ms = clock_sooner(deadline_ms, LIMIT_WAIT_LEADER_MS);
	uint64_t index = 0;
	enum code rc;

	if (r->cluster == NULL)
		return CODE_OK; /* a single server has applied everything that it has acknowledged */
	while ((rc = get_read_index(r, latest_ms, &index)) == CODE_UNAVAILABLE &&
	       clock_mono_ms() + RETRY_MS < latest_ms)
		if ((rc = task_sleep(RETRY_MS)) != CODE_OK)
			break;
	if (rc == CODE_CANCELLED)
		return err_set(err, rc, "the call was canceled");
	if (rc != CODE_OK)
		return err_set(err, CODE_UNAVAILABLE, "no leader has confirmed that this node's state is current");
	return replica_await(r, index, latest_ms, err);
}
