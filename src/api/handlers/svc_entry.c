/* SPDX-License-Identifier: Apache-2.0 */
/* Entry: the registration entries, as admins keep them (spire-api.md 4.2). What agents ask of them is
 * svc_authorized.c. Lists are made of the rows' own bytes (proto/mask.h); nothing of an entry is decoded for them. */
#include "api/handlers/batch.h"
#include "api/handlers/convert.h"
#include "api/handlers/entry_audit.h"
#include "api/handlers/entry_check.h"
#include "api/handlers/naming_check.h"
#include "api/handlers/page.h"
#include "api/handlers/role_warning.h"
#include "api/handlers/svc.h"
#include "base/rand.h"
#include "find.pb-c.h"
#include "proto/entry_fields.h"
#include "proto/pb.h"
#include "store/role.h"
#include "store/store.h"

/* --- reading --- */

enum code entry_get(struct call *call, const void *request, void *reply)
{
	const Pb__GetEntryRequest *req = request;
	OWN_STRUCT(view) view = NULL;
	Pb__Entry *entry;
	enum code rc;

	if (req->id[0] == '\0')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "missing ID");
	call->fields = CALL_PAIRS(call, KV("entry_id", req->id));
	CALL_AUDIT_ADD(call, KV("entry_id", req->id));
	TRY(call_view(call, &view));
	rc = view_entry(view, req->id, call->arena, &entry, call->err);
	if (rc == CODE_OK)
		rc = view_entry_for_roles(view, call->caller->roles, entry, call->arena, &entry, call->err);
	if (rc == CODE_NOT_FOUND || (rc == CODE_OK && entry == NULL))
		return err_set(call->err, CODE_NOT_FOUND, "entry not found");
	if (rc != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to fetch entry");
	mask_message(entry, mask_of_entry(req->output_mask));
	*(Pb__Entry *)reply = *entry;
	return CODE_OK;
}

enum code entry_count(struct call *call, const void *request, void *reply)
{
	const Pb__CountEntriesRequest *req = request;
	Pb__ListEntriesRequest__Filter same = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	OWN_STRUCT(view) view = NULL;
	struct entry_filter filter;
	uint64_t count;

