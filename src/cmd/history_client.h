/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_HISTORY_CLIENT_H
#define CMD_HISTORY_CLIENT_H

#include "cli/cli.h"
#include "store/history_text.h"

/* Reads the history for commands (proto/history.proto), through cli_call. UNIMPLEMENTED means that the server is SPIRE.
 * Error texts are fit for the user. Results are in cli->replies if that is set, and else in
 * cli->arena. Their `status` is never NULL. */

/* Follows the pages until it has request->limit changes, or with 0 all. Newest first. `next` is 0 if none is left. */
enum code history_fetch_changes(struct cli *cli, const Pb__HistoryChangesRequest *request, Pb__HistoryChanges **out,
				struct err *err);
/* The same for records, oldest first. `changes` has each of their changes once. `status` is that of the last page. */
enum code history_fetch_records(struct cli *cli, const Pb__HistoryRecordsRequest *request, Pb__HistoryRecords **out,
				struct err *err);
/* The change of one of these records. Never NULL. */
const Pb__HistoryChange *history_change_of(const Pb__HistoryRecords *records, const Pb__HistoryRecord *record);

/* One change with its counts. NOT_FOUND: it does not exist, it was pruned, or the caller's roles hide it. */
enum code history_fetch_change(struct cli *cli, uint64_t number, const Pb__HistoryChange **out, struct err *err);
/* The change filter->change, and those of its records that match the filter. */
enum code history_fetch_whole_change(struct cli *cli, const Pb__HistoryFilter *filter, const Pb__HistoryChange **change,
				     Pb__HistoryRecords **records, struct err *err);
enum code history_fetch_status(struct cli *cli, const Pb__HistoryStatus **out, struct err *err);

/* An undo does not restore an entry that has expired. `value` may be NULL. */
bool history_has_expired(const Pb__ObjectValue *value, const Pb__HistoryStatus *status);
bool history_all_expired(const Pb__HistoryRecords *records); /* their earlier values */

/* The history only lists the changes of other kinds. */
static inline bool history_can_undo(Pb__ObjectKind kind)
{
	return kind == PB__OBJECT_KIND__ENTRY || kind == PB__OBJECT_KIND__RELATIONSHIP ||
	       kind == PB__OBJECT_KIND__BUNDLE;
}

#endif
