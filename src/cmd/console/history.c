/* SPDX-License-Identifier: Apache-2.0 */
/* The history for the page. It can be large, so the console keeps no copy: a feed has only the status, and the page
 * requests one page of changes or records whenever that status changes. The server hides unused join tokens. */
#include "base/json_writer.h"
#include "cmd/agent_names.h"
#include "cmd/caller_roles.h"
#include "cmd/changes/field_diff.h"
#include "cmd/changes/undo_plan.h"
#include "cmd/console/queries.h"
#include "cmd/console/sources.h"
#include "cmd/history_client.h"
#include "proto/pb.h"
#include "store/view_history.h"

#include <stdlib.h>
#include <string.h>

enum { PAGE_ROWS = 50, ENTRY_ROWS = 10, INTERVAL_MS = 1000, TIMEOUT_MS = 8000, REST = 5 };
enum { FILTERS_MAX = 3, UNDO_CHECKED_MAX = 5000 };

/* --- the status --- */

static enum code fetch_status(struct session *session, const struct feed_copy *last __attribute__((unused)),
			      struct feed_copy *next, struct err *err)
{
	const Pb__HistoryStatus *status;

	TRY(history_fetch_status(&session->cli, &status, err));
	next->data = json_object_text(
		next->arena, J_BOOL("recording", status->recording), J_STR("reason", status->reason),
		J_NUM("keep_s", status->keep_s), J_NUM("max_records", status->max_records), J_NUM("size", status->size),
		J_NUM("last_record", status->last_record), J_NUM("complete_from_ms", status->complete_from_ms));
	return CODE_OK;
}

const struct feed_source history_source = { fetch_status, INTERVAL_MS, TIMEOUT_MS, REST,
					    PERMIT_ENTRIES_READ | PERMIT_AGENTS_READ | PERMIT_FEDERATION_READ |
						    PERMIT_CLUSTER_READ };

/* --- JSON --- */

static bool can_undo(const Pb__HistoryChange *change)
{
	for (size_t i = 0; i < change->n_counts && !change->incomplete; i++)
		if (history_can_undo(change->counts[i]->kind))
			return true;
	return false;
}

static uint64_t count_records(const Pb__HistoryChange *change)
{
	uint64_t n = 0;

	for (size_t i = 0; i < change->n_counts; i++)
		n += change->counts[i]->count;
	return n;
}

static void put_change(struct buf *out, const char *key, const Pb__HistoryChange *change)
{
	json_write(out, J_BEGIN_OBJECT(key), J_NUM("number", change->number), J_NUM("time_ms", change->time_ms),
		   J_STR("by", change->by), J_STR("note", change->note), J_BOOL("incomplete", change->incomplete),
		   J_BOOL("can_undo", can_undo(change)), J_OPT("name", change->name),
		   J_OPT("spiffe_id", change->spiffe_id), J_BEGIN_ARRAY("counts"));
	for (size_t i = 0; i < change->n_counts; i++) {
		const Pb__HistoryCount *count = change->counts[i];

		json_write_object(out, J_STR("action", history_action_name(count->kind, count->action)),
				  J_NUM("count", count->count),
				  J_STR("kind", history_kind_name(count->kind, count->count)));
	}
	json_write(out, J_END_ARRAY, J_END_OBJECT);
}

static void put_record(struct buf *out, const Pb__HistoryRecords *page, const Pb__HistoryRecord *record,
		       struct arena *arena)
{
	struct field_diff *fields;
	size_t n = field_diffs(record->kind, record->before, record->after, arena, &fields);

	json_write(out, J_BEGIN_OBJECT(NULL), J_STR("kind", history_kind_name(record->kind, 1)),
		   J_STR("action", history_action_name(record->kind, record->action)), J_STR("name", record->name),
		   J_NUM("time_ms", record->time_ms), J_OPT("spiffe_id", record_spiffe_id(record, arena)));
	put_change(out, "change", history_change_of(page, record));
	json_write(out, J_BEGIN_ARRAY("fields"));
	for (size_t i = 0; i < n; i++)
		json_write_object(out, J_STR("name", fields[i].name),
				  J_IF(record->before != NULL, J_STR("before", fields[i].before)),
				  J_IF(record->after != NULL, J_STR("after", fields[i].after)));
	json_write(out, J_END_ARRAY, J_END_OBJECT);
}

/* --- queries --- */

static uint64_t number_parameter(const char *query, const char *name, struct arena *arena)
{
	return strtoull(query_parameter(query, name, arena), NULL, 10);
}

/* The server's filters are exact, so one search can need several. A match of any of them counts. */
struct filters {
	Pb__HistoryFilter items[FILTERS_MAX];
	size_t n;
};

static Pb__HistoryFilter *add_filter(struct filters *filters, const Pb__HistoryFilter *common)
{
	filters->items[filters->n] = *common;
	return &filters->items[filters->n++];
}

