/* SPDX-License-Identifier: Apache-2.0 */
/* JSON of strangers: the parser's verdict is that of the grammar, written down a second time here, and reading it piece by piece
 * says the same. */
#include "base/gojson.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* --- RFC 8259; bytes above 0x7f may be anything, as Go has it --- */

struct text {
	const char *at, *end;
};

static void skip_blanks(struct text *t)
{
	while (t->at < t->end && memchr(" \t\r\n", *t->at, 4) != NULL)
		t->at++;
}

static bool take(struct text *t, const char *word)
{
	size_t len = strlen(word);

	if ((size_t)(t->end - t->at) < len || memcmp(t->at, word, len) != 0)
		return false;
	t->at += len;
	return true;
}

static size_t take_all(struct text *t, const char *letters)
{
	const char *from = t->at;

	while (t->at < t->end && *t->at != '\0' && strchr(letters, *t->at) != NULL)
		t->at++;
	return (size_t)(t->at - from);
}

static bool is_string(struct text *t)
{
	if (!take(t, "\""))
		return false;
	while (t->at < t->end && *t->at != '"') {
		if ((unsigned char)*t->at < ' ')
			return false;
		if (*t->at++ != '\\')
			continue;
		if (t->at == t->end || *t->at == '\0' || strchr("\"\\/bfnrtu", *t->at) == NULL)
			return false;
		if (*t->at++ == 'u')
			for (int i = 0; i < 4; i++, t->at++)
				if (t->at == t->end || *t->at == '\0' ||
				    strchr("0123456789abcdefABCDEF", *t->at) == NULL)
					return false;
	}
	return take(t, "\"");
}

static bool is_number(struct text *t)
{
	static const char digits[] = "0123456789";

	(void)take(t, "-");
	if (!take(t, "0") && take_all(t, digits) == 0)
		return false;
	if (take(t, ".") && take_all(t, digits) == 0)
		return false;
	if (take(t, "e") || take(t, "E")) {
		if (!take(t, "+"))
			(void)take(t, "-");
		return take_all(t, digits) > 0;
	}
	return true;
}

static bool is_value(struct text *t, int depth)
{
	const char *close = NULL;

	if (take(t, "{"))
		close = "}";
	else if (take(t, "["))
		close = "]";
	if (close == NULL)
		return take(t, "true") || take(t, "false") || take(t, "null") ||
		       (t->at < t->end && *t->at == '"' ? is_string(t) : is_number(t));
	if (depth == JSON_DEPTH)
		return false;
	skip_blanks(t);
	if (take(t, close))
		return true;
	do {
		skip_blanks(t);
		if (*close == '}') {
			if (!is_string(t))
				return false;
			skip_blanks(t);
			if (!take(t, ":"))
				return false;
			skip_blanks(t);
		}
		if (!is_value(t, depth + 1))
			return false;
		skip_blanks(t);
	} while (take(t, ","));
	return take(t, close);
}

static bool is_json(const uint8_t *data, size_t size)
{
	struct text t = { (const char *)data, (const char *)data + size };

	skip_blanks(&t);
	if (!is_value(&t, 0))
		return false;
	skip_blanks(&t);
	return t.at == t.end;
}

/* --- piece by piece --- */

struct pieces {
	const uint8_t *at, *end;
	size_t items;
};

static enum code read_piece(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct pieces *from = ctx;

	(void)err;
	*got = (size_t)(from->end - from->at);
	*got = *got < room ? *got : room;
	*got = *got < 7 ? *got : 7;
	if (*got > 0)
		memcpy(out, from->at, *got);
	from->at += *got;
	return CODE_OK;
}

static enum code count(void *ctx, const struct json *item, const struct json *list, struct err *err)
{
	(void)item, (void)list, (void)err;
	((struct pieces *)ctx)->items++;
	return CODE_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(arena) items = arena_new();
	struct pieces pieces = { data, data + size, 0 };
	const struct io_reader source = { read_piece, &pieces };
	const struct json_items each = { "keys", &items, count, &pieces };
	const struct json *whole = NULL, *rest = NULL, *list;
	struct err err = { 0 }, again = { 0 };
	enum code rc = json_parse((const char *)data, size, arena, &whole, &err);

	if ((rc == CODE_OK) != is_json(data, size) || (rc != CODE_OK && err.text[0] == '\0'))
		abort();
	if (json_walk(&source, &each, arena, &rest, &again) != rc || strcmp(err.text, again.text) != 0)
		abort();
	if (rc != CODE_OK)
		return 0;
	list = json_find(whole, "keys");
	if (whole->kind != rest->kind || whole->n != rest->n ||
	    (list != NULL && list->kind == JSON_ARRAY && list->n > pieces.items))
		abort();
	return 0;
}
