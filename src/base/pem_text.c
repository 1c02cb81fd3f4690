/* SPDX-License-Identifier: Apache-2.0 */
/* The text is a sequence of markers ("-----BEGIN X-----", "-----END X-----") and of the gaps between them. A marker may
 * be anywhere in a line. The gap between a BEGIN and its END is a body; every other gap is searched for the remains of
 * a block.
 *
 * OpenSSL's reader is of no use here: it ignores a block that is not in canonical form, without an error. */
#include "base/pem_text.h"

#include "base/secret.h"
#include "base/text_hint.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { LABEL_MAX = 64, DASHES = 5, BLANKS_MAX = 8, BASE64_RUN = 40 };

struct marker {
	const char *start, *end;
	size_t line;
	bool begins, commented, regular;
	bool prefixed; /* other text precedes it in its line */
	bool closed;   /* dashes follow the label */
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

/* The length of a line end, which may be the \n of a JSON string or an environment variable. */
static size_t line_end_len(const char *at, const char *end)
{
	if (*at == '\\' && end - at >= 2 && (at[1] == 'n' || at[1] == 'r'))
		return 2;
	return *at == '\n' || *at == '\r';
}

static size_t count_lines(const char *at, const char *end)
{
	size_t n = 0;

	for (; at < end; at++)
		n += *at == '\n';
	return n;
}

static bool begins_comment(const char *at, const char *end)
{
	return *at == '#' || *at == ';' || starts(at, end, "//") || starts(at, end, "-- ") || starts(at, end, "<!--");
}

/* The length of a space, a literal \t, or the > that quotes a line. */
static size_t indent_len(const struct pem_text *text, const char *end)
{
	if (*text->at == '\\' && end - text->at >= 2 && text->at[1] == 't')
		return 2;
	if (*text->at > ' ' && *text->at < 0x7f)
		return *text->at == '>' && text->previous == 0;
	return text_blank_len(between(text->at, end));
}

/* A comment that begins a real line may contain a string, so a literal \n does not end that comment. */
static void advance(struct pem_text *text, const char *to)
{
	while (text->at < to) {
		size_t len = line_end_len(text->at, to);

		if (len == 1 || (len == 2 && (text->escaped || !text->in_comment))) {
			text->line += *text->at == '\n';
			text->previous = 0;
			text->in_comment = false;
			text->escaped = len == 2;
		} else if (len == 0) {
			len = indent_len(text, to);
			if (len == 0 && text->previous == 0)
				text->in_comment = begins_comment(text->at, to);
			if (len == 0)
				text->previous = *text->at;
		}
		text->at += len > 0 ? len : 1;
	}
}

/* ---- markers ---- */

static size_t dash_len(const char *at, const char *end)
{
	return at < end && (*at == '-' || (uint8_t)*at >= 0xe2) ? text_dash_len(between(at, end)) : 0;
}

static const char *skip_dashes(const char *at, const char *end)
{
	for (size_t len = dash_len(at, end); len > 0; len = dash_len(at, end))
		at += len;
	return at;
}

static const char *skip_blanks(const char *at, const char *end)
{
	for (int i = 0; i < BLANKS_MAX; i++)
		at += text_blank_len(between(at, end));
	return at;
}

/* A mail program may have wrapped the line within the label. */
static const char *read_label(const char *at, const char *end, char label[LABEL_MAX + 1])
{
	size_t n = 0;

	while (at < end && n < LABEL_MAX) {
		const char *word = skip_blanks(at, end);
		bool hyphen = *at == '-' && end - at > 1 && isupper((uint8_t)at[1]);

		if (word == end || !(isalnum((uint8_t)*word) || *word == '#' || *word == '.' || hyphen)) {
			at = dash_len(word, end) > 0 ? word : at;
			break;
		}
		if (word > at && n > 0 && n < LABEL_MAX - 1)
			label[n++] = ' ';
		label[n++] = (char)toupper((uint8_t)*word);
		at = word + 1;
	}
	label[n] = '\0';
	return at;
}

/* Names and prose have "BACK-END CERTIFICATE CA" or "--- Begin partner certificate ---". */
static bool is_prose(const struct marker *m, const char *keyword)
{
	if (keyword - m->start == 1 || (*m->start == '-' && m->start[1] == ' '))
		return true;
	return !isupper((uint8_t)keyword[1]) && (!m->closed || keyword[-1] == ' ' || count_lines(m->start, m->end) > 0);
}

/* A signed mail has OpenPGP's markers. A file may be truncated within a label. */
static bool is_pem_label(const struct marker *m, const char *keyword)
{
	static const char *const words[] = { "CERTIFICATE", " KEY", "PKCS", "CMS" };

	if (strncmp(m->label, "PGP ", 4) == 0 || is_prose(m, keyword))
		return false;
	for (size_t i = 0; i < sizeof words / sizeof words[0]; i++)
		if (strstr(m->label, words[i]) != NULL)
			return true;
	return (m->closed || m->begins) && keyword - m->start >= DASHES && keyword[-1] == '-' &&
	       isupper((uint8_t)keyword[1]);
}

/* `at` is the first of some dashes, and `keyword` follows them. */
static bool read_marker(const char *at, const char *keyword, const char *end, struct marker *m)
{
	const char *label, *dashes, *next;

	*m = (struct marker){ .start = at, .begins = starts(keyword, end, "BEGIN") };
	if (!m->begins && !starts(keyword, end, "END"))
		return false;
	label = keyword + strlen(m->begins ? "BEGIN" : "END");
	dashes = read_label(label, end, m->label);
	m->end = skip_dashes(dashes, end);
	m->closed = m->end > dashes;
	m->regular = keyword - at == DASHES && m->end - dashes == DASHES;
	if (!m->closed) /* the label has run into the body */
		m->end = label;
	next = m->end;
	if (m->closed && (starts(next, end, "BEGIN") || starts(next, end, "END "))) { /* the dashes belong to both */
		m->regular = keyword - at == DASHES && next - dashes == 2 * (ptrdiff_t)DASHES;
		m->end = m->regular ? dashes + DASHES : dashes;
	}
	return is_pem_label(m, keyword);
}

/* A block may be a value, or follow another block. Other parsers ignore a block after any text, so people disable one
 * with a word or a sign. The bytes that are not ASCII end a curly quote, a long dash or a byte-order mark. */
static bool may_precede_block(char c)
{
	return c == 0 || (uint8_t)c >= 0x80 || strchr("\"'`=,>|-", c) != NULL;
}

/* Moves to the next marker, or to the end. */
static bool seek_marker(struct pem_text *text, struct marker *m)
{
	for (const char *at = text->at; at < text->end;) {
		const char *after = skip_dashes(at, text->end);

		if (after > at && read_marker(at, skip_blanks(after, text->end), text->end, m)) {
			bool first = at == text->at || at[-1] == '\n';

			advance(text, at);
			m->line = text->line;
			m->commented = text->in_comment;
			m->prefixed = !may_precede_block(text->previous);
			m->regular = m->regular && first;
			return true;
		}
		at = after > at ? after : at + 1;
	}
	advance(text, text->end);
	return false;
}

static void pass_end_marker(struct pem_text *text, const struct marker *m)
{
	advance(text, m->end);
	text->previous = '-'; /* also if the next marker has taken the dashes */
}

/* ---- bodies ---- */

/* The length of what may stand between the characters of base64. */
static size_t filler_len(const char *at, const char *end)
{
	if (*at == '\\')
		return end - at >= 2 && (at[1] == 'n' || at[1] == 'r' || at[1] == 't') ? 2 : 1;
	if (end - at == 2 && starts(at, end, "- ")) /* OpenPGP escapes the END line; a diff marks all removed lines */
		return 2;
	return *at == '>' || *at == '|' || *at == '"' ? 1 : text_blank_len(between(at, end));
}

/* Header lines, such as "Proc-Type: 4,ENCRYPTED", have a colon. */
static const char *skip_headers(const char *body, const char *end)
{
	bool colon = false, content = false;

	for (const char *at = body; at < end;) {
		size_t len = line_end_len(at, end);

		if (len > 0 && content && !colon)
			break;
		if (len > 0) {
			body = at + len;
			colon = content = false;
		} else {
			len = filler_len(at, end);
			colon = colon || *at == ':';
			content = content || len == 0;
		}
		at += len > 0 ? len : 1;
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

/* Several encoded files may have been joined, so padding can occur in the middle. */
static bool decode(const char *at, const char *end, struct arena *arena, struct span *out, const char **invalid)
{
	OWN_SECRET packed = { 0 };
	OWN_SECRET bytes = { 0 };
	size_t from = 0;

	*invalid = pack(at, end, &packed);
	if (*invalid != NULL || packed.len % 4 != 0)
		return false;
	buf_reserve(&bytes, packed.len + 4);
	for (size_t to = 4; to <= packed.len; to += 4) {
		if (to < packed.len && packed.data[to - 1] != '=')
			continue;
		if (!buf_unbase64(&bytes, (const char *)packed.data + from, to - from, 0))
			return false;
		from = to;
	}
	*out = (struct span){ arena_memdup(arena, bytes.data, bytes.len), bytes.len };
	return true;
}

bool pem_decode_base64(struct span text, struct arena *arena, struct span *out)
{
	const char *invalid;

	return text.len > 0 &&
	       decode((const char *)text.data, (const char *)text.data + text.len, arena, out, &invalid);
}

static void skip_body(struct pem_text *text, const struct marker *begin, const char *invalid)
{
	OWN_BUF what = { 0 };

	if (invalid == NULL) {
		pem_skip(&text->skipped, begin->line, true, "the block's base64 lacks characters or has too many");
		return;
	}
	if (!text_explain_char(between(invalid, text->end), &what))
		buf_printf(&what, "'%c' is not a base64 character", isprint((uint8_t)*invalid) ? *invalid : '?');
	pem_skip(&text->skipped, begin->line, true, "the block is damaged in line %zu: %s",
		 begin->line + count_lines(begin->start, invalid), buf_text(&what));
}

/* The text is at the BEGIN marker, and continues after the block. */
static bool read_block(struct pem_text *text, const struct marker *begin, struct arena *arena, struct pem_block *out)
{
	static const char encrypted[] = "4,ENCRYPTED";
	const char *invalid;
	struct marker end;
	bool ends;

	advance(text, begin->end);
	ends = seek_marker(text, &end) && !end.begins;
	if (ends)
		pass_end_marker(text, &end);
	if (begin->commented) {
		pem_skip(&text->skipped, begin->line, false, "the block is commented out");
	} else if (begin->prefixed) {
		pem_skip(&text->skipped, begin->line, true,
			 "other text precedes -----BEGIN; remove the text, or comment the block out with #");
	} else if (!ends) {
		pem_skip(&text->skipped, begin->line, true, "the block has no END line; it may be truncated");
	} else if (!begin->closed || !end.closed) {
		pem_skip(&text->skipped, begin->line, true, "the block's %s line is damaged",
			 begin->closed ? "END" : "BEGIN");
	} else if (strcmp(begin->label, end.label) != 0) {
		pem_skip(&text->skipped, begin->line, true, "the block begins as %s and ends as %s", begin->label,
			 end.label);
	} else {
		*out = (struct pem_block){
			.type = arena_strdup(arena, begin->label),
			.line = begin->line,
			.encrypted = memmem(begin->end, (size_t)(end.start - begin->end), encrypted,
					    sizeof encrypted - 1) != NULL,
			.irregular = !begin->regular || !end.regular,
		};
		if (decode(skip_headers(begin->end, end.start), end.start, arena, &out->der, &invalid) ||
		    out->encrypted)
			return true;
		skip_body(text, begin, invalid);
	}
	return false;
}

/* ---- gaps ---- */

static bool is_base64_run(const char *at, const char *end)
{
	for (size_t i = 0; i < BASE64_RUN; i++)
		if (at + i == end || !is_base64(at[i]))
			return false;
	return true;
}

/* Finds a certificate or a key that has no markers. */
static void check_gap(struct pem_text *text, const char *from, size_t line, const char *to)
{
	static const struct {
		const char *start, *cause;
		bool base64;
	} remains[] = {
		{ "MII", "base64 data lacks its BEGIN and END lines", true },
		{ "MIG", "base64 data lacks its BEGIN and END lines", true },
		{ "LS0tLS1CRUdJT", "a PEM block is base64-encoded once more; decode it with `base64 -d`", true },
		{ "\x30\x82", "DER data is mixed with text; convert it with `openssl x509 -inform der`", false },
		{ "\x1f\x8b", "gzip data is mixed with text; decompress each file before you join them", false },
		{ "\xe2\xb4\xad\xe2\xb4\xad", "UTF-8 text was appended to a UTF-16 file; save all parts as UTF-8",
		  false },
	};

	for (const char *at = from; at < to; line += *at++ == '\n')
		for (size_t i = 0; i < sizeof remains / sizeof remains[0]; i++) {
			size_t len = *at == remains[i].start[0] ? strlen(remains[i].start) : 0;

			if (len > 0 && (size_t)(to - at) >= len && memcmp(at, remains[i].start, len) == 0 &&
			    (!remains[i].base64 || is_base64_run(at, to))) {
				pem_skip(&text->skipped, line, true, "%s", remains[i].cause);
				return;
			}
		}
}

struct pem_text pem_text(struct span text)
{
	const char *at = text.len == 0 ? "" : (const char *)text.data;

	return (struct pem_text){ .at = at, .end = at + text.len, .line = 1 };
}

bool pem_next(struct pem_text *text, struct arena *arena, struct pem_block *out)
{
	while (text->at < text->end) {
		const char *from = text->at;
		size_t line = text->line;
		struct marker m;
		bool found = seek_marker(text, &m);

		if (found && !m.begins) {
			pem_skip(&text->skipped, m.line, !m.commented, "the END line has no BEGIN line");
			pass_end_marker(text, &m);
			continue;
		}
		check_gap(text, from, line, text->at);
		if (found && read_block(text, &m, arena, out))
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
