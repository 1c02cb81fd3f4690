/* SPDX-License-Identifier: Apache-2.0 */
/* The gRPC server of the host services, which plugins call. IdentityProvider returns a private key, so these services
 * are offered only on this socket, in a directory that other users cannot enter. On the host's thread. */
#include "plugin_host/services.h"

#include "base/limits.h"
#include "grpc/server.h"
#include "net/listener.h"
#include "plugin_host/inside.h"
#include "proto/pb.h"

#include <pthread.h>

enum { POLL_MS = 5 };

struct host_call {
	struct grpc_call grpc;
	struct link link; /* in `running` */
	struct task *task;
};

static struct link running = { &running, &running };

static enum code serve(struct grpc_call *call, struct err *err)
{
	const struct host_method *method = call->method->handler;
	void *request, *reply = pb_new(method->reply, call->arena);
	OWN_BUF bytes = { 0 };

	TRY(grpc_recv(call, method->request, call->arena, &request, err));
	TRY(method->answer(&(struct host_question){ request, reply, call->arena, err }));
	pb_encode(reply, &bytes);
	return grpc_send(call, &bytes, err);
}

static void run(struct grpc_call *grpc)
{
	struct host_call *call = (struct host_call *)grpc;
	struct err err = { 0 };

	call->task = task_self();
	list_push(&running, &call->link);
	grpc_finish(grpc, serve(grpc, &err), &err, NULL);
	list_remove(&call->link);
}

static const struct grpc_call_hooks hooks = { sizeof(struct host_call), .run = run };
static struct grpc_server server = { &hooks };

static void register_services(void)
{
	for (const struct host_service *const *service = host_services; *service != NULL; service++)
		for (const struct host_method *method = (*service)->methods; method->name != NULL; method++)
			grpc_register(&server,
				      (struct grpc_method){ (*service)->name, method->name, GRPC_UNARY, method });
}

static void accepted(void *ctx, int fd)
{
	const struct h2_options options = { .fd = fd, .slot = conn_share_add(SHARE_PLUGINS, fd) };
	struct grpc_conn *conn = xcalloc(1, sizeof *conn);
	struct host *host = ctx;

	conn->backlog_max = LIMIT_OUTBOX;
	grpc_accept(&server, conn, host->pool, options);
}

enum code services_open(struct host *host, struct err *err)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	OWN_BUF path = { 0 };

	pthread_once(&once, register_services);
	buf_printf(&path, "%s/services", host->folder);
	TRY(listener_unix(host->loop, buf_text(&path), &host->services, err));
	listener_use_share(host->services, SHARE_PLUGINS);
	listener_accept(host->services, accepted, host);
	return CODE_OK;
}

void services_close(struct host *host)
{
	listener_close(TAKE(host->services));
}

void services_cancel(void)
{
	LIST_FOR (item, &running)
		task_cancel(LIST_ITEM(item, struct host_call, link)->task);
	while (!list_empty(&running))
		task_sleep(POLL_MS);
}
