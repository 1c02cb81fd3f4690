/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/batch.h"

#include "base/fault.h"
#include "base/gotext.h"
#include "base/limits.h"
#include "base/task.h"
#include "proto/pb.h"
#include "server/quota.h"
#include "store/outcome.h"
#include "store/store.h"

enum { ITEM_COST = 1 << 10 }; /* the command, the result and the texts of an item, even of an empty one */

enum code batch_new(struct call *call, size_t n, struct batch_item **out)
{
	size_t max = call->grpc != NULL ? quota_memory_max(call->grpc->conn->account) / ITEM_COST : SIZE_MAX;

	if (max > LIMIT_BATCH_ITEMS)
		max = LIMIT_BATCH_ITEMS;
	if (n > max)
		return err_set(call->err, CODE_RESOURCE_EXHAUSTED,
			       "the batch has %zu items, and the limit is %zu; send the items in smaller batches", n,
			       max);
	TRY(call_hold(call, n * ITEM_COST));
	*out = arena_zalloc(call->arena, n * sizeof **out);
	for (size_t i = 0; i < n; i++)
		(*out)[i].text = "OK";
	return CODE_OK;
}

void batch_fail(struct call *call, struct batch_item *item, enum code code, const char *msg, const char *inner)
{
	item->code = code;
	item->text = inner == NULL || code == CODE_NOT_FOUND ? arena_strdup(call->arena, msg)
							     : arena_printf(call->arena, "%s: %s", msg, inner);
	call->fields = item->fields;
	call_log_failure(call, code, msg, inner);
	call->fields = NULL;
}

void batch_fail_status(struct call *call, struct batch_item *item, enum code code, const char *msg,
		       enum code inner_code, const char *inner)
{
	item->code = code;
	item->text = arena_printf(call->arena, "%s: %s", msg, inner);
	call->fields = item->fields;
	call_log_failure(call, code, msg, go_status_text(call->arena, inner_code, inner));
	call->fields = NULL;
}

enum code batch_run(struct call *call, struct batch_item *items, size_t n)
{
	Pb__Command **commands = arena_alloc(call->arena, n * sizeof *commands);
	Pb__Outcome **outcomes = arena_zalloc(call->arena, n * sizeof *outcomes);
	size_t n_commands = 0;

	for (size_t i = 0; i < n; i++)
		if (items[i].command != NULL)
			commands[n_commands++] = items[i].command;
	if (n_commands == 0)
		return CODE_OK;
	TRY(call_propose_all(call, commands, n_commands, outcomes));
	n_commands = 0;
	for (size_t i = 0; i < n; i++)
		if (items[i].command != NULL)
			items[i].outcome = outcomes[n_commands++];
	return command_changes_federation(commands[0]) ? call_await_members(call) : CODE_OK;
}

enum code batch_complete(struct call *call, struct batch_item *items, size_t n, uint32_t set)
{
	size_t limit = arena_used(call->arena) + (size_t)fault_number("batch.results_max", LIMIT_DECODED);

	BATCH_FOR (i, n) {
		OWN_STRUCT(view) view = NULL;

		if (items[i].outcome == NULL || !outcome_is_abridged(items[i].outcome) ||
		    arena_used(call->arena) > limit)
			continue;
		TRY(call_view(call, &view));
		TRY(view_complete_outcome(view, items[i].outcome, set, call->arena, call->err));
	}
	return CODE_OK;
}

void batch_refused(struct call *call, struct batch_item *item, const char *msg, const char *not_found)
{
	enum code code = (enum code)item->outcome->code;

	if (code == CODE_NOT_FOUND)
		batch_fail(call, item, code, not_found, NULL);
	else if (code != CODE_OK)
		batch_fail_status(call, item, code == CODE_UNKNOWN ? CODE_INTERNAL : code, msg, code,
				  item->outcome->message);
}

Pb__Status *batch_status(struct call *call, const struct batch_item *item)
{
	Pb__Status *status = pb_new(&pb__status__descriptor, call->arena);

	status->code = (int32_t)item->code;
	status->message = item->text;
	return status;
}

void batch_audit(struct call *call, const struct batch_item *item, const struct log_pair *pairs)
{
	call_audit_item(call, item->code, item->code == CODE_OK ? "" : item->text, pairs);
}
