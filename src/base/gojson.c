/* SPDX-License-Identifier: Apache-2.0 */
/* A scanner that goes through the bytes once, with the containers that are open on a stack of its own.
 *
 *     value ----> after_value ----> (',') value | (']' '}') close ----> after_value ...
 *
 * Go ends its scanner by feeding it a blank: what a blank breaks (a number, a literal) is reported as that blank, the
 * rest as `unexpected end of JSON input`. So the end of the input reads as ' ' here.
 *
 * A long input comes through a window that holds what is being read and AHEAD bytes more, which is what an escape needs
 * with its other half. */
#include "base/gojson.h"

#include "base/gotext.h"
#include "base/reason.h"
#include "base/span_text.h"

#include <string.h>

struct frame {
	struct json *value; /* an array or an object */
	struct json **tail; /* where its next item goes */
};

enum { AHEAD = 16, WINDOW = 64 << 10 };

struct scan {
	const uint8_t *at, *end;
	const uint8_t *token;             /* the number that is being read: it stays in the window; NULL: none */
	const struct io_reader *source;   /* of what follows `end`; NULL: nothing */
	const uint8_t *start;             /* of the input or the window, */
	size_t before;                    /* and the bytes of input before that */
	struct buf window;
	enum code broken; /* the source could not be read on: */
	struct err why;
	struct arena *arena;            /* of what comes next */
	struct arena *whole;            /* of what lives as long as the answer */
	const struct json_items *items; /* NULL: all goes into the tree */
	struct json *list;              /* the open array whose items are handed out */
	struct err *err;
	struct frame *frames; /* the open containers */
	size_t depth, cap;
	struct json *root;
	const char *name; /* of the member whose value comes next */
	uint32_t name_len;
};

static uint8_t lower(uint8_t c)
{
	return c >= 'A' && c <= 'Z' ? c | 0x20 : c;
}

static bool same_name(const struct json *member, const char *name, size_t len, bool fold)
{
	if (member->name_len != len)
		return false;
	if (!fold)
		return memcmp(member->name, name, len) == 0;
	for (size_t i = 0; i < len; i++)
		if (lower((uint8_t)member->name[i]) != lower((uint8_t)name[i]))
			return false;
	return true;
}

static size_t offset_of(const struct scan *s)
{
	return s->before + (size_t)(s->at - s->start);
}

static enum code unexpected_end(struct scan *s)
{
	return err_because(s->err, CODE_INVALID_ARGUMENT, REASON_JSON_TRUNCATED, "unexpected end of JSON input");
}

/* `invalid character 'x' <context>`: the byte as Go quotes it, a byte above 0x7F as the Latin-1 character. */
static enum code invalid(struct scan *s, uint8_t c, int reason, const char *context)
{
	OWN_BUF byte = { 0 };
	OWN_BUF quoted = { 0 };

	if (c == '\'')
		buf_puts(&quoted, "'\\''");
	else if (c == '"')
		buf_puts(&quoted, "'\"'");
	else {
		go_put_rune(&byte, c);
		go_quote_bytes(&quoted, (const char *)byte.data, byte.len);
		quoted.data[0] = quoted.data[quoted.len - 1] = '\'';
	}
	return err_because(s->err, CODE_INVALID_ARGUMENT, reason, "invalid character %s %s", buf_text(&quoted),
			   context);
}

/* More of the source behind what is left of the window. */
static void refill(struct scan *s)
{
	const uint8_t *keep = s->token != NULL ? s->token : s->at;
	size_t left = (size_t)(s->end - keep), before = (size_t)(s->at - keep), got = 0;

	s->before += (size_t)(keep - s->start);
	if (left > 0)
		memmove(s->window.data, keep, left);
	s->window.len = left;
	do {
		buf_reserve(&s->window, WINDOW);
		s->broken = s->source->read(s->source->ctx, s->window.data + s->window.len, WINDOW, &got, &s->why);
		if (s->broken != CODE_OK || got == 0)
			s->source = NULL;
		else
			s->window.len += got;
	} while (s->source != NULL && s->window.len - before < AHEAD);
	s->start = s->window.data;
	s->at = s->window.data + before;
	s->end = s->window.data + s->window.len;
	if (s->token != NULL)
		s->token = s->window.data;
}

static inline void look_ahead(struct scan *s)
{
	if (s->source != NULL && s->end - s->at < AHEAD)
		refill(s);
}

static uint8_t peek(struct scan *s)
{
	look_ahead(s);
	return s->at < s->end ? *s->at : ' ';
}

static void skip_space(struct scan *s)
{
	for (look_ahead(s); s->at < s->end && (*s->at == ' ' || *s->at == '\t' || *s->at == '\n' || *s->at == '\r');
	     look_ahead(s))
		s->at++;
}

