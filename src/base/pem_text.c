/* SPDX-License-Identifier: Apache-2.0 */
/* The text is a sequence of markers ("-----BEGIN X-----", "-----END X-----") and of the gaps between them. A marker may
 * be anywhere in a line. The gap between a BEGIN and its END is a body; any other gap is ignored unless it holds
 * encoded data.
 *
 * OpenSSL's reader is of no use here: it ignores a block that is not in canonical form, without an error. */
#include "base/pem_text.h"

#include "base/secret.h"
#include "base/text_hint.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define DASHES "-----"

enum { LABEL_MAX = 64, BASE64_RUN = 40 };

struct marker {
	const char *start, *end;
	bool begins;
	bool closed;  /* dashes follow the label */
	bool regular; /* it is in uppercase, and begins a line */
	char label[LABEL_MAX + 1];
};

void pem_skip(struct pem_skipped *skipped, size_t line, bool damaged, const char *fmt, ...)
{
	va_list args;

	if (skipped->n++ > 0 && (skipped->damaged || !damaged))
		return;
	skipped->damaged = damaged;
	skipped->line = line;
	va_start(args, fmt);
	vsnprintf(skipped->cause, sizeof skipped->cause, fmt, args);
	va_end(args);
}

/* ---- characters ---- */

static struct span between(const char *at, const char *end)
{
	return (struct span){ (const uint8_t *)at, (size_t)(end - at) };
}

static bool starts(const char *at, const char *end, const char *with)
{
	size_t len = strlen(with);

	return (size_t)(end - at) >= len && strncasecmp(at, with, len) == 0;
}

static bool is_base64(char c)
{
	return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '+' || c == '/' ||
	       c == '=';
}

static size_t count_lines(const char *at, const char *end)
{
	size_t n = 0;

	for (; at < end; at++)
		n += *at == '\n';
	return n;
}

/* The length of what may stand before a marker, and between the characters of base64. */
static size_t filler_len(const char *at, const char *end)
{
	if (*at == '\\')
		return end - at >= 2 && (at[1] == 'n' || at[1] == 'r' || at[1] == 't') ? 2 : 1;
	return *at == '>' || *at == '"' ? 1 : text_blank_len(between(at, end));
}

static void pass_gap(struct pem_text *text, const char *to)
{
	while (text->at < to) {
		size_t len = filler_len(text->at, to);

		text->line += *text->at == '\n';
		if (*text->at == '\n' || *text->at == '\r')
			text->prefix = 0;
		else if (len == 0 && text->prefix == 0)
			text->prefix = *text->at;
		text->at += len > 0 ? len : 1;
	}
}

static void pass_block(struct pem_text *text, const char *to)
{
	size_t lines = count_lines(text->at, to);

	if (lines > 0)
		text->prefix = 0;
	text->line += lines;
	text->at = to;
}

/* ---- markers ---- */

static bool read_marker(const char *at, const char *end, struct marker *m)
{
	bool begins = starts(at, end, DASHES "BEGIN ");
	const char *keyword = begins ? DASHES "BEGIN " : DASHES "END ", *label;
	size_t n = 0;

	if (!starts(at, end, keyword))
		return false;
	label = at + strlen(keyword);
	*m = (struct marker){ .start = at, .begins = begins, .regular = memcmp(at, keyword, strlen(keyword)) == 0 };
	for (; n < LABEL_MAX && label + n < end && isprint((uint8_t)label[n]) && !starts(label + n, end, DASHES); n++)
		m->label[n] = (char)toupper((uint8_t)label[n]);
	m->closed = starts(label + n, end, DASHES);
	m->end = m->closed ? label + n + strlen(DASHES) : label;
	return true;
}

/* Finds the first marker from `from` on. If there is none, m->start is `end`. */
static bool find_marker(const char *from, const char *end, struct marker *m)
{
	for (const char *at = from; at < end; at++)
		if (*at == '-' && read_marker(at, end, m)) {
			m->regular = m->regular && (at == from || at[-1] == '\n');
			return true;
		}
	*m = (struct marker){ .start = end, .end = end };
	return false;
}

/* ---- bodies ---- */

/* Header lines, such as "Proc-Type: 4,ENCRYPTED", have a colon. */
static const char *skip_headers(const char *body, const char *end)
{
	bool colon = false, content = false;

	for (const char *at = body; at < end; at++) {
		if (*at != '\n') {
			colon = colon || *at == ':';
			content = content || filler_len(at, end) == 0;
		} else if (content && !colon) {
			break;
		} else {
			body = at + 1;
			colon = content = false;
		}
	}
	return body;
}

/* Returns the first character that does not belong into base64, or NULL. */
static const char *pack(const char *at, const char *end, struct buf *packed)
{
	buf_reserve(packed, (size_t)(end - at) + 1);
	while (at < end) {
		size_t len = is_base64(*at) ? 0 : filler_len(at, end);

		if (len == 0 && !is_base64(*at))
			return at;
		if (len == 0)
			packed->data[packed->len++] = (uint8_t)*at;
		at += len > 0 ? len : 1;
	}
	return NULL;
}

static bool decode(const char *at, const char *end, struct arena *arena, struct span *out, const char **invalid)
{
	OWN_SECRET packed = { 0 };
	OWN_SECRET bytes = { 0 };

	*invalid = pack(at, end, &packed);
	if (*invalid != NULL || packed.len % 4 != 0)
		return false;
	buf_reserve(&bytes, packed.len + 4);
	if (!buf_unbase64(&bytes, (const char *)packed.data, packed.len, 0))
		return false;
	*out = (struct span){ arena_memdup(arena, bytes.data, bytes.len), bytes.len };
	return true;
}

