/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's reader of HTTP responses. The input is a response (see input_expand).
 *
 * The result does not depend on how the bytes arrive. The head ends where the server's parser would end it. Memory is
 * bounded. Any bytes come back unchanged from a chunked body. */
#include "fuzz/input.h"
#include "net/http_client.h"

enum { INPUT_MAX = 70 << 10, DECOMPRESSED_MAX = 40 << 10 };

struct result {
	int status;
	bool is_compressed;
	struct buf body;
	struct err err;
};

static void check_head(const struct http_client *client, struct span bytes, size_t consumed)
{
	size_t at = 0, len = 0;

	for (; at < consumed; at += len) { /* interim responses come first */
		len = http_head_length((struct span){ bytes.data + at, bytes.len - at });
		assert(len > 0);
	}
	assert(at == consumed && len <= HTTP_RESPONSE_HEAD_MAX);
	assert(client->status >= 200 && client->status <= 999);
	assert(arena_used(client->arena) <= 20 * len + 64);
}

static enum code read_response(struct span bytes, size_t longest, struct result *out)
{
	struct input_stream stream = input_stream(bytes, longest);
	OWN_HTTP_CLIENT client = { .max = DECOMPRESSED_MAX };
	size_t room = longest > 0 ? longest + 2 : 4096;
	struct io_reader body;

	TRY(http_client_read_head(&client, (struct io_reader){ input_stream_read, &stream }, &out->err));
	check_head(&client, bytes, bytes.len - stream.rest.len);
	out->status = client.status;
	TRY(http_client_body(&client, &body, &out->err));
	out->is_compressed = client.body != NULL;
	for (size_t got = 1; got > 0; out->body.len += got) {
		buf_reserve(&out->body, room);
		TRY(body.read(body.ctx, out->body.data + out->body.len, room, &got, &out->err));
		assert(got <= room);
	}
	assert(out->body.len < (client.body != NULL ? DECOMPRESSED_MAX + 1 : bytes.len));
	if (client.body == NULL && client.head.content_length >= 0 &&
	    http_head_field(&client.head, "Transfer-Encoding") == NULL)
		assert(out->body.len == (size_t)client.head.content_length);
	return CODE_OK;
}

static void check_round_trip(struct span body)
{
	struct input_stream stream = input_stream(body, 300);
	struct result result = { 0 };
	OWN_BUF response = { 0 };
	struct span chunk;

	buf_puts(&response, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n");
	do {
		chunk = input_piece(&stream, SIZE_MAX);
		buf_printf(&response, "%zx\r\n", chunk.len);
		buf_append(&response, chunk.data, chunk.len);
		buf_puts(&response, "\r\n");
	} while (chunk.len > 0);
	assert(read_response(buf_span(&response), 100, &result) == CODE_OK);
	assert(input_equal(buf_span(&result.body), body));
	buf_done(&result.body);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct result whole = { 0 }, split = { 0 };
	OWN_BUF bytes = { 0 };
	enum code rc, split_rc;

	input_expand(data, size, INPUT_MAX, &bytes);
	rc = read_response(buf_span(&bytes), 0, &whole);
	split_rc = read_response(buf_span(&bytes), 1 + size % 16, &split);
	assert(rc == CODE_OK || whole.err.text[0] != '\0');
	assert(whole.status == split.status && (rc == CODE_OK) == (split_rc == CODE_OK));
	/* Where decompression fails, and which of two faults it meets first, depends on the size of the reads. */
	if (rc == CODE_OK || !whole.is_compressed) {
		assert(rc == split_rc && input_equal(buf_span(&whole.body), buf_span(&split.body)));
		/* The error for another status quotes only as much of the body as has arrived. */
		assert(whole.status > 200 || strcmp(whole.err.text, split.err.text) == 0);
	}
	buf_done(&whole.body);
	buf_done(&split.body);
	check_round_trip((struct span){ data, size });
	return 0;
}
