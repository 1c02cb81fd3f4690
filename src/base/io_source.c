/* SPDX-License-Identifier: Apache-2.0 */
#include "base/io_source.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

static enum code read_span(void *ctx, void *out, size_t room, size_t *got, struct err *err __attribute__((unused)))
{
	struct span *bytes = ctx;

	*got = bytes->len < room ? bytes->len : room;
	if (*got > 0) {
		memcpy(out, bytes->data, *got);
		*bytes = (struct span){ bytes->data + *got, bytes->len - *got };
	}
	return CODE_OK;
}

struct io_reader io_from_span(struct span *bytes)
{
	return (struct io_reader){ read_span, bytes };
}

static enum code read_descriptor(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	const struct io_file *file = ctx;
	ssize_t n;

	do
		n = read(file->fd, out, room);
	while (n < 0 && errno == EINTR);
	if (n < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "read", file->name);
	*got = (size_t)n;
	return CODE_OK;
}

struct io_reader io_from_file(struct io_file *file)
{
	return (struct io_reader){ read_descriptor, file };
}

static enum code write_descriptor(void *ctx, struct span bytes, struct err *err)
{
	const struct io_file *file = ctx;

	while (bytes.len > 0) {
		ssize_t n = write(file->fd, bytes.data, bytes.len);
		enum code code =
			n < 0 && (errno == ENOSPC || errno == EDQUOT) ? CODE_RESOURCE_EXHAUSTED : CODE_INTERNAL;

		if (n < 0 && errno != EINTR)
			return err_errno(err, code, errno, "write", file->name);
		if (n > 0)
			bytes = (struct span){ bytes.data + n, bytes.len - (size_t)n };
	}
	return CODE_OK;
}

struct io_writer io_to_file(struct io_file *file)
{
	return (struct io_writer){ write_descriptor, file };
}

static enum code write_buf(void *ctx, struct span bytes, struct err *err __attribute__((unused)))
{
	buf_append(ctx, bytes.data, bytes.len);
	return CODE_OK;
}

struct io_writer io_to_buf(struct buf *bytes)
{
	return (struct io_writer){ write_buf, bytes };
}

static enum code read_peeked(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct io_peek *peek = ctx;

	/* A source that has ended is not read again, because a terminal would block. */
	if (peek->unread.len > 0 || peek->head.len < IO_PEEK_LEN)
		return read_span(&peek->unread, out, room, got, err);
	return peek->source.read(peek->source.ctx, out, room, got, err);
}

enum code io_peek(struct io_reader *stream, struct io_peek *peek, struct err *err)
{
	size_t got;

	TRY(io_read_up_to(*stream, peek->bytes, IO_PEEK_LEN, &got, err));
	peek->head = peek->unread = (struct span){ peek->bytes, got };
	peek->source = *stream;
	*stream = (struct io_reader){ read_peeked, peek };
	return CODE_OK;
}
