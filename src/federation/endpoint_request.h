/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_ENDPOINT_REQUEST_H
#define FEDERATION_ENDPOINT_REQUEST_H

#include "base/turns.h"
#include "net/http.h"
#include "server/server.h"

/* Requests that have a body and run as tasks on the bundle endpoint's loop, for both HTTP versions. */
enum { ENDPOINT_BODY_MAX = 32 << 10 };

struct endpoint_request {
	const char *method, *path, *query, *authorization; /* "" if absent */
	struct ip_port from;
	struct buf body;
	int refusal; /* 0, or the status with which the request must fail: 408, 411, 413, 429 or 431 */
};

struct endpoint_service { /* a higher layer sets the functions, and the endpoint the rest */
	bool (*has_path)(const char *path);
	/* Runs in a task whose owner is the client's network. With a refusal there may be no task: do not wait. */
	void (*handle)(struct endpoint_service *service, struct endpoint_request *request, struct http_answer *answer);
	struct api_loop api;
	struct turns starts;    /* one turn, with which `handle` paces expensive work */
	struct account pending; /* each request counts as one connection */
};

/* Copies the request, whose body must be empty. Calls `respond` once, unless the request is released first.
 * `respond` may take the answer's body. Returns NULL if the request is refused and already answered. */
struct pending_request *pending_request_start(struct endpoint_service *service, const struct endpoint_request *request,
					      void (*respond)(void *ctx, struct http_answer *answer), void *ctx);
void pending_request_append(struct pending_request *pending, struct span data, bool is_last);
/* The response has been sent, or the client has left. Cancels the task. */
void pending_request_release(struct pending_request *pending);

#endif
