/* SPDX-License-Identifier: Apache-2.0 */
/* source -> gunzip -> raw -> characters -> clean -> caller
 *
 * The first HEAD bytes decide the encoding. Bytes that may be the padding at the end stay in `clean`, after `ready`,
 * until other text follows them. */
#include "base/text_stream.h"

#include "base/arena.h"
#include "base/gotext.h"
#include "base/gunzip.h"
#include "base/text_hint.h"

#include <stdlib.h>
#include <string.h>

enum {
	CHUNK = 16 << 10,
	HEAD = 512,
	BINARY_WITHIN = 64, /* DER and database files have a control character this early */
	PADDING_MAX = 64 << 10,
	SHRINK_MAX = 16, /* a blank line in UTF-32 with CR CR LF shrinks to a twelfth */
	CHAR_MAX_BYTES = 4,
	CTRL_Z = 0x1a,
	BOM = 0xfeff,
};

struct text_stream {
	struct gunzip *source;
	const char *name;
	enum text_mode mode;
	bool detected, ended, binary, big_endian;
	size_t unit; /* bytes in a code unit: 1, 2 or 4 */
	size_t line;
	bool mid_line, started;
	size_t pending_cr; /* CRs that are one line end if an LF follows, as in CR CR LF */
	uint64_t n_read, n_delivered;
	struct buf clean;
	size_t taken, ready; /* offsets in `clean` */
	size_t at, len;      /* the unread part of `raw` */
	uint8_t raw[CHUNK];
};

struct text_stream *text_stream_new(struct io_reader source, const char *name, enum text_mode mode)
{
	struct text_stream *s = xcalloc(1, sizeof *s);

	s->source = gunzip_new(source, name);
	s->name = name;
	s->mode = mode;
	s->unit = s->line = 1;
	buf_reserve(&s->clean, (size_t)2 * CHUNK); /* growing it would leave copies of a private key behind */
	return s;
}

void text_stream_free(struct text_stream *s)
{
	gunzip_free(s->source);
	explicit_bzero(s->clean.data, s->clean.cap);
	buf_done(&s->clean);
	explicit_bzero(s, sizeof *s);
	free(s);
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
		s->n_read += got;
		s->ended = got == 0;
	}
	return CODE_OK;
}

static bool is_space(uint32_t c)
{
	return c == ' ' || (c >= '\t' && c <= '\r');
}

static bool is_padding(uint32_t c)
{
	return c == '\0' || c == CTRL_Z;
}

static bool is_ascii_text(uint8_t c)
{
	return is_space(c) || (c > ' ' && c < 0x7f);
}

/* Binary data has an early control character that is not a part of the padding at the end. */
static bool is_binary(const uint8_t *head, size_t len)
{
	bool padded = false;

	for (size_t i = 0; i < len && (i < BINARY_WITHIN || padded); i++) {
		if (is_padding(head[i]))
			padded = true;
		else if (!is_space(head[i]) && (padded || head[i] < '\t'))
			return true;
	}
	return false;
}

static enum code detect(struct text_stream *s, struct err *err)
{
	static const struct {
		const char *mark;
		size_t unit;
		bool big_endian;
	} marks[] = { { "\xff\xfe\0\0", 4, false },
		      { "\0\0\xfe\xff", 4, true },
		      { "\xff\xfe", 2, false },
		      { "\xfe\xff", 2, true } };
	const uint8_t *head = s->raw;
	const char *archive;

	TRY(fill(s, HEAD, err));
	archive = text_archive_format((struct span){ head, s->len });
	if (archive != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "read %s: the file is %s", s->name, archive);
	s->detected = true;
	for (size_t i = 0; i < sizeof marks / sizeof marks[0]; i++)
		if (s->len >= marks[i].unit && memcmp(head, marks[i].mark, marks[i].unit) == 0) {
			s->unit = marks[i].unit;
			s->big_endian = marks[i].big_endian;
			return CODE_OK;
		}
	for (size_t low = 0; low < 2 && s->len >= 4; low++)
		if (is_ascii_text(head[low]) && is_ascii_text(head[2 + low]) && head[1 - low] == 0 &&
		    head[3 - low] == 0) {
			s->unit = 2;
			s->big_endian = low == 1;
			return CODE_OK;
		}
	s->binary = is_binary(head, s->len < HEAD ? s->len : HEAD);
	return CODE_OK;
}

static uint32_t take_unit(struct text_stream *s)
{
	uint32_t value = 0;

	for (size_t i = 0; i < s->unit; i++)
		value = value << 8 | s->raw[s->at + (s->big_endian ? i : s->unit - 1 - i)];
	s->at += s->unit;
	return value;
}

