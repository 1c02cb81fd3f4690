/* SPDX-License-Identifier: Apache-2.0 */
/* Records messages with their places, and reads objects strictly. Recursion follows the shapes, not the input. */
#include "cmd/input/reader.h"

#include "base/gotext.h"
#include "base/text_hint.h"
#include "base/utf8.h"
#include "base/yaml.h"
#include "cli/flags.h"
#include "cli/print.h"

#include <assert.h>
#include <string.h>

enum { MESSAGE_MAX = 600, FIELDS_MAX = 32 };

void reader_note(struct reader *r, struct desired_messages *list, struct desired_place place, const char *fmt, ...)
{
	OWN_BUF text = { 0 };
	char shortened[MESSAGE_MAX];
	va_list args;

	list->total++;
	if (list->n == DESIRED_MESSAGES_MAX)
		return;
	va_start(args, fmt);
	buf_vprintf(&text, fmt, args);
	va_end(args);
	err_shorten(shortened, sizeof shortened, buf_text(&text));
	list->lines[list->n++] =
		place.line == 0 ? arena_printf(r->arena, "%s: %s", place.file, printable(shortened))
				: arena_printf(r->arena, "%s:%zu: %s", place.file, place.line, printable(shortened));
}

static size_t count_lines(const uint8_t *at, const uint8_t *end)
{
	size_t n = 0;

	for (; (at = memchr(at, '\n', (size_t)(end - at))) != NULL; at++)
		n++;
	return n;
}

struct desired_place reader_place(struct reader *r, const struct json *value)
{
	const uint8_t *known = r->text.data + r->known_offset;

	if (value == NULL || r->is_yaml)
		return (struct desired_place){ r->file, value != NULL ? yaml_line(value) : 0 };
	if (value->offset >= r->known_offset)
		r->known_line += count_lines(known, r->text.data + value->offset);
	else
		r->known_line -= count_lines(r->text.data + value->offset, known);
	r->known_offset = value->offset;
	return (struct desired_place){ r->file, r->known_line };
}

const struct json *reader_member(const struct json *object, const char *key)
{
	const struct json *member = json_find(object, key);

	return member != NULL ? member : object;
}

const struct json *reader_item(const struct json *object, const char *key, size_t index)
{
	const struct json *list = reader_member(object, key), *item = list->kind == JSON_ARRAY ? list->first : NULL;

	for (; item != NULL && index > 0; index--)
		item = item->next;
	return item != NULL ? item : list;
}

/* --- values --- */

static const char *kind_name(const struct reader *r, enum json_kind kind)
{
	static const char *const names[] = { "empty", "true or false", "a number", "a string", "a list", "an object" };

	return kind == JSON_OBJECT && r->is_yaml ? "a mapping" : names[kind];
}

static bool has_kind(struct reader *r, const struct json *value, enum json_kind kind, const char *prefix,
		     const char *what)
{
	const char *advice = "";

	if (value->kind == kind)
		return true;
	if (kind == JSON_STRING && (value->kind == JSON_NUMBER || value->kind == JSON_BOOL))
		advice = "; put it in quotes";
	else if (kind == JSON_STRING && value->kind == JSON_OBJECT && r->is_yaml)
		advice = "; remove the space after the colon, or put the value in quotes";
	reader_mistake(r, value, "%s%s must be %s, but is %s%s", prefix, what, kind_name(r, kind),
		       kind_name(r, value->kind), advice);
	return false;
}

bool reader_is_list(struct reader *r, const struct json *value)
{
	return value->kind == JSON_NULL || has_kind(r, value, JSON_ARRAY, "", value->name);
}

/* The JSON parser replaces invalid bytes with U+FFFD. In YAML, only a !!binary value can have any. */
static bool is_utf8(struct reader *r, const struct json *value)
{
	if (r->is_yaml)
		return utf8_valid(value->text, value->len);
	return r->is_utf8 || strstr(value->text, "\xef\xbf\xbd") == NULL;
}

/* These values are valid, but their entry would match no workload. */
static void warn_about_string(struct reader *r, const struct json *value, const char *key)
{
	static const char *const placeholders[] = { "${", "{{", "<no value>" };

	for (size_t i = 0; i < sizeof placeholders / sizeof placeholders[0]; i++)
		if (strstr(value->text, placeholders[i]) != NULL) {
			reader_warn(r, value, "%s has the value %s; variables and templates are not expanded", key,
				    go_quoted(r->scratch, value->text));
			return;
		}
	if (r->is_yaml && value->name == NULL && strstr(value->text, " - ") != NULL)
		reader_warn(r, value, "%s is one item of %s; if you meant several, indent them equally",
			    go_quoted(r->scratch, value->text), key);
}

static void read_string(struct reader *r, const struct json *value, const char *prefix, const char *key,
			const char **out)
{
	*out = "";
	if (!has_kind(r, value, JSON_STRING, prefix, key))
		return;
	if (strlen(value->text) != value->len)
		reader_mistake(r, value, "%s contains a NUL character", key);
	else if (!is_utf8(r, value))
		reader_mistake(r, value, "%s is not valid UTF-8; save the file as UTF-8", key);
	else
		*out = value->text;
	if (*out == value->text)
		warn_about_string(r, value, key);
}

