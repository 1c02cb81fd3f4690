/* SPDX-License-Identifier: Apache-2.0 */
/* Proposal forwarding: a follower sends its batches to the leader. The leader responds once the batch is in a log
 * entry; the outcomes reach the follower through the log. The leader filters each batch of a signer (signer.c). */
#include "raft/forwarding.h"

#include "raft/batches.h"
#include "raft/member_table.h"
#include "raft/peer_rpc.h"
#include "raft/peers.h"
#include "raft/signer.h"

enum { FORWARD_MS = 10 * 1000 };

struct forwarding {
	int64_t signer_warning_ms; /* Raft loop */
};

void forwarding_init(struct replica *r)
{
	r->forwarding = arena_zalloc(r->arena, sizeof *r->forwarding);
}

/* --- the follower --- */

static void forwarded(struct replica *r, const struct peer_call *call, const struct link_answer *answer)
{
	static struct metric_counter taken, refused, lost;

	if (answer->outcome == LINK_ANSWERED && answer->code == CODE_OK) {
		metric_count(&taken, NAME "_forwarded_total", METRIC_LABELS({ "result", "taken" }));
		return;
	}
	if (answer->outcome == LINK_ANSWERED)
		metric_count(&refused, NAME "_forwarded_total", METRIC_LABELS({ "result", "refused" }));
	else
		metric_count(&lost, NAME "_forwarded_total", METRIC_LABELS({ "result", "lost" }));
	batches_forward_failed(r, call->sequence, answer);
}

bool forwarding_send(struct replica *r, uint64_t sequence, struct span batch)
{
	if (r->role.leader == 0 || r->role.leader == r->id || !peers_is_up(r, r->role.leader, NULL))
		return false;
	peer_rpc_start(r, r->role.leader, METHOD_BATCH, batch, clock_mono_ms() + FORWARD_MS,
		       (struct peer_call){ .done = forwarded, .sequence = sequence });
	return true;
}

/* --- the leader --- */

/* Reads the batch's `alone` field without decoding its commands. */
static bool is_alone(struct span batch)
{
	enum { ALONE = 4 }; /* batch.proto */
	struct span value;

	return message_next(&batch, ALONE, &value) && value.len > 0;
}

/* Appends the batch to `out` in the form in which it may enter the log. */
static enum code filter(struct replica *r, const struct link_request *request, struct buf *out, struct err *err)
{
	static struct metric_counter denied;
	const Pb__Member *from = member_table_get(r, request->from);
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	struct signer signer = { .trust_domain = r->trust_domain, .permissions = r->cluster->signer_permissions };
	Pb__Journal *journal;
	unsigned n_denied;

	if (from == NULL || !from->signer) {
		buf_append(out, request->body.data, request->body.len);
		return CODE_OK;
	}
	signer.id = from->id;
	signer.name = from->name;
	signer.node_id = from->node_id;
	signer.members = r->members->rows;
	signer.n_members = r->members->n;
	TRY(view_open(r->reader, &view, err));
	if (view_journal(view, from->node_id, arena, &journal, NULL) == CODE_OK)
		signer.journal = journal;
	TRY(signer_sift(&signer, request->body, out, &n_denied, err));
	for (unsigned i = 0; i < n_denied; i++)
		metric_count(&denied, NAME "_signer_refused_total", NULL);
	if (n_denied > 0 && replica_warning_is_due(&r->forwarding->signer_warning_ms, 0))
		log_warn("Denied a change that a signer is not permitted to make; allow it in cluster { "
			 "signer_permissions }, or check who has access to that node",
			 KV("subsystem_name", "raft"), KV("member", from->name));
	return CODE_OK;
}

void forwarding_receive(struct replica *r, struct link_request *request)
{
	struct err err = { 0 };
	struct buf batch = { 0 };

	if (r->core == NULL || r->role.role != CORE_LEADER || !r->role.ready)
		peer_rpc_unavailable(request, "this node is not the leader");
	else if (filter(r, request, &batch, &err) != CODE_OK)
		link_answer(request, err.code, (struct span){ 0 }, &err);
	else
		batches_add_forwarded(r, request, batch, is_alone(request->body));
}
