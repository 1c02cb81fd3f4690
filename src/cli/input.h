/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_INPUT_H
#define CLI_INPUT_H

#include "base/err.h"
#include "base/own.h"

#include <stddef.h>

/* A file that the user names, "-" for standard input, of any length: it can be read again from its beginning, also when
 * it is a pipe. The text is clean (base/text_stream.h).
 * Errors are Go's: `open x: no such file or directory`. */
struct input;

const char *input_name(const char *path); /* for messages */
enum code input_open(const char *path, struct input **out, struct err *err);
void input_close(struct input *input); /* NULL is fine */

/* Up to `room` bytes that come next; *got 0: the end. (The `read` of a struct io_reader.) */
enum code input_read(void *input, void *out, size_t room, size_t *got, struct err *err);
void input_rewind(struct input *input); /* of a pipe, only what was read before can be read again */

OWNABLE_STRUCT(input, input_close)

#endif