/* The JSON output of the commands has 64-bit numbers in quotes. */
static void read_number(struct reader *r, const struct json *value, const struct json_field *field, int64_t *out)
{
	bool wide = field->type == JSON_READ_INT64;

	if (!wide && value->kind == JSON_STRING && flag_parse_seconds(value->text, out))
		return;
	if (!(wide && value->kind == JSON_STRING) && !has_kind(r, value, JSON_NUMBER, "", field->name))
		return;
	struct json number = *value;

	number.kind = JSON_NUMBER;
	if (!json_int64(&number, out) || *out < 0 || (!wide && *out > INT32_MAX))
		reader_mistake(r, value, "%s must be a whole number from 0 to %lld, but is %s", field->name,
			       wide ? (long long)INT64_MAX : INT32_MAX, value->text);
}

static void read_list(struct reader *r, const struct json *value, const struct json_field *field,
		      enum key_case key_case, void *out)
{
	const char **texts = arena_alloc(r->scratch, value->n * sizeof *texts);
	void **objects = (void **)texts;
	size_t n = 0;

	for (const struct json *item = value->first; item != NULL; item = item->next, n++) {
		if (field->type == JSON_READ_STRINGS) {
			read_string(r, item, "an item of ", field->name, &texts[n]);
		} else if (has_kind(r, item, JSON_OBJECT, "an item of ", field->name)) {
			objects[n] = arena_alloc(r->scratch, field->shape->size);
			reader_object(r, item, field->name, field->shape, key_case, objects[n]);
		}
	}
	if (field->type == JSON_READ_STRINGS)
		*(struct strings *)out = (struct strings){ texts, n };
	else
		*(struct json_list *)out = (struct json_list){ objects, n };
}

static void read_field(struct reader *r, const struct json *value, const struct json_field *field,
		       enum key_case key_case, void *out)
{
	switch (field->type) {
	case JSON_READ_STRING:
		read_string(r, value, "", field->name, out);
		break;
	case JSON_READ_BOOL:
		*(bool *)out = has_kind(r, value, JSON_BOOL, "", field->name) && value->truth;
		break;
	case JSON_READ_INT32:
	case JSON_READ_INT64:
		read_number(r, value, field, out);
		break;
	case JSON_READ_STRINGS:
	case JSON_READ_OBJECTS:
		if (reader_is_list(r, value))
			read_list(r, value, field, key_case, out);
		break;
	default:
		*(const struct json **)out = value;
		if (field->shape != NULL)
			reader_object(r, value, field->name, field->shape, key_case,
				      arena_alloc(r->scratch, field->shape->size));
	}
}

/* --- keys --- */

static void report_unknown_key(struct reader *r, const struct json *member, const char *what,
			       const struct json_shape *shape)
{
	const char *meant = json_field_meant(member->name, shape);
	OWN_BUF advice = { 0 };

	if (meant != NULL)
		buf_printf(&advice, "did you mean \"%s\"?", meant);
	else if (!text_explain_first(member->name, &advice))
		for (const struct json_field *field = shape->fields; field->type != JSON_READ_END; field++)
			buf_printf(&advice, "%s%s", field == shape->fields ? "its keys are " : ", ", field->name);
	reader_mistake(r, member, "unknown key %s in %s; %s", go_quoted(r->scratch, member->name), what,
		       buf_text(&advice));
}

/* A key may replace one from a merge key (<<). In the other order, Kubernetes and the YAML standard disagree. */
static void check_repeated_key(struct reader *r, const struct json *first, const struct json *second)
{
	size_t first_line = reader_place(r, first).line;

	if (r->is_yaml && yaml_is_merged(first))
		return;
	if (r->is_yaml && yaml_is_merged(second))
		reader_mistake(r, first, "a later merge key (<<) also sets \"%s\"; move the merge key above this line",
			       first->name);
	else
		reader_mistake(r, second, "the key \"%s\" is repeated; it first occurs in line %zu%s", second->name,
			       first_line,
			       r->is_yaml && strcmp(second->name, "kind") == 0 ? " (is a --- missing?)" : "");
}

bool reader_object(struct reader *r, const struct json *value, const char *what, const struct json_shape *shape,
		   enum key_case key_case, void *out)
{
	const struct json *members[FIELDS_MAX] = { 0 };
	size_t mistakes = r->out->mistakes.total;

	json_shape_clear(shape, out);
	if (!has_kind(r, value, JSON_OBJECT, "", what))
		return false;
	for (const struct json *member = value->first; member != NULL; member = member->next) {
		const struct json_field *field = json_field_of(shape, member);

		if (field == NULL || (key_case == EXACT_CASE && strcmp(field->name, member->name) != 0)) {
			report_unknown_key(r, member, what, shape);
			continue;
		}
		assert(field - shape->fields < FIELDS_MAX);
		if (members[field - shape->fields] != NULL)
			check_repeated_key(r, members[field - shape->fields], member);
		members[field - shape->fields] = member;
	}
	for (size_t i = 0; shape->fields[i].type != JSON_READ_END; i++)
		if (members[i] != NULL && members[i]->kind != JSON_NULL)
			read_field(r, members[i], &shape->fields[i], key_case, (char *)out + shape->fields[i].offset);
	return r->out->mistakes.total == mistakes;
}