bool pem_decode_base64(struct span text, struct arena *arena, struct span *out)
{
	const char *invalid;

	return text.len > 0 &&
	       decode((const char *)text.data, (const char *)text.data + text.len, arena, out, &invalid);
}

/* The text is at the BEGIN marker. */
static void skip_body(struct pem_text *text, const char *invalid)
{
	OWN_BUF what = { 0 };

	if (invalid == NULL) {
		pem_skip(&text->skipped, text->line, true, "the block's base64 lacks characters or has too many");
		return;
	}
	if (!text_explain_char(between(invalid, text->end), &what))
		buf_printf(&what, "'%c' is not a base64 character", isprint((uint8_t)*invalid) ? *invalid : '?');
	pem_skip(&text->skipped, text->line, true, "the block is damaged in line %zu: %s",
		 text->line + count_lines(text->at, invalid), buf_text(&what));
}

/* The text is at the BEGIN marker. `end` is NULL if the block has no END marker. */
static bool read_block(struct pem_text *text, const struct marker *begin, const struct marker *end, struct arena *arena,
		       struct pem_block *out)
{
	static const char encrypted[] = "4,ENCRYPTED";
	const char *invalid;

	if (text->prefix == '#') {
		pem_skip(&text->skipped, text->line, false, "the block is commented out");
	} else if (text->prefix != 0) { /* other parsers ignore such a block, so people disable one in this way */
		pem_skip(&text->skipped, text->line, true,
			 "other text precedes -----BEGIN; remove the text, or comment the block out with #");
	} else if (end == NULL) {
		pem_skip(&text->skipped, text->line, true, "the block has no END line; it may be truncated");
	} else if (!begin->closed || !end->closed) {
		pem_skip(&text->skipped, text->line, true, "the block's %s line is damaged",
			 begin->closed ? "END" : "BEGIN");
	} else if (strcmp(begin->label, end->label) != 0) {
		pem_skip(&text->skipped, text->line, true, "the block begins as %s and ends as %s", begin->label,
			 end->label);
	} else {
		*out = (struct pem_block){
			.type = arena_strdup(arena, begin->label),
			.line = text->line,
			.encrypted = memmem(begin->end, (size_t)(end->start - begin->end), encrypted,
					    sizeof encrypted - 1) != NULL,
			.irregular = !begin->regular || !end->regular,
		};
		if (decode(skip_headers(begin->end, end->start), end->start, arena, &out->der, &invalid) ||
		    out->encrypted)
			return true;
		skip_body(text, invalid);
	}
	return false;
}

/* ---- gaps ---- */

static bool is_base64_run(const char *at, const char *end, const char *start)
{
	for (size_t i = 0; i < BASE64_RUN; i++)
		if (at + i == end || !is_base64(at[i]))
			return false;
	return memcmp(at, start, strlen(start)) == 0;
}

/* A certificate without readable markers must not pass as a comment, or the file would be read only in part. */
static void check_gap(struct pem_text *text, const char *to)
{
	const char *cause = NULL, *at;

	for (at = text->at; at < to && cause == NULL; at++)
		if ((uint8_t)*at < '\t' || starts(at, to, "\xe2\xb4\xad\xe2\xb4\xad")) /* "----" read as UTF-16 */
			cause = "found NUL bytes, binary data or mixed encodings; save all parts as PEM in UTF-8";
		else if (is_base64_run(at, to, "MII") || is_base64_run(at, to, "MIG"))
			cause = "base64 data lacks its BEGIN and END lines, or their five hyphens were changed";
		else if (is_base64_run(at, to, "LS0tLS1CRUdJT"))
			cause = "a PEM block is base64-encoded once more; decode it with `base64 -d`";
	if (cause != NULL)
		pem_skip(&text->skipped, text->line + count_lines(text->at, at), true, "%s", cause);
}

struct pem_text pem_text(struct span text)
{
	const char *at = text.len == 0 ? "" : (const char *)text.data;

	return (struct pem_text){ .at = at, .end = at + text.len, .line = 1 };
}

bool pem_next(struct pem_text *text, struct arena *arena, struct pem_block *out)
{
	while (text->at < text->end) {
		struct marker first, second;
		bool found = find_marker(text->at, text->end, &first), ends, is_read;

		if (found && !first.begins) {
			pass_gap(text, first.start);
			pem_skip(&text->skipped, text->line, text->prefix != '#', "the END line has no BEGIN line");
			pass_block(text, first.end);
			continue;
		}
		check_gap(text, first.start);
		pass_gap(text, first.start);
		if (!found)
			break;
		ends = find_marker(first.end, text->end, &second) && !second.begins;
		is_read = read_block(text, &first, ends ? &second : NULL, arena, out);
		if (ends)
			pass_block(text, second.end);
		else
			pass_gap(text, second.start);
		if (is_read)
			return true;
	}
	return false;
}

void pem_write(struct buf *out, const char *type, struct span der)
{
	enum { LINE = 48 }; /* bytes: 64 characters */

	buf_printf(out, "-----BEGIN %s-----\n", type);
	for (size_t at = 0; at < der.len; at += LINE) {
		buf_base64(out, der.data + at, der.len - at < LINE ? der.len - at : LINE, 0);
		buf_put(out, '\n');
	}
	buf_printf(out, "-----END %s-----\n", type);
}