/* The records of an agent have only its ID. */
static void add_named_agent(struct cli *cli, const char *name, const Pb__HistoryFilter *common, struct filters *out)
{
	const struct roles *roles;
	struct err ignored;
	const char *id;

	if (caller_roles_fetch(cli, &roles, &ignored) == CODE_OK && caller_may(roles, PERMIT_AGENTS_READ) &&
	    agent_id_of_name(cli, name, &id, &ignored) == CODE_OK)
		add_filter(out, common)->spiffe_id = id;
}

/* One search field takes a SPIFFE ID, a path, or the name of an object or an agent. */
static void read_search(struct cli *cli, const char *query, const Pb__HistoryFilter *common, struct filters *out)
{
	static const char scheme[] = "spiffe://";
	const char *text = query_parameter(query, "q", cli->arena);
	const char *path = strncmp(text, scheme, strlen(scheme)) == 0 ? strchrnul(text + strlen(scheme), '/') : NULL;
	Pb__HistoryFilter *filter = add_filter(out, common);

	if (text[0] == '/') {
		filter->path = text;
		if (text[strlen(text) - 1] == '/')
			return;
		add_filter(out, common)->path = arena_printf(cli->arena, "%s/", text);
		add_named_agent(cli, text, common, out);
	} else if (path == NULL) {
		filter->name = text;
		if (!agent_is_name(text))
			return;
		add_filter(out, common)->path = arena_printf(cli->arena, AGENT_NAME_PREFIX "%s", text);
		add_named_agent(cli, text, common, out);
	} else if (path[0] == '\0') { /* a trust domain, which names its bundle and its relationship */
		filter->name = text + strlen(scheme);
	} else if (path[strlen(path) - 1] == '/') {
		filter->path = path;
	} else {
		filter->spiffe_id = text;
	}
}

/* A person's name stands for all of that person's logins. */
static const char *read_author(const char *query, struct arena *arena)
{
	const char *text = query_parameter(query, "by", arena);

	return text[0] != '\0' && strpbrk(text, ":/ ") == NULL ? arena_printf(arena, "login:%s/", text) : text;
}

static int newest_first(const void *left, const void *right)
{
	uint64_t a = (*(Pb__HistoryChange *const *)left)->number, b = (*(Pb__HistoryChange *const *)right)->number;

	return (a < b) - (a > b);
}

static int oldest_first(const void *left, const void *right)
{
	uint64_t a = (*(Pb__HistoryRecord *const *)left)->number, b = (*(Pb__HistoryRecord *const *)right)->number;

	return (a > b) - (a < b);
}

/* Sorts pointers, and returns how many remain without the repeated ones. */
static size_t sort_unique(void **items, size_t n, int (*compare)(const void *, const void *))
{
	size_t kept = 0;

	if (n > 0)
		qsort(items, n, sizeof *items, compare);
	for (size_t i = 0; i < n; i++)
		if (kept == 0 || compare(&items[kept - 1], &items[i]) != 0)
			items[kept++] = items[i];
	return kept;
}

static enum code fetch_changes(struct cli *cli, Pb__HistoryChangesRequest request, struct filters *filters,
			       Pb__HistoryChanges **out, struct err *err)
{
	Pb__HistoryChanges *all = pb_new(&pb__history_changes__descriptor, cli->arena), *page;

	for (request.filter = filters->items; request.filter < filters->items + filters->n; request.filter++) {
		TRY(history_fetch_changes(cli, &request, &page, err));
		for (size_t i = 0; i < page->n_changes; i++)
			ARENA_PUSH(cli->arena, all->changes, all->n_changes, page->changes[i]);
	}
	all->n_changes = sort_unique((void **)all->changes, all->n_changes, newest_first);
	*out = all;
	return CODE_OK;
}

/* The filters must name one change. */
static enum code fetch_records(struct cli *cli, Pb__HistoryRecordsRequest request, struct filters *filters,
			       Pb__HistoryRecords **out, struct err *err)
{
	Pb__HistoryRecords *all = pb_new(&pb__history_records__descriptor, cli->arena), *page;

	for (request.filter = filters->items; request.filter < filters->items + filters->n; request.filter++) {
		TRY(history_fetch_records(cli, &request, &page, err));
		all->status = page->status;
		if (page->n_changes > 0) {
			all->changes = page->changes;
			all->n_changes = page->n_changes;
		}
		for (size_t i = 0; i < page->n_records; i++)
			ARENA_PUSH(cli->arena, all->records, all->n_records, page->records[i]);
	}
	all->n_records = sort_unique((void **)all->records, all->n_records, oldest_first);
	*out = all;
	return CODE_OK;
}

