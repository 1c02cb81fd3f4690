/* SPDX-License-Identifier: Apache-2.0 */
/* What a plugin, or another server, answers to the gRPC client: HTTP/2, gRPC and the message. Every call must end. */
#include "base/clock.h"
#include "base/task.h"
#include "fuzz/sent.h"
#include "grpc/channel_stream.h"
#include "plugin.pb-c.h"
#include "proto/pb.h"

#include <stdio.h>
#include <sys/un.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
const char *test_dir(void);

enum { CALLS = 2 };

static struct sockaddr_un address = { .sun_family = AF_UNIX };
static int listener;
static struct conn_pool *pool;

/* Returns the server's end of the channel's connection. */
static int accept_channel(struct channel *channel)
{
	static const uint8_t settings[9] = { 0, 0, 0, 4 };
	int far;

	while ((far = accept4(listener, NULL, NULL, SOCK_NONBLOCK)) < 0)
		task_sleep(0);
	if (write(far, settings, sizeof settings) < 0 || channel_connect(channel, NULL) != CODE_OK)
		abort();
	return far;
}

static void read_to_end(struct channel_stream *stream, const ProtobufCMessageDescriptor *type, int far)
{
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		struct err err = { 0 };
		enum code rc;
		void *message;

		while (channel_stream_wait(stream, clock_mono_ms() + 10, NULL) != CODE_OK)
			sent_drain(far);
		rc = channel_stream_recv(stream, type, arena, &message, &err);
		if (rc != CODE_OK && channel_stream_lost(stream) && err.text[0] == '\0')
			abort(); /* only a status of the server may lack a text */
		if (rc != CODE_OK || message == NULL)
			return;
	}
}

static void run(void *arg)
{
	static const ProtobufCMessageDescriptor *const types[CALLS] = { &pb__plugin_attest_response__descriptor,
									&pb__plugin_mint_response__descriptor };
	const struct channel_options options = { .pool = pool, .unix_path = address.sun_path };
	const struct span *input = arg;
	struct channel_stream *streams[CALLS];
	struct channel *channel;
	int far;

	if (channel_new(&options, &channel, NULL) != CODE_OK)
		abort();
	for (int i = 0; i < CALLS; i++) {
		streams[i] = channel_stream_open(channel, &(struct channel_call){ .path = "/a.B/C" });
		channel_stream_send_bytes(streams[i], (struct span){ (const uint8_t *)"x", 1 });
		channel_stream_close_send(streams[i]);
	}
	far = accept_channel(channel);
	for (int i = 0; i < CALLS; i++) /* the calls leave before they are answered */
		channel_stream_flush(streams[i], NULL);
	if (write(far, input->data, input->len) < 0)
		abort();
	shutdown(far, SHUT_WR);
	for (int i = 0; i < CALLS; i++) {
		read_to_end(streams[i], types[i], far);
		channel_stream_free(streams[i]);
	}
	channel_free(channel);
	conn_pool_abort(pool);
	close(far);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct loop *loop;

	if (loop == NULL) {
		loop = loop_new_private("fuzz");
		pool = conn_pool_new(loop);
		snprintf(address.sun_path, sizeof address.sun_path, "%s/plugin.sock", test_dir());
		listener = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
		if (bind(listener, (struct sockaddr *)&address, sizeof address) != 0 || listen(listener, 1) != 0)
			abort();
	}
	if (!loop_run_task(loop, run, &(struct span){ data, size < SENT_MAX ? size : SENT_MAX }))
		abort();
	return 0;
}
