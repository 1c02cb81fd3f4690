/* SPDX-License-Identifier: Apache-2.0 */
/* A streaming JSON encoder (RFC 8259). Its output is signed, hashed and compared with SPIRE's, so the bytes that it
 * writes for a value must not change. Every key and every string passes through put_string. */
#include "base/json_writer.h"

#include "base/gotext.h"
#include "base/utf8.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>

static bool is_plain(char c)
{
	return (uint8_t)c >= ' ' && (uint8_t)c < 0x80 && c != '"' && c != '\\' && c != '<' && c != '>' && c != '&';
}

/* Writes the first character of `text`, which is not plain ASCII. Returns the number of bytes consumed. */
static size_t put_special(struct buf *out, const char *text, size_t len)
{
	static const char named[] = "\b\f\n\r\t\"\\", names[] = "bfnrt\"\\";
	const char *found = memchr(named, text[0], sizeof named - 1);
	uint32_t rune = 0xfffd;
	size_t size = utf8_next(text, len, &rune);

	if (found != NULL)
		buf_append(out, (char[]){ '\\', names[found - named] }, 2);
	else if (size <= 1 || rune == 0x2028 || rune == 0x2029)
		buf_printf(out, "\\u%04x", rune);
	else
		buf_append(out, text, size);
	return size > 0 ? size : 1;
}

static void put_string(struct buf *out, const char *text, size_t len)
{
	const char *end = text + (len == SIZE_MAX ? strlen(text) : len);

	buf_put(out, '"');
	while (text < end) {
		const char *run = text;

		while (text < end && is_plain(*text))
			text++;
		buf_append(out, run, (size_t)(text - run));
		if (text < end)
			text += put_special(out, text, (size_t)(end - text));
	}
	buf_put(out, '"');
}

static void put_value(struct buf *out, const struct json_token *token)
{
	switch (token->kind) {
	case J_KIND_STRING:
	case J_KIND_OPTIONAL:
		if (token->text == NULL)
			buf_puts(out, "null");
		else
			put_string(out, token->text, token->n);
		break;
	case J_KIND_STRINGS:
		buf_put(out, '[');
		for (size_t i = 0; i < token->n; i++)
			json_write(out, J_STR(NULL, token->texts[i]));
		buf_put(out, ']');
		break;
	case J_KIND_SIGNED:
	case J_KIND_UNSIGNED:
		buf_printf(out, token->kind == J_KIND_SIGNED ? "%" PRId64 : "%" PRIu64, token->n);
		break;
	case J_KIND_REAL:
		buf_printf(out, isfinite(token->real) ? token->text : "null", token->real);
		break;
	case J_KIND_BASE64:
	case J_KIND_BASE64URL:
		buf_put(out, '"');
		buf_base64(out, token->bytes, token->n, token->kind == J_KIND_BASE64URL);
		buf_put(out, '"');
		break;
	default:
		buf_puts(out, token->text);
	}
}

static bool is_omitted(const struct json_token *token)
{
	return (token->kind == J_KIND_OPTIONAL || token->kind == J_KIND_RAW) &&
	       (token->text == NULL || token->text[0] == '\0');
}

void json_write_tokens(struct buf *out, const struct json_token *tokens, size_t n)
{
	for (const struct json_token *token = tokens; token < tokens + n; token++) {
		if (token->kind == J_KIND_SKIP) {
			token += token->n;
		} else if (token->kind == J_KIND_END) {
			buf_put(out, (uint8_t)token->n);
		} else if (!is_omitted(token)) {
			if (out->len > 0 && strchr("{[:,\n", out->data[out->len - 1]) == NULL)
				buf_put(out, ',');
			if (token->key != NULL) {
				put_string(out, token->key, SIZE_MAX);
				buf_put(out, ':');
			}
			put_value(out, token);
		}
	}
}

const char *json_tokens_text(struct arena *arena, const struct json_token *tokens, size_t n)
{
	OWN_BUF out = { 0 };

	json_write_tokens(&out, tokens, n);
	return arena_strdup(arena, buf_text(&out));
}

void json_indent(struct buf *out, struct span compact, const char *indent)
{
	size_t depth = 0;
	uint8_t previous = 0; /* the first byte of the previous token */

	for (size_t at = 0, len; at < compact.len; at += len) {
		const uint8_t *token = compact.data + at;
		bool opened = previous == '{' || previous == '[', closes = *token == '}' || *token == ']';

		for (len = 1; *token == '"' && token[len] != '"';)
			len += token[len] == '\\' ? 2 : 1;
		len += *token == '"';
		depth = depth + opened - closes;
		if (previous == ',' || opened != closes) { /* an empty object or array stays on one line */
			buf_put(out, '\n');
			for (size_t i = 0; i < depth; i++)
				buf_puts(out, indent);
		}
		buf_append(out, token, len);
		if (*token == ':')
			buf_put(out, ' ');
		previous = *token;
	}
}

void json_escape_for_terminal(struct buf *out, size_t from)
{
	OWN_BUF rest = { 0 };

	while (from < out->len && out->data[from] < 0x7f)
		from++;
	if (from == out->len)
		return;
	buf_append(&rest, out->data + from, out->len - from);
	out->len = from;
	for (size_t at = 0, size; at < rest.len; at += size) {
		uint32_t rune;

		size = go_decode_rune((const char *)rest.data + at, rest.len - at, &rune);
		if (utf8_prints(rune))
			buf_append(out, rest.data + at, size);
		else
			buf_printf(out, "\\u%04x", rune);
	}
}
