/* SPDX-License-Identifier: Apache-2.0 */
/* What a plugin, or another server, answers to a call of ours: HTTP/2, gRPC, the message. Each call has one end. */
#include "fuzz/sent.h"
#include "grpc/h2_client.h"
#include "plugin.pb-c.h"
#include "proto/pb.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { CALLS = 2 };

static bool is_closed;
static int ends;

static void message(void *user, struct buf *bytes)
{
	static const ProtobufCMessageDescriptor *const types[CALLS] = { &pb__plugin_attest_response__descriptor,
									&pb__plugin_mint_response__descriptor };
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	void *out;

	if (pb_parse(types[*(int *)user], (struct span){ bytes->data, bytes->len }, arena, &out, &err) != CODE_OK &&
	    err.text[0] == '\0')
		abort();
}

static void ended(void *user, const struct err *status, bool lost)
{
	(void)user, (void)lost;
	if (status->code != CODE_OK && status->text[0] == '\0' && lost)
		abort(); /* nobody else has said anything */
	ends++;
}

static void closed(void *ctx, const struct h2_client *client, const struct err *why)
{
	(void)ctx, (void)client, (void)why;
	is_closed = true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct h2_call_events events = { message, ended };
	static int numbers[CALLS] = { 0, 1 };
	static struct conn_pool *pool;
	static struct loop *loop;
	struct h2_client *client;
	struct err err = { 0 };
	int far, near;

	if (loop == NULL) {
		loop = loop_new("fuzz");
		pool = conn_pool_new(loop);
	}
	ends = 0;
	is_closed = false;
	near = sent_open(NULL, 0, NULL, 0, &far);
	if (h2_client_open(pool, near, closed, NULL, &client, &err) != CODE_OK)
		abort();
	for (int i = 0; i < CALLS; i++) {
		struct h2_call *call = h2_call_begin(client, "/a.B/C", NULL, -1, &events, &numbers[i]);

		h2_call_send(call, (struct span){ (const uint8_t *)"x", 1 });
		h2_call_send_end(call);
	}
	for (int i = 0; i < 3; i++) /* the calls leave before they are answered */
		(void)loop_turn(loop);
	if (!is_closed && write(far, data, size < SENT_MAX ? size : SENT_MAX) < 0)
		abort();
	for (int quiet = 0; quiet < 3 && !is_closed;) {
		quiet = loop_turn(loop) ? 0 : quiet + 1;
		sent_drain(far);
	}
	if (!is_closed)
		h2_client_close(client, "over");
	if (!is_closed || ends != CALLS)
		abort();
	close(far);
	while (loop_turn(loop))
		;
	return 0;
}
