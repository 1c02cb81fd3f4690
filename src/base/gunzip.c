/* SPDX-License-Identifier: Apache-2.0 */
/* z.next_in and z.avail_in describe the unread part of `input`, whether or not the source is compressed. */
#include "base/gunzip.h"

#include "base/arena.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <zlib.h>

enum { CHUNK = 16 << 10, GZIP_ONLY = 16 + MAX_WBITS };

struct gunzip {
	struct io_reader source;
	const char *name;
	enum { UNKNOWN, PLAIN, IN_MEMBER, AFTER_MEMBER } state;
	bool ended; /* the source is at its end; a terminal would block if it were read again */
	z_stream z;
	uint8_t input[CHUNK];
};

bool gunzip_applies(struct span head)
{
	return head.len >= 2 && head.data[0] == 0x1f && head.data[1] == 0x8b;
}

struct gunzip *gunzip_new(struct io_reader source, const char *name)
{
	struct gunzip *s = xcalloc(1, sizeof *s);

	s->source = source;
	s->name = name;
	s->z.next_in = s->input;
	return s;
}

void gunzip_free(struct gunzip *s)
{
	if (s->state == IN_MEMBER || s->state == AFTER_MEMBER)
		inflateEnd(&s->z);
	explicit_bzero(s, sizeof *s); /* the data may be a private key */
	free(s);
}

/* Makes `want` bytes available, unless the source ends first. */
static enum code fill(struct gunzip *s, size_t want, struct err *err)
{
	while (s->z.avail_in < want && !s->ended) {
		size_t got;

		memmove(s->input, s->z.next_in, s->z.avail_in);
		s->z.next_in = s->input;
		TRY(s->source.read(s->source.ctx, s->input + s->z.avail_in, CHUNK - s->z.avail_in, &got, err));
		s->z.avail_in += (uInt)got;
		s->ended = got == 0;
	}
	return CODE_OK;
}

static bool at_member(const struct gunzip *s)
{
	return gunzip_applies((struct span){ s->z.next_in, s->z.avail_in });
}

static enum code detect(struct gunzip *s, struct err *err)
{
	TRY(fill(s, 2, err));
	s->state = at_member(s) ? IN_MEMBER : PLAIN;
	if (s->state == IN_MEMBER && inflateInit2(&s->z, GZIP_ONLY) != Z_OK)
		out_of_memory(0);
	return CODE_OK;
}

static enum code read_plain(struct gunzip *s, void *out, size_t room, size_t *got, struct err *err)
{
	TRY(fill(s, 1, err));
	*got = s->z.avail_in < room ? s->z.avail_in : room;
	memcpy(out, s->z.next_in, *got);
	s->z.next_in += *got;
	s->z.avail_in -= (uInt)*got;
	return CODE_OK;
}

/* Moves to the next member, if there is one. Tapes and shells pad a file with zeros or a newline. */
static enum code next_member(struct gunzip *s, struct err *err)
{
	for (;; s->z.next_in++, s->z.avail_in--) {
		TRY(fill(s, 2, err));
		if (s->z.avail_in == 0)
			return CODE_OK;
		if (*s->z.next_in != '\0' && *s->z.next_in != '\n' && *s->z.next_in != '\r')
			break;
	}
	if (!at_member(s) || inflateReset(&s->z) != Z_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "read %s: other data follows the gzip data", s->name);
	s->state = IN_MEMBER;
	return CODE_OK;
}

static enum code inflate_some(struct gunzip *s, struct err *err)
{
	int status;

	TRY(fill(s, 1, err));
	status = inflate(&s->z, Z_NO_FLUSH);
	if (status == Z_BUF_ERROR)
		return err_set(err, CODE_INVALID_ARGUMENT, "read %s: the gzip data is truncated", s->name);
	if (status != Z_OK && status != Z_STREAM_END)
		return err_set(err, CODE_INVALID_ARGUMENT, "read %s: the gzip data is damaged (%s)", s->name,
			       s->z.msg != NULL ? s->z.msg : zError(status));
	if (status == Z_STREAM_END)
		s->state = AFTER_MEMBER;
	return CODE_OK;
}

enum code gunzip_read(void *stream, void *out, size_t room, size_t *got, struct err *err)
{
	struct gunzip *s = stream;

	if (s->state == UNKNOWN)
		TRY(detect(s, err));
	if (s->state == PLAIN)
		return read_plain(s, out, room, got, err);
	s->z.next_out = out;
	s->z.avail_out = room < UINT_MAX ? (uInt)room : UINT_MAX;
	while (s->z.next_out == out && room > 0) {
		if (s->state == AFTER_MEMBER)
			TRY(next_member(s, err));
		if (s->state == AFTER_MEMBER)
			break;
		TRY(inflate_some(s, err));
	}
	*got = (size_t)(s->z.next_out - (uint8_t *)out);
	return CODE_OK;
}
