/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP/1.1 server, on a Unix socket. The input is what a client sends on one connection (see input_expand).
 *
 * The responses do not depend on how the bytes arrive. Each complete head gets one well-formed response, in order,
 * until a response closes the connection. The connection stays open only after a request without a body. */
#include "base/clock.h"
#include "base/url.h"
#include "fuzz/input.h"
#include "net/http.h"
#include "net/http_head.h"

#include <sys/socket.h>
#include <sys/un.h>

enum { INPUT_MAX = 40 << 10, HEAD_MAX = 16 << 10, PIECES = 8 };

static struct sockaddr_un address = { .sun_family = AF_UNIX };
static struct http_server *server;
static struct loop *loop;

static void echo(void *ctx, const struct http_request *request, struct http_answer *answer)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *value = url_query_value(request->query, "x", 0, arena);

	(void)ctx;
	assert(value == NULL || strlen(value) < strlen(request->query));
	assert(request->method[0] != '\0' && request->path[0] == '/' && strpbrk(request->path, "? \n") == NULL);
	buf_printf(&answer->body, "%s %s", request->method, request->path);
}

/* With a running clock, the server would pause between pipelined requests, and seem idle. */
static int64_t stopped_clock(void *ctx __attribute__((unused)))
{
	return 1000;
}

static void start_server(void)
{
	static const struct clock clock = { stopped_clock, stopped_clock };
	struct listener *listener;
	struct err err;

	clock_use(&clock);
	loop = loop_new("fuzz");
	snprintf(address.sun_path, sizeof address.sun_path, "%s/http.sock", test_dir());
	assert(listener_unix(loop, address.sun_path, &listener, &err) == CODE_OK);
	server = http_serve(loop, listener, &(struct http_options){ .handler = echo });
}

/* Runs the server until it is idle, and appends what it sends. Returns true if it has closed the connection. */
static bool receive(int fd, struct buf *out)
{
	ssize_t got = -1;

	for (int idle = 0; idle < 2; idle++) {
		if (loop_turn(loop))
			idle = -1;
		buf_reserve(out, 4096);
		got = read(fd, out->data + out->len, 4096);
		if (got > 0) {
			out->len += (size_t)got;
			idle = -1;
		}
	}
	return got == 0;
}

static bool exchange(struct span requests, size_t longest, struct buf *responses)
{
	struct input_stream stream = input_stream(requests, longest);
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	bool is_closed = false;

	assert(connect(fd, (struct sockaddr *)&address, sizeof address) == 0);
	while (stream.rest.len > 0 && !is_closed) {
		struct span piece = input_piece(&stream, SIZE_MAX);

		assert(write(fd, piece.data, piece.len) == (ssize_t)piece.len);
		is_closed = receive(fd, responses);
	}
	close(fd);
	while (loop_turn(loop))
		;
	for (char *date = (char *)buf_text(responses); (date = strstr(date, "\r\nDate: ")) != NULL; date += 8)
		if (date[-1] != '\n') /* after an empty line, it is the body's echo of a method "Date:" */
			memset(date + 8, '-', strcspn(date + 8, "\r"));
	return is_closed;
}

/* Checks the response to the request at the start of *requests, and removes both. Returns true if it is the last. */
static bool check_response(struct span *requests, struct span *responses, struct arena *arena)
{
	size_t request_len = http_head_length(*requests), len = http_head_length(*responses);
	const char *request = arena_strndup(arena, (const char *)requests->data, request_len);
	struct http_head head;
	bool is_ok, is_last;

	assert(len > 0 && http_head_parse((struct span){ responses->data, len }, arena, &head, NULL) == CODE_OK);
	is_ok = strcmp(head.start_line, "HTTP/1.1 200 OK") == 0;
	is_last = http_head_field(&head, "Connection") != NULL;
	assert(is_ok || is_last);
	assert((strncmp(head.start_line, "HTTP/1.1 431 ", 13) == 0) == (request_len == 0 || request_len > HEAD_MAX));
	if (!is_ok || strncmp(request, "HEAD ", 5) != 0) {
		assert(head.content_length > 0 && len + (size_t)head.content_length <= responses->len);
		assert(!is_ok || memcmp(responses->data + len, request, strcspn(request, " \r\n")) == 0);
		len += (size_t)head.content_length;
	}
	for (const char *at = request; !is_last && (at = strcasestr(at, "\nContent-Length:")) != NULL; at++)
		assert(strtoull(at + strlen("\nContent-Length:"), NULL, 10) == 0);
	assert(is_last || strcasestr(request, "\nTransfer-Encoding:") == NULL);
	*requests = (struct span){ requests->data + request_len, requests->len - request_len };
	*responses = (struct span){ responses->data + len, responses->len - len };
	return is_last;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_BUF bytes = { 0 }, whole = { 0 }, split = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	struct span requests, responses;
	bool is_closed, is_last = false;

	if (server == NULL)
		start_server();
	input_expand(data, size, INPUT_MAX, &bytes);
	requests = buf_span(&bytes);
	is_closed = exchange(requests, 0, &whole);
	assert(exchange(requests, 1 + 2 * bytes.len / PIECES, &split) == is_closed);
	responses = buf_span(&whole);
	assert(input_equal(responses, buf_span(&split)));
	while (!is_last && (http_head_length(requests) > 0 || requests.len >= HEAD_MAX))
		is_last = check_response(&requests, &responses, arena);
	assert(responses.len == 0 && is_last == is_closed);
	return 0;
}
