/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.HistoryChanges and Cluster.HistoryRecords (docs/design/history.md). They work on a single server too. */
#include "api/changes/svc_history.h"

#include "api/handlers/svc.h"
#include "base/owner.h"
#include "base/task.h"
#include "server/history_settings.h"
#include "store/role.h"
#include "store/view_history.h"

static bool is_visible(void *ctx, Pb__HistoryRecord *record, struct arena *arena)
{
	const struct caller *caller = ctx;

	return roles_restrict_record(caller->roles, record, arena);
}

static struct history_visibility visibility_of(struct call *call)
{
	return (struct history_visibility){ call->caller->roles != NULL ? is_visible : NULL, call->caller };
}

static enum code check_filter(struct call *call, const Pb__HistoryFilter *filter)
{
	if (filter == NULL)
		return CODE_OK;
	if (filter->since_ms < 0 || filter->until_ms < 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the times of the filter must not be before 1970");
	if (filter->path[0] != '\0' && filter->path[0] != '/')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the path of the filter must begin with '/'");
	return CODE_OK;
}

static Pb__HistoryStatus *status_of(struct call *call, const Pb__HistoryState *state)
{
	Pb__HistoryStatus *status = pb_new(&pb__history_status__descriptor, call->arena);

	status->now_ms = replica_now_ms(call->server->replica);
	if (state != NULL) {
		status->recording = state->recording;
		status->keep_s = state->keep_s;
		status->max_records = state->max_records;
		status->size = state->size;
		status->complete_from_ms = state->complete_from_ms;
		status->complete_from_record = state->complete_from_record;
		status->last_record = state->last_record;
	}
	if (!status->recording) { /* any change up to now may be missing */
		status->reason = history_why_not_recording(call->server, state != NULL, call->arena);
		status->complete_from_ms = status->now_ms;
		status->complete_from_record = status->last_record + 1;
	}
	return status;
}

static enum code step(struct call *call, struct history_scan *scan, bool *done)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	return view_history_step(view, scan, done, call->err);
}

static enum code fill_page(struct call *call, struct history_scan *scan, Pb__HistoryStatus **status)
{
	bool done;

	TRY(step(call, scan, &done));
	while (!done) {
		task_yield_slice();
		if (task_cancelled())
			return err_set(call->err, CODE_CANCELLED, "context canceled");
		TRY(step(call, scan, &done));
	}
	*status = status_of(call, history_scan_state(scan));
	return CODE_OK;
}

enum code history_read_changes(struct call *call, const Pb__HistoryChangesRequest *in, Pb__HistoryChanges *out)
{
	return fill_page(call, history_scan_changes(in, visibility_of(call), call->arena, out), &out->status);
}

enum code history_read_records(struct call *call, const Pb__HistoryRecordsRequest *in, Pb__HistoryRecords *out)
{
	return fill_page(call, history_scan_records(in, visibility_of(call), call->arena, out), &out->status);
}

/* Clients that follow the history poll it. A page that shows nothing gets no audit record. */
static void audit_page(struct call *call, const Pb__HistoryFilter *filter, size_t n)
{
	if (n > 0)
		CALL_AUDIT_ITEM(call, CODE_OK, "", KV_NUM("change", filter != NULL ? filter->change : 0),
				KV_NUM("count", n));
}

enum code cluster_history_changes(struct call *call, const void *request, void *reply)
{
	const Pb__HistoryChangesRequest *in = request;
	Pb__HistoryChanges *out = reply;

	TRY(check_filter(call, in->filter));
	TRY(history_read_changes(call, in, out));
	audit_page(call, in->filter, out->n_changes);
	return CODE_OK;
}

enum code cluster_history_records(struct call *call, const void *request, void *reply)
{
	const Pb__HistoryRecordsRequest *in = request;
	Pb__HistoryRecords *out = reply;

	TRY(check_filter(call, in->filter));
	TRY(history_read_records(call, in, out));
	audit_page(call, in->filter, out->n_records);
	return CODE_OK;
}
