/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_TEXT_STREAM_H
#define BASE_TEXT_STREAM_H

#include "base/io.h"
#include "base/own.h"

#include <stdbool.h>

/* The reader for text that people and their tools produce. It turns ordinary variations into clean text:
 *
 *   - gzip is decompressed;
 *   - UTF-16 with a byte-order mark becomes UTF-8;
 *   - the byte-order mark at the start is removed;
 *   - CRLF and CR become LF, so line numbers match those of an editor.
 *
 * Other bytes are not changed or validated; the parser reports them. DER is only decompressed. The stream needs
 * constant memory. For whole files, see base/text_file.h. */
struct text_stream;

enum text_mode {
	TEXT_LINES,
	TEXT_EXACT, /* keeps CR, for formats whose strings may contain it */
};

/* `name` appears in errors, and must outlive the stream. base/io_source.h has sources for files and memory. */
struct text_stream *text_stream_new(struct io_reader source, const char *name, enum text_mode mode);
void text_stream_free(struct text_stream *stream);
OWNABLE_STRUCT(text_stream, text_stream_free)

/* The `read` of a struct io_reader. INVALID_ARGUMENT, as "read NAME: cause", for damaged gzip or UTF-16 and for other
 * compressed formats and archives. */
enum code text_stream_read(void *stream, void *out, size_t room, size_t *got, struct err *err);

/* Whether `head` begins like a certificate or a key in DER. Text never does. */
bool text_is_der(struct span head);

#endif
