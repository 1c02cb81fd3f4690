/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_DISPATCH_H
#define API_DISPATCH_H

#include "api/call/call.h"

/* Serves API calls on a gRPC server whose handlers are routes and whose connections begin with a struct call_conn. */
extern const struct grpc_call_hooks dispatch_hooks;

/* In a task: decodes and authorizes the request, runs the route's handler, encodes a unary reply into call->reply, and
 * writes the log line, the audit record and the metrics. Returns the call's status, whose text is in call->err. */
enum code dispatch_call(struct call *call);

/* Runs a part of an authorized agent's call as if it were a call of `route`, with that route's rate limits, log lines,
 * audit records and metrics. The route must be open to agents. A handler that encodes its reply itself writes it to
 * `raw_reply`; for any other handler, that is NULL. A failure is already in the log. */
enum code dispatch_part(struct call *call, const struct route *route, unary_handler *handler, const void *request,
			void *reply, struct buf *raw_reply);

#endif
