/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/history_client.h"

#include "cli/listing.h"
#include "store/object.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static enum code call(struct list_reader *list, struct arena *arena, struct err *err)
{
	enum code rc = cli_call_in(list->cli, arena, list->rpc, err);

	return rc == CODE_OK ? rc : err_set(err, rc, "cannot read the history: %s", cli_reason(err));
}

static enum code check_page(const Pb__HistoryStatus *status, struct err *err)
{
	if (status == NULL)
		return err_set(err, CODE_INTERNAL, "the server returned an invalid page of the history");
	return CODE_OK;
}

/* Keeps the first status in list->ctx: later pages cannot contain the changes that were made since. */
static enum code fetch_changes(struct list_reader *list, struct arena *arena, struct err *err)
{
	Pb__HistoryChanges **page = list->rpc.reply;

	TRY(call(list, arena, err));
	(*page)->status = list->ctx = list->ctx ?: (*page)->status;
	return check_page((*page)->status, err);
}

enum code history_fetch_changes(struct cli *cli, const Pb__HistoryChangesRequest *request, Pb__HistoryChanges **out,
				struct err *err)
{
	Pb__HistoryChangesRequest next = *request;
	Pb__HistoryChanges *all;
	struct list_reader list = { cli, RPC(HistoryChanges, &next, &all), NULL, fetch_changes };

	TRY(listing_collect(&list, err));
	*out = all;
	return CODE_OK;
}

static int by_number(const void *a, const void *b)
{
	const Pb__HistoryChange *left = *(Pb__HistoryChange *const *)a, *right = *(Pb__HistoryChange *const *)b;

	return (left->number > right->number) - (left->number < right->number);
}

/* A change occurs in each page that has its records. It is incomplete if any page says so. */
static void merge_changes(Pb__HistoryRecords *all)
{
	size_t n = 0;

	if (all->n_changes > 1)
		qsort(all->changes, all->n_changes, sizeof *all->changes, by_number);
	for (size_t i = 0; i < all->n_changes; i++) {
		if (n > 0 && all->changes[n - 1]->number == all->changes[i]->number)
			all->changes[n - 1]->incomplete |= all->changes[i]->incomplete;
		else
			all->changes[n++] = all->changes[i];
	}
	all->n_changes = n;
}

/* Collects the changes of all pages in list->ctx. */
static enum code fetch_records(struct list_reader *list, struct arena *arena, struct err *err)
{
	Pb__HistoryRecords *sum = list->ctx, **page = list->rpc.reply;

	TRY(call(list, arena, err));
	for (size_t i = 0; i < (*page)->n_changes; i++)
		ARENA_PUSH(arena, sum->changes, sum->n_changes, (*page)->changes[i]);
	return check_page((*page)->status, err);
}

enum code history_fetch_records(struct cli *cli, const Pb__HistoryRecordsRequest *request, Pb__HistoryRecords **out,
				struct err *err)
{
	Pb__HistoryRecords sum = PB__HISTORY_RECORDS__INIT, *all;
	Pb__HistoryRecordsRequest next = *request;
	struct list_reader list = { cli, RPC(HistoryRecords, &next, &all), "Reading the history", fetch_records, &sum };

	TRY(listing_collect(&list, err));
	all->changes = sum.changes;
	all->n_changes = sum.n_changes;
	merge_changes(all);
	*out = all;
	return CODE_OK;
}

const Pb__HistoryChange *history_change_of(const Pb__HistoryRecords *records, const Pb__HistoryRecord *record)
{
	static const Pb__HistoryChange unknown = PB__HISTORY_CHANGE__INIT;
	const Pb__HistoryChange wanted = { .number = record->change }, *key = &wanted;
	Pb__HistoryChange **found = NULL;

	if (records->n_changes > 0)
		found = bsearch(&key, records->changes, records->n_changes, sizeof *records->changes, by_number);
	return found != NULL ? *found : &unknown;
}

enum code history_fetch_change(struct cli *cli, uint64_t number, const Pb__HistoryChange **out, struct err *err)
{
	Pb__HistoryChangesRequest request = PB__HISTORY_CHANGES_REQUEST__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	Pb__HistoryChanges *found;

	filter.change = number;
	request.filter = &filter;
	request.limit = 1;
	TRY(history_fetch_changes(cli, &request, &found, err));
	if (found->n_changes == 0 && !found->status->recording)
		return err_set(err, CODE_NOT_FOUND,
			       "change %" PRIu64 " is not in the history, and changes are not being recorded: %s",
			       number, printable(found->status->reason));
	if (found->n_changes == 0)
		return err_set(err, CODE_NOT_FOUND,
			       "change %" PRIu64 " is not in the history; `" NAME " history` lists the changes",
			       number);
	*out = found->changes[0];
	return CODE_OK;
}

/* Reads the change last, so that it is marked as incomplete if records were pruned during the paging. */
enum code history_fetch_whole_change(struct cli *cli, const Pb__HistoryFilter *filter, const Pb__HistoryChange **change,
				     Pb__HistoryRecords **records, struct err *err)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;

	request.filter = (Pb__HistoryFilter *)filter;
	TRY(history_fetch_records(cli, &request, records, err));
	return history_fetch_change(cli, filter->change, change, err);
}

enum code history_fetch_status(struct cli *cli, const Pb__HistoryStatus **out, struct err *err)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryRecords *none;

	request.after = INT64_MAX;
	TRY(history_fetch_records(cli, &request, &none, err));
	*out = none->status;
	return CODE_OK;
}

bool history_has_expired(const Pb__ObjectValue *value, const Pb__HistoryStatus *status)
{
	const Pb__Entry *entry = value != NULL ? value->entry : NULL;

	return entry != NULL && entry_has_expired(entry, status->now_ms / 1000);
}

bool history_all_expired(const Pb__HistoryRecords *records)
{
	for (size_t i = 0; i < records->n_records; i++)
		if (!history_has_expired(records->records[i]->before, records->status))
			return false;
	return records->n_records > 0;
}
