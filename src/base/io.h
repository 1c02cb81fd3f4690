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

/* A destination for bytes, like Go's io.Writer. */
struct io_writer {
	enum code (*write)(void *ctx, struct span bytes, struct err *err); /* writes all of them, or fails */
	void *ctx;
};

/* Reads `len` bytes. *got is smaller only at the end of the stream. */
enum code io_read_up_to(struct io_reader in, void *out, size_t len, size_t *got, struct err *err);

/* Copies until `in` ends. The buffer in between is wiped, so the bytes may be secret. */
enum code io_copy(struct io_reader in, struct io_writer out, struct err *err);

/* Appends exactly `len` bytes to `out`. UNAVAILABLE if the stream ends first. */
enum code io_read_full(struct io_reader in, size_t len, struct buf *out, struct err *err);

/* Sets `line` to the next line, without its LF or CRLF. UNAVAILABLE if the stream ends first, or after 16 KiB. */
enum code io_read_line(struct io_reader in, struct buf *line, struct err *err);

#endif
