/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_TEXT_FILE_H
#define BASE_TEXT_FILE_H

#include "base/arena.h"
#include "base/io.h"

/* Reads a whole file that a user provides, and cleans it as base/text_stream.h describes. Files that only Trefoil
 * writes are read with base/file.h.
 *
 * The result is in the arena, and a NUL follows it. `max` limits its size after decompression. Every error names the
 * file. In a task, the functions that take a path run on a worker thread while the task waits, so no view may be open.
 * They fail with UNAVAILABLE, because the user can repair the file. A path may name a pipe. */

enum { TEXT_FILE_MAX = 1 << 20 }; /* the usual `max` */

enum code text_file_read(const char *path, size_t max, struct arena *arena, struct span *out, struct err *err);
/* Warns also if all users can read the file, and not only if they can write it (base/file_access.h). */
enum code text_file_read_secret(const char *path, size_t max, struct arena *arena, struct span *out, struct err *err);

/* The same for any stream, on the calling thread. INVALID_ARGUMENT, or the error of `source`. */
enum code text_read_all(struct io_reader source, const char *name, size_t max, struct arena *arena, struct span *out,
			struct err *err);

/* The same for bytes in memory, such as an HTTP body. INVALID_ARGUMENT. */
enum code text_decode(struct span bytes, const char *name, size_t max, struct arena *arena, struct span *out,
		      struct err *err);

/* Reads a file that holds one token or name. Blanks and quotes around it, blank lines and # comments do not count. In
 * the output of a command that prints "Token: VALUE", the token is VALUE. An empty file, JSON and an invisible
 * character in the token are errors. Further lines draw a warning. */
enum code text_file_read_token(const char *path, struct arena *arena, const char **out, struct err *err);
/* The same for text that has been read. INVALID_ARGUMENT. */
enum code text_token(struct span text, const char *name, struct arena *arena, const char **out, struct err *err);

#endif
