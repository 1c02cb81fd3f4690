/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SPIRE_DUMP_INPUT_H
#define STORE_SPIRE_DUMP_INPUT_H

#include "base/gunzip.h"
#include "base/io_source.h"
#include "base/text_stream.h"

#include <stdio.h>

/* The bytes of an SQL dump, decompressed and in UTF-8. Line ends are left alone, because values may contain them. */

enum { DUMP_BUFFER = 64 << 10 };

struct dump_input {
	const char *name;
	unsigned long line;
	bool reencoded;      /* the file is in UTF-16, so a shell has decoded and encoded it again */
	size_t line_end_crs; /* the CRs before the last LF that was read */
	struct err failure;  /* why the input ended early; the code is OK if it did not */

	struct gunzip *source;
	struct text_stream *text;
	struct io_peek head;
	size_t crs, at, len;
	uint8_t data[DUMP_BUFFER];
};

/* INVALID_ARGUMENT, with the remedy, for the archives of pg_dump and for SQLite databases. `name` must outlive it. */
enum code dump_input_open(struct io_reader source, const char *name, struct dump_input **out, struct err *err);
void dump_input_close(struct dump_input *in);
OWNABLE_STRUCT(dump_input, dump_input_close)

/* Returns the unread bytes: at least `want`, unless the input ends earlier. Valid until the next call. */
struct span dump_input_fill(struct dump_input *in, size_t want);

/* Returns the byte that many places after the next one, or EOF. */
static inline int dump_input_peek(struct dump_input *in, size_t ahead)
{
	if (in->len - in->at <= ahead && dump_input_fill(in, ahead + 1).len <= ahead)
		return EOF;
	return in->data[in->at + ahead];
}

/* Consumes and returns the next byte, or EOF. */
static inline int dump_input_next(struct dump_input *in)
{
	int c = dump_input_peek(in, 0);

	if (c == '\n') {
		in->line++;
		in->line_end_crs = in->crs;
	}
	in->crs = c == '\r' ? in->crs + 1 : 0;
	in->at += c != EOF;
	return c;
}

#endif
