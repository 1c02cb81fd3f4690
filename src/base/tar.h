/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_TAR_H
#define BASE_TAR_H

#include "base/io.h"

#include <stdbool.h>

/* Streams of tar archives with a few regular files. The writer uses the ustar format. The reader also takes what GNU
 * tar, bsdtar and Python write, and skips everything but regular files. Nothing is ever extracted to a path from the
 * archive. */

enum { TAR_BLOCK = 512, TAR_NAME_MAX = 100, TAR_DIRECTORY_MAX = 155 };

/* Writes a file with mode 0600. `content` must have exactly `len` bytes. `name` must have fewer than TAR_NAME_MAX
 * bytes after its last slash, and fewer than TAR_DIRECTORY_MAX before it. */
enum code tar_write_file(struct io_writer out, const char *name, int64_t modified_s, uint64_t len,
			 struct io_reader content, struct err *err);
enum code tar_write_end(struct io_writer out, struct err *err);

/* Whether data that begins with `head` is a tar archive. */
bool tar_applies(struct span head);

/* Set `source` and `archive`, and leave the rest zero. */
struct tar_reader {
	struct io_reader source;
	const char *archive;         /* its name, for errors */
	char name[TAR_NAME_MAX + 1]; /* of the present file, without its directories */
	uint64_t len;                /* of the present file */
	uint64_t unread;
	size_t padding;
};

/* Moves to the next regular file. At the end of the archive it sets *found to false, and reads the source to its end.
 * DATA_LOSS: the archive is truncated or damaged. */
enum code tar_next(struct tar_reader *reader, bool *found, struct err *err);
/* The `read` of a struct io_reader, for the present file. */
enum code tar_read(void *reader, void *out, size_t room, size_t *got, struct err *err);

#endif
