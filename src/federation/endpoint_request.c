/* SPDX-License-Identifier: Apache-2.0 */
/* A request counts until its task has exited and its response has been sent. A client therefore gains nothing by
 * resetting streams or by leaving responses unread. The API port's quotas are separate, because new agents use them. */
#include "federation/endpoint_request.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/task.h"

#include <string.h>

enum { BODY_MS = 10 * 1000, PENDING_MAX = 512, PENDING_PER_NETWORK_MAX = 256 };

struct pending_request {
	struct endpoint_request request;
	struct endpoint_service *service;
	struct arena *arena;     /* holds this struct */
	struct account *account; /* of the connection; its parent is the client's network */
	struct task *task;       /* NULL: none is running */
	struct wait complete;
	void (*respond)(void *ctx, struct http_answer *answer); /* NULL: released */
	void *ctx;
};

static void free_pending(struct pending_request *pending)
{
	account_close(pending->account);
	buf_done(&pending->request.body);
	arena_free(pending->arena);
}

static void answer_request(struct pending_request *pending)
{
	struct http_answer answer = { 0 };

	pending->complete.done = true; /* the body must not change any more */
	pending->service->handle(pending->service, &pending->request, &answer);
	if (pending->respond != NULL)
		pending->respond(pending->ctx, &answer);
	buf_done(&answer.body);
}

static void run_request(void *arg)
{
	struct pending_request *pending = arg;

	task_set_owner(account_owner(pending->account->parent));
	if (task_wait(&pending->complete, clock_mono_ms() + BODY_MS) != CODE_OK)
		pending->request.refusal = pending->request.refusal ?: 408;
	answer_request(pending);
	pending->task = NULL;
	if (pending->respond == NULL)
		free_pending(pending);
}

/* Each connection may always have one request, so other clients cannot lock a client out. */
static bool is_admitted(const struct pending_request *pending)
{
	return account_used(pending->account, RESOURCE_CONNECTIONS) == 1 ||
	       (account_used(pending->account->parent, RESOURCE_CONNECTIONS) <= PENDING_PER_NETWORK_MAX &&
		account_used(&pending->service->pending, RESOURCE_CONNECTIONS) <= PENDING_MAX);
}

struct pending_request *pending_request_start(struct endpoint_service *service, const struct endpoint_request *request,
					      void (*respond)(void *ctx, struct http_answer *answer), void *ctx)
{
	struct arena *arena = arena_new();
	struct pending_request *pending = arena_alloc(arena, sizeof *pending);
	struct endpoint_request *copy = &pending->request;
	char network[IP_PORT_TEXT], address[IP_PORT_TEXT];

	*pending = (struct pending_request){ *request, service, arena, .respond = respond, .ctx = ctx };
	ip_port_text(&request->from, address);
	pending->account = account_open(&service->pending, ip_port_network(&request->from, network), address);
	if (strlen(request->method) + strlen(request->query) + strlen(request->authorization) > LIMIT_ANON_HEADERS)
		copy->refusal = 431;
	if (copy->refusal == 0 && is_admitted(pending))
		pending->task = task_spawn(loop_self(), "HTTP request", run_request, pending);
	if (pending->task == NULL) {
		copy->refusal = copy->refusal ?: 429;
		answer_request(pending);
		free_pending(pending);
		return NULL;
	}
	copy->method = arena_strdup(arena, request->method);
	copy->path = arena_strdup(arena, request->path);
	copy->query = arena_strdup(arena, request->query);
	copy->authorization = arena_strdup(arena, request->authorization);
	return pending;
}

void pending_request_append(struct pending_request *pending, struct span data, bool is_last)
{
	if (pending->complete.done)
		return;
	if (pending->request.body.len + data.len > ENDPOINT_BODY_MAX)
		pending->request.refusal = 413;
	else
		buf_append(&pending->request.body, data.data, data.len);
	if (is_last) /* also for a refusal: curl 7 drops a response that interrupts its upload */
		wait_done(&pending->complete);
}

void pending_request_release(struct pending_request *pending)
{
	pending->respond = NULL;
	if (pending->task != NULL)
		task_cancel(pending->task);
	else
		free_pending(pending);
}