static enum code digits(struct scan *s, const char *context)
{
	if (!is_digit(peek(s)))
		return invalid(s, peek(s), 0, context);
	while (is_digit(peek(s)))
		s->at++;
	return CODE_OK;
}

static enum code scan_number(struct scan *s, struct json *value)
{
	s->token = s->at;
	value->kind = JSON_NUMBER;
	if (*s->at == '-')
		s->at++;
	if (peek(s) == '0')
		s->at++;
	else
		TRY(digits(s, "in numeric literal"));
	if (peek(s) == '.') {
		s->at++;
		TRY(digits(s, "after decimal point in numeric literal"));
	}
	if (peek(s) == 'e' || peek(s) == 'E') {
		s->at++;
		if (peek(s) == '+' || peek(s) == '-')
			s->at++;
		TRY(digits(s, "in exponent of numeric literal"));
	}
	value->len = (uint32_t)(s->at - s->token);
	value->text = arena_strndup(s->arena, (const char *)s->token, value->len);
	s->token = NULL;
	return CODE_OK;
}

static enum code scan_literal(struct scan *s, const char *word, enum json_kind kind, bool truth, struct json *value)
{
	value->kind = kind;
	value->truth = truth;
	for (const char *want = word; *want != '\0'; want++, s->at++) {
		OWN_BUF context = { 0 };

		if (peek(s) == (uint8_t)*want)
			continue;
		buf_printf(&context, "in literal %s (expecting '%c')", word, *want);
		return invalid(s, peek(s), 0, buf_text(&context));
	}
	return CODE_OK;
}

/* The four digits behind \u. */
static enum code scan_hex(struct scan *s, uint32_t *rune)
{
	*rune = 0;
	for (int i = 0; i < 4; i++, s->at++) {
		if (s->at == s->end || hex_digit(*s->at) < 0)
			return invalid(s, peek(s), REASON_JSON_ESCAPE, "in \\u hexadecimal character escape");
		*rune = *rune << 4 | (uint32_t)hex_digit(*s->at);
	}
	return CODE_OK;
}

/* Behind the backslash. A surrogate needs the other half right behind it, alone it is U+FFFD. */
static enum code scan_escape(struct scan *s, struct buf *out)
{
	static const char plain[] = "bfnrt\\/\"", meant[] = "\b\f\n\r\t\\/\"";
	const char *found = peek(s) != 0 ? strchr(plain, peek(s)) : NULL;
	uint32_t rune, low;

	if (found != NULL) {
		buf_put(out, (uint8_t)meant[found - plain]);
		s->at++;
		return CODE_OK;
	}
	if (peek(s) != 'u')
		return invalid(s, peek(s), REASON_JSON_ESCAPE, "in string escape code");
	s->at++;
	TRY(scan_hex(s, &rune));
	if (rune >= 0xD800 && rune < 0xDC00 && s->end - s->at >= 2 && s->at[0] == '\\' && s->at[1] == 'u') {
		const uint8_t *behind = s->at;

		s->at += 2;
		TRY(scan_hex(s, &low));
		if (low >= 0xDC00 && low < 0xE000)
			rune = 0x10000 + ((rune - 0xD800) << 10) + (low - 0xDC00);
		else
			s->at = behind;
	}
	go_put_rune(out, rune);
	return CODE_OK;
}

/* At the opening quote. Most strings have nothing to translate and are copied in one go. */
/* As most are: plain ASCII without escapes, and here as a whole. Of a secret there is no further copy then. */
static bool take_plain(struct scan *s, const char **text, uint32_t *len)
{
	const uint8_t *end = s->at;

	while (end < s->end && *end >= 0x20 && *end < 0x80 && *end != '"' && *end != '\\')
		end++;
	if (end == s->end || *end != '"')
		return false;
	*len = (uint32_t)(end - s->at);
	*text = arena_strndup(s->arena, (const char *)s->at, *len);
	s->at = end + 1;
	return true;
}

static enum code scan_string(struct scan *s, const char **text, uint32_t *len)
{
	OWN_BUF out = { 0 };

	s->at++;
	if (take_plain(s, text, len))
		return CODE_OK;
	for (;;) {
		uint32_t rune;
		size_t size;

		look_ahead(s);
		if (s->at == s->end)
			return unexpected_end(s);
		if (*s->at == '"')
			break;
		if (*s->at < 0x20)
			return invalid(s, *s->at, REASON_JSON_STRING, "in string literal");
		if (*s->at == '\\') {
			s->at++;
			TRY(scan_escape(s, &out));
			continue;
		}
		size = go_decode_rune((const char *)s->at, (size_t)(s->end - s->at), &rune);
		go_put_rune(&out, rune);
		s->at += size;
	}
	s->at++;
	*len = (uint32_t)out.len;
	*text = arena_memdup(s->arena, buf_text(&out), out.len + 1); /* arena_strndup would stop at a \u0000 */
	return CODE_OK;
}

