/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_IO_H
#define BASE_IO_H

#include "base/buf.h"
#include "base/err.h"

/* A stream of bytes, like Go's io.Reader. It lets a parser read from a socket, a file or memory. */
struct io_reader {
	/* Reads at most `room` bytes, and may wait for the first one. Sets *got to 0 at the end of the stream. */
	enum code (*read)(void *ctx, void *out, size_t room, size_t *got, struct err *err);
	void *ctx;
};

/* Appends exactly `len` bytes to `out`. UNAVAILABLE if the stream ends first. */
enum code io_read_full(struct io_reader in, size_t len, struct buf *out, struct err *err);

/* Sets `line` to the next line, without its LF or CRLF. UNAVAILABLE if the stream ends first, or after 16 KiB. */
enum code io_read_line(struct io_reader in, struct buf *line, struct err *err);

#endif
