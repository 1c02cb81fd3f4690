/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/changes/batch_write.h"

#include "cli/interrupt.h"
#include "cli/terminal.h"
#include "cmd/batch_message.h"
#include "cmd/changes/plan_order.h"
#include "cmd/changes/plan_write.h"
#include "proto/pb.h"
#include "store/object.h"

#include "bundle.pb-c.h"
#include "entry.pb-c.h"
#include "trustdomain.pb-c.h"

enum { BATCH_BYTES = 512 << 10, BATCH_ITEMS = 100 };

struct batch_call {
	Pb__ObjectKind kind;
	enum plan_action action;
	bool makes_room; /* it deletes entries whose place a similar entry takes */
	const ProtobufCMessageDescriptor *request;
	struct rpc rpc;
};

#define CALL(kind, action, makes_room, method, name)                                                                   \
	{ PB__OBJECT_KIND__##kind, action, makes_room, &pb__batch_##name##_request__descriptor, RPC_METHOD(method) }

/* In the order of writing. These plans never delete a bundle. */
static const struct batch_call calls[] = {
	CALL(BUNDLE, PLAN_CREATE, false, BatchCreateFederatedBundle, create_federated_bundle),
	CALL(RELATIONSHIP, PLAN_CREATE, false, BatchCreateFederationRelationship, create_federation_relationship),
	CALL(RELATIONSHIP, PLAN_CHANGE, false, BatchUpdateFederationRelationship, update_federation_relationship),
	CALL(ENTRY, PLAN_DELETE, true, BatchDeleteEntry, delete_entry),
	CALL(ENTRY, PLAN_CHANGE, false, BatchUpdateEntry, update_entry),
	CALL(ENTRY, PLAN_CREATE, false, BatchCreateEntry, create_entry),
	CALL(ENTRY, PLAN_DELETE, false, BatchDeleteEntry, delete_entry),
	CALL(RELATIONSHIP, PLAN_DELETE, false, BatchDeleteFederationRelationship, delete_federation_relationship),
	CALL(BUNDLE, PLAN_CHANGE, false, BatchUpdateFederatedBundle, update_federated_bundle),
};

static void *request_of(const struct batch_call *call, struct plan_step **steps, size_t n, struct arena *arena)
{
	const void **items = arena_alloc(arena, n * sizeof *items);
	void *request = batch_request(call->request, items, n, arena);

	for (size_t i = 0; i < n; i++)
		items[i] = call->action == PLAN_DELETE ? steps[i]->name : object_message(call->kind, steps[i]->after);
	if (call->kind == PB__OBJECT_KIND__RELATIONSHIP && call->action == PLAN_CHANGE) {
		Pb__FederationRelationshipMask *mask = pb_new(&pb__federation_relationship_mask__descriptor, arena);

		mask->bundle_endpoint_url = mask->bundle_endpoint_profile = true;
		((Pb__BatchUpdateFederationRelationshipRequest *)request)->input_mask = mask;
	}
	return request;
}

static enum code send_batch(struct cli *cli, struct plan *plan, const struct batch_call *call, struct plan_step **steps,
			    size_t n, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	size_t refused = 0, unknown = 0;
	ProtobufCMessage *reply;
	enum code rc;

	rc = cli_call_in(cli, arena, rpc_with(call->rpc, request_of(call, steps, n, arena), &reply), err);
	if (rc != CODE_OK)
		return plan_stopped(cli, plan, plan_outcome_unknown(cli, rc) ? n : 0, rc, err);
	for (size_t i = 0; i < n; i++) {
		const Pb__Status *status = batch_status(reply, i);

		if (status != NULL &&
		    (status->code == CODE_OK || (status->code == CODE_NOT_FOUND && call->action == PLAN_DELETE))) {
			steps[i]->state = STEP_WRITTEN;
			continue;
		}
		refused++;
		unknown += status == NULL || status->code == CODE_UNAVAILABLE || status->code == CODE_DEADLINE_EXCEEDED;
		plan_set_problem(steps[i], PB__WRITE_PROBLEM__CAUSE__INVALID, "",
				 status != NULL ? arena_strdup(plan->arena, status->message)
						: "the server returned no result");
	}
	if (refused == 0)
		return CODE_OK;
	plan_refuse_problems(plan, NULL);
	rc = err_set(err, CODE_ABORTED, "the server refused %zu %s", refused, cli_plural(refused, "step", "steps"));
	return plan_stopped(cli, plan, unknown, rc, err);
}

static size_t item_size(const struct plan_step *step)
{
	size_t size = step->after != NULL ? protobuf_c_message_get_packed_size(&step->after->base) : 0;

	return size > BATCH_BYTES / BATCH_ITEMS ? size : BATCH_BYTES / BATCH_ITEMS;
}

/* A part is small, so that a renamed entry is missing only briefly. */
static enum code write_part(struct cli *cli, struct plan *plan, const struct plan_order *order, size_t from, size_t end,
			    struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct plan_step **steps = arena_alloc(arena, (end - from) * sizeof *steps);

	for (const struct batch_call *call = calls; call < calls + sizeof calls / sizeof calls[0]; call++) {
		size_t n = 0;

		for (size_t i = from; i < end; i++) {
			struct plan_step *step = order->steps[i].step;
			bool has_successor = i + 1 < order->n && order->steps[i + 1].joins_previous;

			if (step->state == STEP_PENDING && step->kind == call->kind &&
			    plan_action(step) == call->action && (has_successor || !call->makes_room))
				steps[n++] = step;
		}
		if (n > 0)
			TRY(send_batch(cli, plan, call, steps, n, err));
	}
	return CODE_OK;
}

static enum code write_parts(struct cli *cli, struct plan *plan, struct err *err)
{
	struct plan_order order = plan_order(plan, plan->arena);

	for (size_t from = 0, end; from < order.n; from = end) {
		if (interrupted())
			return plan_stopped(cli, plan, 0, err_set(err, CODE_CANCELLED, "interrupted"), err);
		if (from > 0)
			terminal_progress("Writing the plan: %zu of %zu steps", from, order.n);
		end = plan_part_end(&order, from, item_size, BATCH_BYTES);
		TRY(write_part(cli, plan, &order, from, end, err));
	}
	return CODE_OK;
}

enum code batch_write(struct cli *cli, struct plan *plan, struct err *err)
{
	interrupt_defer();
	return BUSY("Writing the plan", write_parts(cli, plan, err));
}