static struct json *new_value(struct scan *s)
{
	struct json *value = arena_zalloc(s->arena, sizeof *value);

	value->offset = (uint32_t)offset_of(s);
	value->name = s->name;
	value->name_len = s->name_len;
	s->name = NULL;
	if (s->depth == 0) {
		s->root = value;
	} else {
		struct frame *top = &s->frames[s->depth - 1];

		*top->tail = value;
		top->tail = &value->next;
		top->value->n++;
	}
	return value;
}

/* An array of the outermost object, by the name that the caller asked for. */
static bool is_handed_out(const struct scan *s, const struct json *value)
{
	return s->items != NULL && s->depth == 1 && s->frames[0].value->kind == JSON_OBJECT &&
	       value->kind == JSON_ARRAY && same_name(value, s->items->member, strlen(s->items->member), true);
}

static enum code open_container(struct scan *s, struct json *value)
{
	if (s->depth == s->cap) {
		struct frame *more = arena_alloc(s->whole, 2 * (s->cap + 8) * sizeof *more);

		if (s->depth > 0)
			memcpy(more, s->frames, s->depth * sizeof *more);
		s->frames = more;
		s->cap = 2 * (s->cap + 8);
	}
	value->kind = *s->at++ == '{' ? JSON_OBJECT : JSON_ARRAY;
	if (is_handed_out(s, value)) {
		s->list = value;
		s->arena = *s->items->arena;
	}
	s->frames[s->depth++] = (struct frame){ value, &value->first };
	return CODE_OK;
}

/* A member's name and the colon behind it. */
static enum code scan_name(struct scan *s)
{
	skip_space(s);
	if (s->at == s->end)
		return unexpected_end(s);
	if (*s->at != '"')
		return invalid(s, *s->at, REASON_JSON_KEY, "looking for beginning of object key string");
	TRY(scan_string(s, &s->name, &s->name_len));
	skip_space(s);
	if (s->at == s->end)
		return unexpected_end(s);
	if (*s->at != ':')
		return invalid(s, *s->at, 0, "after object key");
	s->at++;
	return CODE_OK;
}

/* A value, or the beginning of one that holds others. */
static enum code scan_value(struct scan *s)
{
	struct json *value;

	skip_space(s);
	if (s->at == s->end)
		return unexpected_end(s);
	if (strchr("{[\"-0123456789tfn", *s->at) == NULL || *s->at == 0)
		return invalid(s, *s->at, 0, "looking for beginning of value");
	if ((*s->at == '{' || *s->at == '[') && s->depth == JSON_DEPTH)
		return invalid(s, *s->at, 0, "exceeded max depth");
	value = new_value(s);
	switch (*s->at) {
	case '{':
	case '[':
		return open_container(s, value);
	case '"':
		value->kind = JSON_STRING;
		return scan_string(s, &value->text, &value->len);
	case 't':
		return scan_literal(s, "true", JSON_BOOL, true, value);
	case 'f':
		return scan_literal(s, "false", JSON_BOOL, false, value);
	case 'n':
		return scan_literal(s, "null", JSON_NULL, false, value);
	default:
		return scan_number(s, value);
	}
}

/* Right behind '{' or '[', or behind a ',': what the open container needs next. */
static enum code scan_item(struct scan *s)
{
	if (s->frames[s->depth - 1].value->kind == JSON_OBJECT)
		TRY(scan_name(s));
	return scan_value(s);
}

/* The item that has just ended: nothing of it stays in the tree. */
static enum code hand_out(struct scan *s)
{
	struct frame *top = &s->frames[s->depth - 1];
	struct json *item = s->list->first;

	s->list->first = NULL;
	top->tail = &s->list->first;
	TRY(s->items->each(s->items->ctx, item, s->list, s->err));
	s->arena = *s->items->arena;
	return CODE_OK;
}

static void close_container(struct scan *s)
{
	s->at++;
	if (s->frames[--s->depth].value == s->list) {
		s->list = NULL;
		s->arena = s->whole;
	}
}

