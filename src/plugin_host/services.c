/* SPDX-License-Identifier: Apache-2.0 */
/* What plugins may ask of us, on a socket in a folder that only our user can enter: IdentityProvider hands out a private key,
 * so no other socket may have this table. */
#include "plugin_host/services.h"

#include "base/log.h"
#include "grpc/frame.h"
#include "grpc/h2.h"
#include "net/listener.h"
#include "plugin_host/inside.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <string.h>

enum { POLL_MS = 5 };

struct question { /* a call of a plugin */
	struct link link;     /* in `running` */
	struct h2_stream *h2; /* NULL: it has gone */
	struct task *task;    /* NULL: it does not run */
	struct arena *arena;
	const struct host_method *method;
	struct frame_reader reader;
	bool whole, answered;
	struct err err;
};

static struct link running = { &running, &running }; /* of the host's thread */

/* --- the way of a call --- */

static void free_if_over(struct question *q)
{
	if (q->h2 != NULL || q->task != NULL)
		return;
	frame_done(&q->reader);
	arena_free(q->arena);
	free(q);
}

static void respond(struct question *q, enum code rc, struct buf *reply)
{
	const struct header *status = frame_status(rc, &q->err, NULL, q->arena);
	const struct header type = { rc == CODE_OK ? NULL : (struct header *)status, "content-type", "application/grpc" };
	const struct header first = { (struct header *)&type, ":status", "200" };
	uint8_t head[FRAME_HEAD];

	if (q->h2 == NULL || q->answered)
		return;
	q->answered = true;
	h2_respond(q->h2, &first, rc != CODE_OK);
	if (rc != CODE_OK || reply == NULL)
		return;
	frame_head(head, reply->len);
	h2_send(q->h2, head, reply);
	h2_finish(q->h2, status);
}

static enum code answer(struct question *q, struct buf *out)
{
	const struct host_method *method = q->method;
	void *request, *reply = pb_new(method->reply, q->arena);

	TRY(pb_decode(method->request, (struct span){ q->reader.message.data, q->reader.message.len }, q->arena, &request, &q->err));
	TRY(method->answer(&(struct host_question){ request, reply, q->arena, &q->err }));
	pb_encode(reply, out);
	return CODE_OK;
}

static void run(void *arg)
{
	struct question *q = arg;
	OWN_BUF reply = { 0 };
	enum code rc = task_cancelled() ? err_set(&q->err, CODE_CANCELLED, "context canceled") : answer(q, &reply);

	respond(q, rc, &reply);
	q->task = NULL;
	list_remove(&q->link);
	free_if_over(q);
}

static const struct host_method *find_method(const char *path, struct arena *arena)
{
	for (size_t i = 0; host_services[i] != NULL; i++)
		for (const struct host_method *method = host_services[i]->methods; method->name != NULL; method++)
			if (strcmp(arena_printf(arena, "/%s/%s", host_services[i]->name, method->name), path) == 0)
				return method;
	return NULL;
}

static void *on_begin(void *ctx __attribute__((unused)), struct h2_stream *stream, struct arena *arena, struct header *headers)
{
	struct question *q = xcalloc(1, sizeof *q);
	struct frame_request request;
	int http_status;

	list_init(&q->link);
	q->h2 = stream;
	q->arena = arena;
	if (frame_parse_request(headers, arena, &request, &http_status, &q->err) != CODE_OK) {
		respond(q, q->err.code, NULL);
		return q;
	}
	q->method = find_method(request.path, arena);
	if (q->method == NULL)
		respond(q, err_set(&q->err, CODE_UNIMPLEMENTED, "unknown method %s", request.path), NULL);
	return q;
}

static void on_data(void *user, const uint8_t *data, size_t len)
{
	struct question *q = user;
	const uint8_t *at = data, *end = data + len;

	while (!q->whole && !q->answered && at < end)
		if (frame_read(&q->reader, &at, end, &q->whole, &q->err) != CODE_OK)
			respond(q, q->err.code, NULL);
	if (q->h2 != NULL)
		h2_consumed(q->h2, len);
}

static void on_end(void *user)
{
	struct question *q = user;

	if (q->answered || q->task != NULL)
		return;
	if (!q->whole) {
		respond(q, err_set(&q->err, CODE_INTERNAL, "received no request message"), NULL);
		return;
	}
	q->task = task_spawn(loop_self(), "host service call", run, q);
	if (q->task == NULL)
		respond(q, err_set(&q->err, CODE_RESOURCE_EXHAUSTED, "too many calls in flight"), NULL);
	else
		list_push(&running, &q->link);
}

static void on_sent(void *user __attribute__((unused)))
{
}

static void on_gone(void *user)
{
	struct question *q = user;

	q->h2 = NULL;
	if (q->task != NULL)
		task_cancel(q->task);
	free_if_over(q);
}

static void on_closed(void *ctx __attribute__((unused)), const struct err *why __attribute__((unused)))
{
}

/* --- the socket --- */

static void accepted(void *ctx, int fd)
{
	static const struct h2_events events = {
		.begin = on_begin, .data = on_data, .end = on_end, .sent = on_sent, .gone = on_gone, .closed = on_closed
	};
	struct host *host = ctx;
	const struct h2_options options = { .fd = fd, .events = &events };
	struct h2 *h2;
	struct err err = { 0 };

	if (h2_open(host->pool, &options, &h2, &err) != CODE_OK)
		log_warn("Failed to accept a connection from a plugin", KV("error", err.text));
}

enum code services_open(struct host *host, struct err *err)
{
	OWN_BUF path = { 0 };

	buf_printf(&path, "%s/services", host->folder);
	TRY(listener_unix(host->loop, buf_text(&path), &host->services, err));
	listener_accept(host->services, accepted, host);
	return CODE_OK;
}

void services_close(struct host *host)
{
	if (host->services != NULL)
		listener_close(TAKE(host->services));
}

void services_cancel(void)
{
	LIST_FOR (item, &running)
		task_cancel(LIST_ITEM(item, struct question, link)->task);
	while (!list_empty(&running))
		task_sleep(POLL_MS);
}
