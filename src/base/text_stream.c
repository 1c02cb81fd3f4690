/* SPDX-License-Identifier: Apache-2.0 */
/* source -> gunzip -> raw -> clean -> caller */
#include "base/text_stream.h"

#include "base/arena.h"
#include "base/gunzip.h"
#include "base/text_hint.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>
#include <unistr.h>

enum { CHUNK = 16 << 10, HEAD = 512, CHAR_MAX_BYTES = 4 };

/* The buffers may hold a private key. They never grow, so no copy of it stays behind. */
struct text_stream {
	struct gunzip *source;
	const char *name;
	enum text_mode mode;
	enum { UNKNOWN, BYTES, UTF16_LE, UTF16_BE } encoding;
	bool ended, after_cr;
	size_t line;
	size_t at, len;      /* the unread part of `raw` */
	size_t taken, ready; /* the unread part of `clean` */
	uint8_t raw[CHUNK];
	uint16_t units[CHUNK / 2];
	uint8_t clean[2 * CHUNK]; /* a unit of UTF-16 becomes at most three bytes */
};

struct text_stream *text_stream_new(struct io_reader source, const char *name, enum text_mode mode)
{
	struct text_stream *s = xcalloc(1, sizeof *s);

	s->source = gunzip_new(source, name);
	s->name = name;
	s->mode = mode;
	s->line = 1;
	return s;
}

void text_stream_free(struct text_stream *s)
{
	gunzip_free(s->source);
	explicit_bzero(s, sizeof *s);
	free(s);
}

bool text_is_der(struct span head)
{
	const uint8_t *b = head.data;

	return head.len > 4 && b[0] == 0x30 && ((b[1] >= 0x80 && b[1] <= 0x84) || b[2] == 0x02 || b[4] == 0x06);
}

/* Makes `want` bytes available, unless the source ends first. */
static enum code fill(struct text_stream *s, size_t want, struct err *err)
{
	memmove(s->raw, s->raw + s->at, s->len - s->at);
	s->len -= s->at;
	s->at = 0;
	while (s->len < want && !s->ended) {
		size_t got;

		TRY(gunzip_read(s->source, s->raw + s->len, CHUNK - s->len, &got, err));
		s->len += got;
		s->ended = got == 0;
	}
	return CODE_OK;
}

static bool skip_mark(struct text_stream *s, const char *mark)
{
	if (s->len < strlen(mark) || memcmp(s->raw, mark, strlen(mark)) != 0)
		return false;
	s->at = strlen(mark);
	return true;
}

static enum code read_head(struct text_stream *s, struct err *err)
{
	const char *archive;

	TRY(fill(s, HEAD, err));
	archive = text_archive_format((struct span){ s->raw, s->len });
	if (archive != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "read %s: the file is %s", s->name, archive);
	if (text_is_der((struct span){ s->raw, s->len }))
		s->mode = TEXT_EXACT;
	skip_mark(s, "\xef\xbb\xbf");
	s->encoding = skip_mark(s, "\xff\xfe") ? UTF16_LE : skip_mark(s, "\xfe\xff") ? UTF16_BE : BYTES;
	return CODE_OK;
}

/* Converts the valid units at the start of `raw`. The next call completes a character that the chunk has split. */
static enum code decode_utf16(struct text_stream *s, struct err *err)
{
	size_t n = s->len / 2;
	const uint16_t *invalid;

	memcpy(s->units, s->raw, 2 * n);
	for (size_t i = 0; i < n; i++)
		s->units[i] = s->encoding == UTF16_BE ? be16toh(s->units[i]) : le16toh(s->units[i]);
	invalid = u16_check(s->units, n);
	if (invalid != NULL)
		n = (size_t)(invalid - s->units);
	if (n == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "read %s: line %zu: the file begins as UTF-16, but is truncated or continues in "
			       "another encoding; save it as UTF-8",
			       s->name, s->line);
	s->ready = sizeof s->clean;
	u16_to_u8(s->units, n, s->clean, &s->ready);
	s->at = 2 * n;
	return CODE_OK;
}

static void convert_line_ends(struct text_stream *s)
{
	size_t n = 0;

	for (size_t i = 0; i < s->ready; i++) {
		uint8_t c = s->clean[i];
		bool repeats = s->after_cr && c == '\n';

		s->after_cr = c == '\r' && s->mode == TEXT_LINES;
		if (!repeats) {
			s->clean[n] = s->after_cr ? '\n' : c;
			s->line += s->clean[n++] == '\n';
		}
	}
	s->ready = n;
}

static enum code convert(struct text_stream *s, struct err *err)
{
	s->taken = s->ready = 0;
	TRY(fill(s, CHAR_MAX_BYTES, err));
	if (s->encoding == BYTES || s->len == 0) {
		memcpy(s->clean, s->raw, s->len);
		s->at = s->ready = s->len;
	} else {
		TRY(decode_utf16(s, err));
	}
	convert_line_ends(s);
	return CODE_OK;
}

enum code text_stream_read(void *stream, void *out, size_t room, size_t *got, struct err *err)
{
	struct text_stream *s = stream;

	if (s->encoding == UNKNOWN)
		TRY(read_head(s, err));
	while (s->taken == s->ready && (!s->ended || s->at < s->len))
		TRY(convert(s, err));
	*got = s->ready - s->taken < room ? s->ready - s->taken : room;
	memcpy(out, s->clean + s->taken, *got);
	s->taken += *got;
	return CODE_OK;
}
