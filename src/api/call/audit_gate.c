/* SPDX-License-Identifier: Apache-2.0 */
/* A crash loses the records that are still queued. So a call waits for its records before it replies, and does not
 * begin while the log lags. */
#include "api/call/audit_gate.h"

#include "base/log_queue.h"
#include "base/metric.h"
#include "base/reason.h"

#include <string.h>

/* A batch has a record for each item instead of one for the call. */
static bool records_success(const struct route *route)
{
	return route->audit || strncmp(route->method, "Batch", strlen("Batch")) == 0;
}

/* Other calls, such as the status and the health check, have a record only if they fail. They continue during a stall
 * for as long as such records fit. */
enum code audit_admit(struct call *call)
{
	static struct metric_counter refused;

	if (!call_audits(call) || (!records_success(call->route) && !log_records_full()))
		return CODE_OK;
	if (log_admit(call->deadline_ms, call->err) == CODE_OK)
		return CODE_OK;
	metric_count(&refused, NAME "_audit_refused_total", NULL);
	return call->err->code;
}

enum code audit_await(struct call *call, enum code rc)
{
	if (!call_audits(call) || !records_success(call->route))
		return rc;
	if (log_await_records(call->deadline_ms) == CODE_OK || rc != CODE_OK)
		return rc;
	return err_because(call->err, CODE_UNAVAILABLE, REASON_IN_DOUBT,
			   "the call was executed, but its audit record is not written yet; check the log's disk or "
			   "the process that reads the log");
}
