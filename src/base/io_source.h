/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_IO_SOURCE_H
#define BASE_IO_SOURCE_H

#include "base/io.h"

/* Streams over memory and over file descriptors. The argument must outlive the stream. */

/* Reads `bytes`, and advances it. */
struct io_reader io_from_span(struct span *bytes);

struct io_file {
	int fd;
	const char *name; /* for errors */
};

/* Reads a file or a pipe from its current position, and blocks the calling thread. Fails with UNAVAILABLE. */
struct io_reader io_from_file(struct io_file *file);

/* Writes a file or a pipe likewise. Fails with RESOURCE_EXHAUSTED if the disk is full, and otherwise with INTERNAL. */
struct io_writer io_to_file(struct io_file *file);

/* Appends to `bytes`. */
struct io_writer io_to_buf(struct buf *bytes);

/* Shows the beginning of a stream without consuming it, so that the caller can detect the format. */
enum { IO_PEEK_LEN = 512 };
struct io_peek {
	struct span head; /* the first IO_PEEK_LEN bytes, or all of a shorter stream */
	struct span unread;
	struct io_reader source;
	uint8_t bytes[IO_PEEK_LEN];
};
/* Fills `peek`, and replaces *stream by one that returns the same bytes. */
enum code io_peek(struct io_reader *stream, struct io_peek *peek, struct err *err);

#endif
