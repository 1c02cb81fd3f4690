/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FUZZ_CALL_H
#define TESTS_FUZZ_CALL_H

/* Sends an input as one gRPC call with correct framing, so that mutations reach the handler. The first part (see
 * input_part) has a line with the method's name, and then lines of metadata, "name: value". Each further part is a
 * message. */

#include "fuzz/port.h"
#include "lib/rawh2.h"

enum { CALL_FRAME_HEAD = 9, CALL_INPUT_MAX = 8 << 10 };

static inline void call_put_frame(struct buf *out, uint8_t type, uint8_t flags, struct span body)
{
	const uint8_t head[] = {
		0, (uint8_t)(body.len >> 8), (uint8_t)body.len, type, flags, 0, 0, 0, type != SETTINGS
	};

	buf_append(out, head, sizeof head);
	buf_append(out, body.data, body.len);
}

/* A string literal of HPACK. */
static inline void call_put_string(struct buf *out, struct span text)
{
	size_t n = text.len;

	if (n >= 127) {
		buf_put(out, 127);
		for (n -= 127; n > 127; n >>= 7)
			buf_put(out, (uint8_t)(n | 128));
	}
	buf_put(out, (uint8_t)n);
	buf_append(out, text.data, text.len);
}

/* The timeout cancels calls that would wait, such as those for a future revision. */
static inline void call_put_headers(struct buf *out, const char *service, const char *method, struct span metadata)
{
	OWN_BUF lines = { 0 }, block = { 0 };

	buf_printf(&lines,
		   ":method: POST\n:scheme: https\n:path: /%s/%s\n:authority: fuzz\n"
		   "content-type: application/grpc\ngrpc-timeout: 1S\n",
		   service, method);
	buf_append(&lines, metadata.data, metadata.len);
	for (struct span rest = buf_span(&lines); rest.len > 0;) {
		struct span line = input_until(&rest, "\n");

		buf_put(&block, 0);
		call_put_string(&block, input_until(&line, ": "));
		call_put_string(&block, line);
	}
	call_put_frame(out, HEADERS, END_HEADERS, buf_span(&block));
}

/* Returns true at the first response message, and false if the call ends without one. */
static inline bool call_await(int fd, struct buf *got)
{
	for (size_t at = 0;;) {
		const uint8_t *head;

		while (got->len < at + CALL_FRAME_HEAD)
			if (!port_receive(fd, got))
				return false;
		head = got->data + at;
		if (head[3] == DATA)
			return true;
		if (head[3] == RST_STREAM || head[3] == GOAWAY || (head[3] == HEADERS && (head[4] & END_STREAM)))
			return false;
		at += CALL_FRAME_HEAD + (size_t)(head[0] << 16 | head[1] << 8 | head[2]);
	}
}

/* Returns true if the call gets a response message. */
static inline bool call_exchange(const char *service, const char *method, struct span metadata, struct span messages)
{
	OWN_BUF out = { 0 }, body = { 0 }, got = { 0 };
	bool has_response;
	int fd;

	if (metadata.len + messages.len > CALL_INPUT_MAX)
		return false;
	do {
		struct span message = input_part(&messages);

		buf_append(&body, (uint8_t[]){ 0, 0, 0, (uint8_t)(message.len >> 8), (uint8_t)message.len }, 5);
		buf_append(&body, message.data, message.len);
	} while (messages.len > 0);
	buf_puts(&out, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
	call_put_frame(&out, SETTINGS, 0, input_text(""));
	call_put_headers(&out, service, method, metadata);
	call_put_frame(&out, DATA, END_STREAM, buf_span(&body));
	fd = port_connect("port");
	send(fd, out.data, out.len, MSG_NOSIGNAL);
	has_response = call_await(fd, &got);
	port_close(fd, &got);
	return has_response;
}

#endif