	if (req->filter != NULL)
		mask_merge(&same, req->filter, (uint32_t)MASK_ALL);
	audit_filter(call, &same);
	TRY(entry_filter_from_proto(call, &same, "count", &filter, call->err));
	TRY(call_view(call, &view));
	if (view_entry_count(view, &filter, &count, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to count entries");
	((Pb__CountEntriesResponse *)reply)->count = (int32_t)count;
	return CODE_OK;
}

static enum code list_one(const struct entry_row *row, void *page, struct err *err)
{
	return page_add(page, row->seq, row->blob, err);
}

enum code entry_list(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__ListEntriesRequest *req = request;
	struct list_page page = { call, mask_of_entry(req->output_mask), .hides_no_rows = true };
	OWN_STRUCT(view) view = NULL;
	struct entry_filter filter;

	audit_filter(call, req->filter);
	TRY(entry_filter_from_proto(call, req->filter, "list", &filter, call->err));
	if (page_begin(&page, req->page_size, req->page_token) != CODE_OK) {
		err_set(call->err, CODE_INTERNAL,
			"datastore-sql: rpc error: code = InvalidArgument desc = could not parse token '%s'",
			req->page_token);
		return err_wrap(call->err, CODE_INTERNAL, "failed to list entries");
	}
	TRY(call_view(call, &view));
	return page_end(&page, view_entries(view, &filter, page.after, page.limit, list_one, &page, call->err),
			"entries");
}

static enum code run_query(struct list_page *page, struct view *view, size_t index, void *queries)
{
	const Pb__EntryQuery *query = ((Pb__EntryQuery **)queries)[index];
	struct err *err = page->call->err;
	struct entry_filter filter;

	TRY(entry_filter_from_proto(page->call, query->filter, "list", &filter, err));
	filter.id_prefix = query->id_prefix;
	return view_entries(view, &filter, page->after, page->limit, list_one, page, err);
}

enum code entry_find(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__FindEntriesRequest *req = request;
	struct list_page page = { call, (uint32_t)MASK_ALL };

	return page_run_queries(&page, req->n_queries, req->page_token, run_query, req->queries);
}

/* --- writing --- */

/* Runs a batch whose outcomes have entries. A replayed outcome may have one that is out of scope by now. */
static enum code run_for_entries(struct call *call, struct batch_item *items, size_t n, uint32_t set)
{
	Pb__EntryMask checked = PB__ENTRY_MASK__INIT; /* by the roles and by the warning */

	checked.spiffe_id = checked.parent_id = checked.admin = checked.downstream = true;
	TRY(batch_run(call, items, n));
	TRY(batch_complete(call, items, n, set | mask_of_entry(&checked)));
	role_warn_batch(call, items, n);
	BATCH_FOR (i, call->caller->roles != NULL ? n : 0) {
		Pb__Outcome *outcome = items[i].outcome;
		OWN_STRUCT(view) view = NULL;

		if (outcome == NULL || outcome->entry == NULL)
			continue;
		TRY(call_view(call, &view));
		TRY(view_entry_for_roles(view, call->caller->roles, outcome->entry, call->arena, &outcome->entry,
					 call->err));
	}
	return CODE_OK;
}

/* The entry of an outcome as the client gets it. The store sorts a successful result unless it is a replay. */
static Pb__Entry *answer(struct call *call, const Pb__Outcome *outcome, uint32_t set)
{
	Pb__Entry *out;

	if (outcome->entry == NULL)
		return NULL;
	out = outcome->code == CODE_OK && outcome->replayed ? entry_sorted(outcome->entry, call->arena)
							    : arena_memdup(call->arena, outcome->entry, sizeof *out);
	mask_message(out, set);
	return out;
}

/* Fails the item if the store would refuse the entry with `fault`, or if the entry violates the naming policy. */
static bool admit(struct call *call, struct batch_item *item, const Pb__Entry *entry, uint32_t set, const char *fault,
		  const char *failed)
{
	struct err err = { 0 };

	if (fault != NULL)
		batch_fail_status(call, item, CODE_INVALID_ARGUMENT, failed, CODE_INVALID_ARGUMENT, fault);
	else if (policy_entry(call, entry, set, &err) != CODE_OK)
		batch_fail(call, item, CODE_INVALID_ARGUMENT, failed, err.text);
	return item->code == CODE_OK;
}

static void create_prepare(struct call *call, const Pb__Entry *from, struct batch_item *item)
{
	Pb__Entry *entry;
	struct err err = { 0 };

	if (entry_from_proto(call, from, (uint32_t)MASK_ALL, &entry, &err) != CODE_OK) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "failed to convert entry", err.text);
		return;
	}
	item->fields = CALL_PAIRS(call, KV("spiffe_id", audit_id(call->arena, entry->spiffe_id)));
	if (entry->id[0] == '\0') {
		char id[37];

		rand_uuid7(id);
		entry->id = arena_strdup(call->arena, id);
	}
	if (!admit(call, item, entry, (uint32_t)MASK_ALL, entry_check_create(entry), "failed to create entry"))
		return;
	item->command = call_command(call, PB__COMMAND__KIND_ENTRY_CREATE);
	item->command->entry_create = pb_new(&pb__entry_create__descriptor, call->arena);
	item->command->entry_create->entry = entry;
}

static Pb__Entry *create_finish(struct call *call, struct batch_item *item, uint32_t set)
{
	const Pb__Outcome *outcome = item->outcome;

	if (outcome == NULL)
		return NULL;
	if (outcome->code == CODE_OK)
		return answer(call, outcome, set);
	if (outcome->code == CODE_ALREADY_EXISTS && outcome->entry != NULL) { /* a similar one: no line in the log */
		item->code = CODE_ALREADY_EXISTS;
		item->text = "similar entry already exists";
		return answer(call, outcome, set);
	}
	batch_refused(call, item, "failed to create entry", "failed to create entry");
	return NULL;
}

enum code entry_batch_create(struct call *call, const void *request, void *reply)
{
	const Pb__BatchCreateEntryRequest *req = request;
	Pb__BatchCreateEntryResponse *out = reply;
	struct batch_item *items;

