/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_FUZZ_INPUT_H
#define TESTS_FUZZ_INPUT_H

/* Ways to present a fuzzer's input to a parser: as a stream in pieces, in several parts, or as a file. */

#include "base/io.h"
#include "base/sum.h"
#include "lib/test.h"

#include <assert.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct input_stream {
	struct span rest;
	size_t longest; /* a read returns between 1 and this many bytes; 0: as many as fit */
	uint64_t state;
};

/* The input determines the lengths of the pieces, so a failure can be repeated. */
static inline struct input_stream input_stream(struct span bytes, size_t longest)
{
	return (struct input_stream){ bytes, longest, sum_add(0, bytes.data, bytes.len) };
}

static inline struct span input_piece(struct input_stream *stream, size_t room)
{
	struct span piece = { stream->rest.data, stream->rest.len < room ? stream->rest.len : room };

	stream->state = sum_add(stream->state, "+", 1);
	if (stream->longest > 0 && piece.len > 1 + (stream->state >> 32) % stream->longest)
		piece.len = 1 + (stream->state >> 32) % stream->longest;
	stream->rest = (struct span){ piece.data + piece.len, stream->rest.len - piece.len };
	return piece;
}

static inline enum code input_stream_read(void *stream, void *out, size_t room, size_t *got, struct err *err)
{
	struct span piece = input_piece(stream, room);

	(void)err;
	assert(room > 0);
	if (piece.len > 0)
		memcpy(out, piece.data, piece.len);
	*got = piece.len;
	return CODE_OK;
}

/* Copies the input, and replaces each "@@" by 4,000 letters while the copy is shorter than `max`. This lets a short
 * input reach a limit on size. */
static inline void input_expand(const uint8_t *data, size_t size, size_t max, struct buf *out)
{
	for (size_t i = 0; i < size && out->len < max; i++) {
		if (i + 1 < size && data[i] == '@' && data[i + 1] == '@') {
			buf_printf(out, "%4000s", "");
			memset(out->data + out->len - 4000, 'x', 4000);
			i++;
		} else {
			buf_put(out, data[i]);
		}
	}
	buf_text(out);
}

/* Removes the bytes up to the next separator from *rest, and returns them without the separator. */
static inline struct span input_until(struct span *rest, const char *separator)
{
	const uint8_t *end = rest->len == 0 ? NULL : memmem(rest->data, rest->len, separator, strlen(separator));
	struct span part = { rest->data, end == NULL ? rest->len : (size_t)(end - rest->data) };
	size_t used = end == NULL ? part.len : part.len + strlen(separator);

	*rest = (struct span){ rest->data + used, rest->len - used };
	return part;
}

/* Removes the next part from *rest. A line of four dashes separates the parts. */
static inline struct span input_part(struct span *rest)
{
	return input_until(rest, "\n----\n");
}

static inline struct span input_text(const char *text)
{
	return (struct span){ (const uint8_t *)text, strlen(text) };
}

static inline bool input_equal(struct span a, struct span b)
{
	return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

/* Writes the file test_dir()/directory/name, and creates its directory if necessary. */
static inline void input_write(const char *directory, const char *name, struct span bytes)
{
	OWN_BUF path = { 0 };
	int fd;

	buf_printf(&path, "%s/%s", test_dir(), directory);
	mkdir(buf_text(&path), 0700);
	buf_printf(&path, "/%s", name);
	/* Truncating a file instead would make ext4 flush it. */
	unlink(buf_text(&path));
	fd = open(buf_text(&path), O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
	if (fd < 0 || (bytes.len > 0 && write(fd, bytes.data, bytes.len) != (ssize_t)bytes.len))
		abort();
	close(fd);
}

#endif