/* Whether all objects are as before the change. For a larger change, only `history undo` finds that out. */
static bool is_undone(struct cli *cli, const Pb__HistoryChange *change)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	struct plan plan = { .arena = cli->arena };
	Pb__HistoryRecords *records;
	struct err ignored;

	filter.change = change->number;
	request.filter = &filter;
	return can_undo(change) && count_records(change) <= UNDO_CHECKED_MAX &&
	       history_fetch_records(cli, &request, &records, &ignored) == CODE_OK &&
	       undo_plan(cli, records, &plan, &ignored) == CODE_OK && plan.n > 0 &&
	       plan_count(&plan, STEP_UNCHANGED) == plan.n;
}

enum code query_changes(const struct console *console __attribute__((unused)), struct cli *cli, const char *query,
			struct buf *out, struct err *err)
{
	Pb__HistoryChangesRequest request = PB__HISTORY_CHANGES_REQUEST__INIT;
	uint64_t period_s = number_parameter(query, "period", cli->arena);
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	const Pb__HistoryStatus *status;
	struct filters filters = { 0 };
	Pb__HistoryChanges *page;
	size_t n;

	filter.caller = read_author(query, cli->arena);
	filter.only_deletions = strcmp(query_parameter(query, "filter", cli->arena), "deletions") == 0;
	if (period_s != 0) { /* by the cluster's clock */
		TRY(history_fetch_status(cli, &status, err));
		if (period_s < (uint64_t)status->now_ms / 1000)
			filter.since_ms = status->now_ms - (int64_t)period_s * 1000;
	}
	read_search(cli, query, &filter, &filters);
	request.before = number_parameter(query, "cursor", cli->arena);
	request.limit = PAGE_ROWS + 1; /* the last one only shows that there is a next page */
	TRY(fetch_changes(cli, request, &filters, &page, err));
	n = page->n_changes < PAGE_ROWS ? page->n_changes : PAGE_ROWS;
	json_write(out, J_NUM("next", page->n_changes > PAGE_ROWS ? page->changes[PAGE_ROWS - 1]->number : 0),
		   J_BEGIN_ARRAY("rows"));
	for (size_t i = 0; i < n; i++)
		put_change(out, NULL, page->changes[i]);
	json_write(out, J_END_ARRAY);
	return CODE_OK;
}

enum code query_change(const struct console *console __attribute__((unused)), struct cli *cli, const char *query,
		       struct buf *out, struct err *err)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	const Pb__HistoryChange *change;
	struct filters filters = { 0 };
	Pb__HistoryRecords *page;

	filter.change = number_parameter(query, "number", cli->arena);
	if (filter.change == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the address has no valid change number");
	TRY(history_fetch_change(cli, filter.change, &change, err));
	read_search(cli, query, &filter, &filters);
	request.after = number_parameter(query, "cursor", cli->arena);
	request.limit = PAGE_ROWS + 1;
	TRY(fetch_records(cli, request, &filters, &page, err));
	put_change(out, "change", change);
	json_write(out, J_NUM("total", count_records(change)), J_BOOL("undone", is_undone(cli, change)),
		   J_BOOL("expired", page->n_records == count_records(change) && history_all_expired(page)),
		   J_NUM("next", page->n_records > PAGE_ROWS ? page->records[PAGE_ROWS - 1]->number : 0),
		   J_BEGIN_ARRAY("rows"));
	for (size_t i = 0; i < page->n_records && i < PAGE_ROWS; i++)
		put_record(out, page, page->records[i], cli->arena);
	json_write(out, J_END_ARRAY);
	return CODE_OK;
}

/* The server lists records oldest first, so the newest changes tell where to begin. */
enum code query_entry_history(const struct console *console __attribute__((unused)), struct cli *cli, const char *query,
			      struct buf *out, struct err *err)
{
	Pb__HistoryChangesRequest newest = PB__HISTORY_CHANGES_REQUEST__INIT;
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	Pb__HistoryChanges *changes;
	Pb__HistoryRecords *page;
	size_t n = 0;

	filter.name = query_parameter(query, "id", cli->arena);
	if (filter.name[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "the address has no entry ID");
	newest.filter = request.filter = &filter;
	newest.limit = ENTRY_ROWS + 1;
	TRY(history_fetch_changes(cli, &newest, &changes, err));
	request.after = INT64_MAX;
	for (size_t i = 0; i < changes->n_changes; i++)
		if (changes->changes[i]->first_record <= request.after)
			request.after = changes->changes[i]->first_record - 1;
	TRY(history_fetch_records(cli, &request, &page, err));
	json_write(out, J_BOOL("more", page->n_records > ENTRY_ROWS), J_BEGIN_ARRAY("rows"));
	for (size_t i = page->n_records; i > 0 && n < ENTRY_ROWS; i--) {
		if (page->records[i - 1]->kind != PB__OBJECT_KIND__ENTRY) /* another object can have the same name */
			continue;
		put_record(out, page, page->records[i - 1], cli->arena);
		n++;
	}
	json_write(out, J_END_ARRAY);
	return CODE_OK;
}