/* Takes one character of UTF-16 or UTF-32, or one byte or byte-order mark of any other text. */
static bool take_char(struct text_stream *s, uint32_t *c)
{
	size_t left = s->len - s->at;

	if (s->unit == 1) {
		bool mark = s->raw[s->at] == 0xef && left >= 3 && memcmp(s->raw + s->at, "\xef\xbb\xbf", 3) == 0;

		*c = mark ? BOM : s->raw[s->at];
		s->at += mark ? 3 : 1;
		return true;
	}
	if (left < s->unit) { /* a shell may have appended a newline */
		*c = s->raw[s->at++];
		return is_space(*c) || is_padding(*c);
	}
	*c = take_unit(s);
	if (s->unit == 2 && *c >= 0xd800 && *c < 0xdc00 && left >= 4) {
		uint32_t low = take_unit(s);

		*c = 0x10000 + ((*c - 0xd800) << 10) + (low - 0xdc00);
		return low >= 0xdc00 && low < 0xe000;
	}
	return *c <= 0x10ffff && (*c < 0xd800 || *c > 0xdfff);
}

static void put(struct text_stream *s, uint32_t c)
{
	bool held = is_padding(c) || (s->ready < s->clean.len && is_space(c));

	if (c < 0x80 || (s->unit == 1 && c != BOM))
		buf_put(&s->clean, (uint8_t)c);
	else
		go_put_rune(&s->clean, c);
	if (!held || s->clean.len - s->ready > PADDING_MAX)
		s->ready = s->clean.len;
	s->line += c == '\n';
	s->mid_line = c != '\n';
	s->started = true;
}

static void flush_cr(struct text_stream *s)
{
	for (; s->pending_cr > 0; s->pending_cr--)
		put(s, '\n');
}

static void add_char(struct text_stream *s, uint32_t c)
{
	if (c == '\r' && s->mode == TEXT_LINES) {
		if (s->pending_cr == HEAD)
			flush_cr(s);
		s->pending_cr++;
		return;
	}
	if (c == '\n')
		s->pending_cr = 0;
	flush_cr(s);
	if (c != BOM || (s->mode == TEXT_LINES ? s->mid_line : s->started))
		put(s, c);
}

/* Copies a run of bytes that add_char would neither change nor hold back. Returns false if there is no such run. */
static bool copy_run(struct text_stream *s)
{
	const uint8_t *start = s->raw + s->at, *end = s->raw + s->len, *at = start;

	if (s->unit != 1 || s->pending_cr > 0 || s->ready < s->clean.len)
		return false;
	while (at < end && ((*at >= ' ' && *at < 0x80) || *at == '\t'))
		at++;
	if (at == start)
		return false;
	buf_append(&s->clean, start, (size_t)(at - start));
	s->at += (size_t)(at - start);
	s->ready = s->clean.len;
	s->mid_line = s->started = true;
	return true;
}

/* Converts the next chunk. A character is left for the next call if its last bytes may not have been read yet. */
static enum code convert(struct text_stream *s, struct err *err)
{
	/* Callers limit only the clean text, and a small gzip file can hold a gigabyte of what is removed. */
	if (s->n_read / SHRINK_MAX > s->n_delivered + PADDING_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "read %s: the file consists mostly of byte-order marks or carriage returns", s->name);
	buf_consume(&s->clean, s->taken);
	s->taken = s->ready = 0;
	TRY(fill(s, CHAR_MAX_BYTES, err));
	if (s->binary) {
		buf_append(&s->clean, s->raw, s->len);
		s->at = s->ready = s->len;
	}
	while (s->len - s->at >= (s->ended ? 1 : CHAR_MAX_BYTES)) {
		uint32_t c;

		if (copy_run(s))
			continue;
		if (!take_char(s, &c))
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"read %s: line %zu: the file begins as UTF-%zu, but is truncated or continues in "
				"another encoding; save it as UTF-8",
				s->name, s->line + s->pending_cr, s->unit * 8);
		add_char(s, c);
	}
	if (s->ended)
		flush_cr(s);
	return CODE_OK;
}

enum code text_stream_read(void *stream, void *out, size_t room, size_t *got, struct err *err)
{
	struct text_stream *s = stream;

	if (!s->detected)
		TRY(detect(s, err));
	while (s->taken == s->ready && (!s->ended || s->at < s->len))
		TRY(convert(s, err));
	*got = s->ready - s->taken < room ? s->ready - s->taken : room;
	memcpy(out, s->clean.data + s->taken, *got);
	s->taken += *got;
	s->n_delivered += *got;
	return CODE_OK;
}
