/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CHANGES_SVC_HISTORY_H
#define API_CHANGES_SVC_HISTORY_H

#include "api/call/call.h"
#include "history.pb-c.h"

/* One page of what the caller's roles may see, in the call's arena. These functions write no audit record. */
enum code history_read_changes(struct call *call, const Pb__HistoryChangesRequest *in, Pb__HistoryChanges *out);
enum code history_read_records(struct call *call, const Pb__HistoryRecordsRequest *in, Pb__HistoryRecords *out);

#endif