/* Behind a value: closes what ends here. *more: another item of the innermost container follows. */
static enum code after_value(struct scan *s, bool *more)
{
	*more = false;
	while (s->depth > 0) {
		const struct json *open = s->frames[s->depth - 1].value;
		bool object = open->kind == JSON_OBJECT;

		if (open == s->list && open->first != NULL)
			TRY(hand_out(s));
		skip_space(s);
		if (s->at == s->end)
			return unexpected_end(s);
		if (*s->at == (object ? '}' : ']')) {
			close_container(s);
			continue;
		}
		if (open->n == 0) { /* it was opened just now */
			*more = true;
			return CODE_OK;
		}
		if (*s->at != ',')
			return invalid(s, *s->at, REASON_JSON_COMMA,
				       object ? "after object key:value pair" : "after array element");
		s->at++;
		*more = true;
		return CODE_OK;
	}
	return CODE_OK;
}

static enum code scan_whole(struct scan *s)
{
	bool more;

	TRY(scan_value(s));
	TRY(after_value(s, &more));
	while (more) {
		TRY(scan_item(s));
		TRY(after_value(s, &more));
	}
	skip_space(s);
	if (s->at < s->end)
		return invalid(s, *s->at, REASON_JSON_TRAILING, "after top-level value");
	return CODE_OK;
}

enum code json_parse_located(const char *data, size_t len, struct arena *arena, const struct json **out,
			     size_t *error_offset, struct err *err)
{
	struct scan s = { .at = (const uint8_t *)data,
			  .end = (const uint8_t *)data + len,
			  .start = (const uint8_t *)data,
			  .arena = arena,
			  .whole = arena,
			  .err = err };
	enum code rc;

	if (len > UINT32_MAX)
		rc = err_set(err, CODE_INVALID_ARGUMENT, "JSON input of %zu bytes is too large", len);
	else
		rc = scan_whole(&s);
	if (rc == CODE_OK)
		*out = s.root;
	else
		*error_offset = offset_of(&s);
	return rc;
}

enum code json_parse(const char *data, size_t len, struct arena *arena, const struct json **out, struct err *err)
{
	size_t offset;

	return json_parse_located(data, len, arena, out, &offset, err);
}

enum code json_walk(const struct io_reader *source, const struct json_items *items, struct arena *arena,
		    const struct json **out, struct err *err)
{
	struct scan s = { .source = source, .items = items, .arena = arena, .whole = arena, .err = err };
	enum code rc = scan_whole(&s);

	if (rc != CODE_OK && s.broken == CODE_OK && items != NULL && items->error_offset != NULL)
		*items->error_offset = offset_of(&s);
	buf_done(&s.window);
	*out = s.root;
	if (s.broken == CODE_OK)
		return rc;
	*err = s.why;
	return s.broken;
}

static const struct json *last_member(const struct json *object, const char *name, bool fold)
{
	const struct json *found = NULL;

	if (object == NULL || object->kind != JSON_OBJECT)
		return NULL;
	for (const struct json *at = object->first; at != NULL; at = at->next)
		if (same_name(at, name, strlen(name), fold))
			found = at;
	return found;
}

const struct json *json_get(const struct json *object, const char *name)
{
	return last_member(object, name, false);
}

const struct json *json_find(const struct json *object, const char *name)
{
	return last_member(object, name, true);
}

const char *json_text_of(const struct json *object, const char *name)
{
	const struct json *value = json_get(object, name);

	return value != NULL && value->kind == JSON_STRING ? value->text : "";
}

const struct json *json_first(const struct json *object, const char *name, enum json_kind kind)
{
	const struct json *value = json_get(object, name);

	return value != NULL && value->kind == kind ? value->first : NULL;
}

const char *json_kind_name(const struct json *value)
{
	static const char *const names[] = {
		[JSON_NULL] = "null",     [JSON_BOOL] = "bool",   [JSON_NUMBER] = "number",
		[JSON_STRING] = "string", [JSON_ARRAY] = "array", [JSON_OBJECT] = "object",
	};

	return names[value->kind];
}

bool json_uint64(const struct json *value, uint64_t *out)
{
	uint64_t sum = 0;

	if (value->kind != JSON_NUMBER)
		return false;
	for (const char *at = value->text; *at != '\0'; at++)
		if (!is_digit((uint8_t)*at) || __builtin_mul_overflow(sum, UINT64_C(10), &sum) ||
		    __builtin_add_overflow(sum, (uint64_t)(*at - '0'), &sum))
			return false;
	*out = sum;
	return true;
}

bool json_int64(const struct json *value, int64_t *out)
{
	bool negative = value->kind == JSON_NUMBER && value->text[0] == '-';
	struct json magnitude = *value;
	uint64_t sum;

	if (negative)
		magnitude.text++;
	if (!json_uint64(&magnitude, &sum) || sum > (uint64_t)INT64_MAX + (negative ? 1 : 0))
		return false;
	*out = negative ? (int64_t)-sum : (int64_t)sum;
	return true;
}
