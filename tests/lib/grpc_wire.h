/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_GRPC_WIRE_H
#define TESTS_LIB_GRPC_WIRE_H

#include "base/loop.h"
#include "lib/rawh2.h"
#include "lib/test.h"

#include <stdatomic.h>
#include <unistd.h>

/* Helpers for tests that call a gRPC server, which runs on another thread, with raw HTTP/2. */

#define HEADERS_OF(...) ((const char *const[]){ __VA_ARGS__, NULL })
#define DEADLINE_STATUS "4 context deadline exceeded"

/* Polls the condition, for 30 s at most. */
#define AWAIT(condition)                                                                                               \
	do {                                                                                                           \
		for (int tries_ = 0; tries_ < 30000 && !(condition); tries_++)                                         \
			usleep(1000);                                                                                  \
		CHECK(condition);                                                                                      \
	} while (0)

/* Reads to the end of the stream, and returns its status as "0" or "CODE message". */
static inline const char *wire_status(struct rawh2 *wire, int32_t stream)
{
	static char text[512];
	struct rawh2_frame frame;
	const char *code, *message;

	if (!rawh2_finish(wire, stream, &frame, NULL) || (code = strstr(frame.headers, "grpc-status:")) == NULL)
		return "no status";
	code += strlen("grpc-status: ");
	message = strstr(frame.headers, "grpc-message:");
	message = message != NULL ? message + strlen("grpc-message:") : "";
	snprintf(text, sizeof text, "%.*s%.*s", (int)strcspn(code, "\n"), code, (int)strcspn(message, "\n"), message);
	return text;
}
#define CHECK_STATUS(wire, stream, want) CHECK_STR(wire_status((wire), (stream)), (want))

/* Returns when the server has read everything that was sent. Discards the frames that arrive meanwhile. */
static inline void wire_sync(struct rawh2 *wire)
{
	struct rawh2_frame frame;

	rawh2_frame(wire, PING, 0, 0, "12345678", 8);
	CHECK(rawh2_await(wire, PING, &frame));
}

/* Adds 16 MiB to the windows of the stream and the connection. */
static inline void wire_open_windows(struct rawh2 *wire, int32_t stream)
{
	rawh2_frame(wire, WINDOW_UPDATE, 0, stream, "\1\0\0\0", 4);
	rawh2_frame(wire, WINDOW_UPDATE, 0, 0, "\1\0\0\0", 4);
}

struct on_loop {
	struct message message;
	void (*run)(void);
	atomic_bool done;
};

static inline void on_loop_deliver(struct message *message)
{
	struct on_loop *request = (struct on_loop *)message;

	request->run();
	request->done = true;
}

/* Runs the function on the loop's thread, and waits for it. */
static inline void on_loop(struct loop *loop, void (*run)(void))
{
	struct on_loop request = { { .deliver = on_loop_deliver }, run };

	loop_post(loop, &request.message);
	AWAIT(request.done);
}

#endif
