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

#endif
