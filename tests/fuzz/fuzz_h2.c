/* SPDX-License-Identifier: Apache-2.0 */
/* The gRPC server with HTTP/2 and HPACK below it: the frames of a client after its preface. Every call that is admitted
 * must finish, the connection must be released, and its account must return to zero. */
#include "fuzz/sent.h"
#include "grpc/server.h"
#include "proto/pb.h"
#include "types.pb-c.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct account account;
static struct grpc_conn *conn; /* NULL once it is released */
static int open_calls;

static enum code admit(struct grpc_call *call, struct header *headers, struct err *err)
{
	(void)call, (void)headers, (void)err;
	open_calls++;
	return CODE_OK;
}

static enum code echo(struct grpc_call *call, struct err *err)
{
	do {
		OWN_BUF bytes = { 0 };
		void *request;

		TRY(grpc_recv(call, &pb__empty__descriptor, call->arena, &request, err));
		if (request == NULL)
			break;
		buf_puts(&bytes, "echo");
		TRY(grpc_send(call, &bytes, err));
	} while (call->method->type == GRPC_BIDI_STREAM);
	return CODE_OK;
}

/* A server stream is parked after its first response. */
static void run(struct grpc_call *call)
{
	struct err err = { 0 };
	enum code rc = echo(call, &err);

	if (rc != CODE_OK || call->method->type != GRPC_SERVER_STREAM)
		grpc_finish(call, rc, &err, NULL);
}

static void done(struct grpc_call *call __attribute__((unused)))
{
	open_calls--;
}

static void release(struct grpc_conn *released __attribute__((unused)))
{
	conn = NULL;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct grpc_call_hooks hooks = { sizeof(struct grpc_call), admit, run, .done = done };
	static struct grpc_server server = { &hooks, { .release = release } };
	static struct conn_pool *pool;
	static struct loop *loop;
	struct h2_options options = { 0 };
	int far;

	if (loop == NULL) {
		loop = loop_new("fuzz");
		pool = conn_pool_new(loop);
		grpc_register(&server,
			      (struct grpc_method){ "spire.api.server.entry.v1.Entry", "GetEntry", GRPC_UNARY });
		grpc_register(&server, (struct grpc_method){ "a.B", "C", GRPC_BIDI_STREAM });
		grpc_register(&server, (struct grpc_method){ "a.B", "D", GRPC_SERVER_STREAM });
	}
	options.fd = sent_open("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 24, data, size, &far);
	conn = xmemdup(&(struct grpc_conn){ .account = &account, .backlog_max = 64 }, sizeof *conn);
	grpc_accept(&server, conn, pool, options);
	for (int quiet = 0; quiet < 3 && conn != NULL;) {
		quiet = loop_turn(loop) ? 0 : quiet + 1;
		sent_drain(far);
	}
	if (conn != NULL && conn->h2 != NULL)
		h2_abort(conn->h2);
	close(far);
	while (loop_turn(loop))
		;
	if (conn != NULL || open_calls != 0 || account_used(&account, RESOURCE_BYTES) != 0 ||
	    account_used(&account, RESOURCE_CALLS) != 0)
		abort();
	return 0;
}
