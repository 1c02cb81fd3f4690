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
