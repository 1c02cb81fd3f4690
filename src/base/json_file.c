/* SPDX-License-Identifier: Apache-2.0 */
/* The parser tracks only offsets. After an error, the text is read again to find the line and the column. */
#include "base/json_file.h"

#include "base/io_source.h"
#include "base/memory.h"
#include "base/reason.h"
#include "base/text_file.h"
#include "base/text_hint.h"

#include <string.h>

enum { CONTEXT = 32 };

struct place {
	size_t line, column;
	uint8_t previous; /* the last character before the place that is not blank; 0: none */
	size_t previous_line;
	char head[CONTEXT + 1], here[CONTEXT + 1]; /* from the first character that is not blank, and from the place */
	size_t head_len, here_len;
};

static void pass(struct place *p, uint8_t c)
{
	if (c == '\n') {
		p->line++;
		p->column = 1;
		return;
	}
	p->column += (c & 0xc0) != 0x80;
	if (c != ' ' && c != '\t') {
		p->previous = c;
		p->previous_line = p->line;
	}
}

static struct place find_place(struct io_reader text, size_t offset)
{
	struct place p = { .line = 1, .column = 1 };
	uint8_t chunk[2048];
	size_t got, at = 0;

	while (p.here_len < CONTEXT && text.read(text.ctx, chunk, sizeof chunk, &got, NULL) == CODE_OK && got > 0)
		for (size_t i = 0; i < got && p.here_len < CONTEXT; i++, at++) {
			if (at < offset)
				pass(&p, chunk[i]);
			else
				p.here[p.here_len++] = (char)chunk[i];
			if (p.head_len < CONTEXT && (p.previous != 0 || at >= offset))
				p.head[p.head_len++] = (char)chunk[i];
		}
	explicit_bzero(chunk, sizeof chunk);
	return p;
}

static const char *format_of(const struct place *p)
{
	if (strncmp(p->head, "-----BEGIN", strlen("-----BEGIN")) == 0)
		return "PEM, not JSON";
	if (strncmp(p->head, "---", 3) == 0 || strncmp(p->head, "apiVersion:", strlen("apiVersion:")) == 0)
		return "YAML, not JSON";
	return p->head_len == 0 ? "empty" : text_foreign_format((struct span){ (const uint8_t *)p->head, p->head_len });
}

static void explain(const struct place *p, int reason, struct buf *out)
{
	const char *format = format_of(p);
	char c = p->here[0];

	if (format != NULL)
		buf_printf(out, "the file is %s", format);
	else if (p->here_len == 0)
		buf_puts(out, "the file is truncated, or a bracket or a quote is not closed");
	else if (text_explain_char((struct span){ (const uint8_t *)p->here, p->here_len }, out))
		return;
	else if (reason == REASON_JSON_STRING)
		buf_puts(out, "close the string, or write a line end as \\n and a tab as \\t");
	else if (reason == REASON_JSON_ESCAPE)
		buf_puts(out, "write a backslash as \\\\");
	else if (c == '#' || (c == '/' && (p->here[1] == '/' || p->here[1] == '*')))
		buf_puts(out, "JSON has no comments; remove the comment");
	else if ((c == ']' || c == '}') && p->previous == ',')
		buf_printf(out, "remove the trailing comma in line %zu", p->previous_line);
	else if (reason == REASON_JSON_TRAILING)
		buf_puts(out, "the file must contain one JSON document and nothing else");
	else if (c == '\'' || (c != ',' && reason == REASON_JSON_KEY))
		buf_puts(out, "keys and strings need double quotes");
	else if ((c == '"' || c == '{') && reason == REASON_JSON_COMMA)
		buf_printf(out, "a comma is missing in line %zu", p->previous_line);
}

static enum code add_place(const struct place *p, const char *name, struct buf *cause, struct err *err)
{
	return err_set(err, err->code, "%s (%s, line %zu, column %zu%s%s)", err->text, name, p->line, p->column,
		       cause->len > 0 ? ": " : "", buf_text(cause));
}

enum code json_file_syntax_error(struct io_reader text, const char *name, size_t offset, struct err *err)
{
	struct place place = find_place(text, offset);
	OWN_BUF cause = { 0 };

	explain(&place, err->reason, &cause);
	return add_place(&place, name, &cause, err);
}

size_t json_file_explain(struct span text, size_t offset, const struct err *err, struct buf *cause)
{
	struct place place = find_place(io_from_span(&text), offset);

	explain(&place, err->reason, cause);
	return place.line;
}

enum code json_file_value_error(struct io_reader text, const char *name, size_t offset, struct err *err)
{
	struct place place = find_place(text, offset);
	OWN_BUF cause = { 0 };

	return add_place(&place, name, &cause, err);
}

enum code json_file_parse(struct span text, const char *name, struct arena *arena, const struct json **out,
			  struct err *err)
{
	size_t offset;
	enum code rc;

	if (text.len > TEXT_FILE_MAX && name != NULL)
		memory_for_input(name);
	rc = json_parse_located((const char *)text.data, text.len, arena, out, &offset, err);
	if (text.len > TEXT_FILE_MAX && name != NULL)
		memory_for_input(NULL);
	if (rc != CODE_OK && name != NULL && err != NULL)
		json_file_syntax_error(io_from_span(&text), name, offset, err);
	return rc;
}