	TRY(batch_new(call, req->n_entries, &items));
	BATCH_FOR (i, req->n_entries)
		create_prepare(call, req->entries[i], &items[i]);
	TRY(run_for_entries(call, items, req->n_entries, mask_of_entry(req->output_mask)));
	out->results = arena_alloc(call->arena, req->n_entries * sizeof *out->results);
	BATCH_FOR (i, req->n_entries) {
		Pb__BatchCreateEntryResponse__Result *result =
			pb_new(&pb__batch_create_entry_response__result__descriptor, call->arena);

		result->entry = create_finish(call, &items[i], mask_of_entry(req->output_mask));
		result->status = batch_status(call, &items[i]);
		audit_entry(call, &items[i], req->entries[i], (uint32_t)MASK_ALL);
		out->results[out->n_results++] = result;
	}
	return CODE_OK;
}

static void update_prepare(struct call *call, const Pb__Entry *from, Pb__EntryMask *mask, uint32_t set,
			   struct batch_item *item)
{
	Pb__Entry *entry;
	struct err err = { 0 };

	item->fields = CALL_PAIRS(call, KV("entry_id", from->id));
	if (entry_from_proto(call, from, set, &entry, &err) != CODE_OK) {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "failed to convert entry", err.text);
		return;
	}
	if (!admit(call, item, entry, set, entry_check_update(entry, set), "failed to update entry"))
		return;
	item->command = call_command(call, PB__COMMAND__KIND_ENTRY_UPDATE);
	item->command->entry_update = pb_new(&pb__entry_update__descriptor, call->arena);
	item->command->entry_update->entry = entry;
	item->command->entry_update->mask = mask;
}

enum code entry_batch_update(struct call *call, const void *request, void *reply)
{
	const Pb__BatchUpdateEntryRequest *req = request;
	Pb__BatchUpdateEntryResponse *out = reply;
	struct batch_item *items;
	uint32_t input = mask_of_entry(req->input_mask), output = mask_of_entry(req->output_mask);

	TRY(batch_new(call, req->n_entries, &items));
	BATCH_FOR (i, req->n_entries)
		update_prepare(call, req->entries[i], req->input_mask, input, &items[i]);
	TRY(run_for_entries(call, items, req->n_entries, output));
	out->results = arena_alloc(call->arena, req->n_entries * sizeof *out->results);
	BATCH_FOR (i, req->n_entries) {
		Pb__BatchUpdateEntryResponse__Result *result =
			pb_new(&pb__batch_update_entry_response__result__descriptor, call->arena);

		if (items[i].outcome != NULL) {
			batch_refused(call, &items[i], "failed to update entry", "failed to update entry");
			if (items[i].code == CODE_OK)
				result->entry = answer(call, items[i].outcome, output);
		}
		result->status = batch_status(call, &items[i]);
		audit_entry(call, &items[i], req->entries[i], input);
		out->results[out->n_results++] = result;
	}
	return CODE_OK;
}

static void delete_prepare(struct call *call, const char *id, struct batch_item *item)
{
	if (id[0] == '\0') {
		batch_fail(call, item, CODE_INVALID_ARGUMENT, "missing entry ID", NULL);
		return;
	}
	item->fields = CALL_PAIRS(call, KV("entry_id", id));
	item->command = call_command(call, PB__COMMAND__KIND_ENTRY_DELETE);
	item->command->entry_delete = pb_new(&pb__entry_delete__descriptor, call->arena);
	item->command->entry_delete->id = id;
}

enum code entry_batch_delete(struct call *call, const void *request, void *reply)
{
	const Pb__BatchDeleteEntryRequest *req = request;
	Pb__BatchDeleteEntryResponse *out = reply;
	struct batch_item *items;

	TRY(batch_new(call, req->n_ids, &items));
	BATCH_FOR (i, req->n_ids)
		delete_prepare(call, req->ids[i], &items[i]);
	TRY(batch_run(call, items, req->n_ids));
	out->results = arena_alloc(call->arena, req->n_ids * sizeof *out->results);
	BATCH_FOR (i, req->n_ids) {
		Pb__BatchDeleteEntryResponse__Result *result =
			pb_new(&pb__batch_delete_entry_response__result__descriptor, call->arena);

		if (items[i].outcome != NULL)
			batch_refused(call, &items[i], "failed to delete entry", "entry not found");
		result->id = req->ids[i];
		result->status = batch_status(call, &items[i]);
		if (call_audits(call))
			batch_audit(call, &items[i], CALL_PAIRS(call, KV("entry_id", req->ids[i])));
		out->results[out->n_results++] = result;
	}
	return CODE_OK;
}
