/* SPDX-License-Identifier: Apache-2.0 */
/* Tables of fields walked along the document. Nesting is that of the shapes: three. */
#include "cmd/input/json_read.h"

#include "cli/flags.h"
#include "cli/guess.h"

#include <assert.h>
#include <string.h>
#include <strings.h>

/* Where we are: for the texts. */
struct where {
	const struct where *up;
	const struct json_shape *shape; /* that has the field */
	const struct json_field *field;
	size_t *offset; /* of the value that is being read */
};

static void put_path(struct buf *out, const struct where *where)
{
	const struct where *steps[8];
	size_t n = 0;

	for (; where != NULL; where = where->up) {
		assert(n < sizeof steps / sizeof steps[0]);
		steps[n++] = where;
	}
	while (n-- > 0)
		buf_printf(out, ".%s", steps[n]->field->name);
}

static enum code wrong_type(const struct json *value, bool shown, const struct where *where, const char *type,
			    struct err *err)
{
	OWN_BUF path = { 0 };

	if (where == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "json: cannot unmarshal %s into Go value of type %s",
			       json_kind_name(value), type);
	put_path(&path, where);
	return err_set(err, CODE_INVALID_ARGUMENT, "json: cannot unmarshal %s%s%s into Go struct field %s%s of type %s",
		       json_kind_name(value), shown ? " " : "", shown ? value->text : "", where->shape->name,
		       buf_text(&path), type);
}

static enum code wrong_object(const struct json *value, const struct where *where, const struct json_shape *shape,
			      const char *before, struct err *err)
{
	OWN_BUF type = { 0 };

	buf_printf(&type, "%s%s.%s", before, shape->package, shape->name);
	return wrong_type(value, false, where, buf_text(&type), err);
}

static enum code read_string(const struct json *value, const struct where *where, const char **out, struct err *err)
{
	if (value->kind != JSON_STRING)
		return wrong_type(value, false, where, "string", err);
	if (strlen(value->text) != value->len)
		return err_set(err, CODE_INVALID_ARGUMENT, "json: the value of \"%s\" contains a NUL character",
			       where->field->name);
	*out = value->text;
	return CODE_OK;
}

static enum code read_text_item(const struct json *item, const struct where *where, const char **out, struct err *err)
{
	*where->offset = item->offset;
	*out = "";
	return item->kind == JSON_NULL ? CODE_OK : read_string(item, where, out, err);
}

static enum code read_strings(const struct json *value, const struct where *where, struct strings *out,
			      struct arena *arena, struct err *err)
{
	const char **items;
	size_t n = 0;

	if (value->kind != JSON_ARRAY)
		return wrong_type(value, false, where, "[]string", err);
	items = arena_alloc(arena, value->n * sizeof *items);
	for (const struct json *item = value->first; item != NULL; item = item->next, n++)
		TRY(read_text_item(item, where, &items[n], err));
	*out = (struct strings){ items, n };
	return CODE_OK;
}

static enum code read_object(const struct json *value, const struct where *up, const struct json_shape *shape,
			     void *out, struct arena *arena, size_t *offset, struct err *err);

static enum code read_object_item(const struct json *item, const struct where *where, void **out, struct arena *arena,
				  struct err *err)
{
	const struct json_shape *shape = where->field->shape;

	*out = NULL;
	if (item->kind == JSON_NULL)
		return CODE_OK;
	*out = arena_alloc(arena, shape->size);
	return read_object(item, where, shape, *out, arena, where->offset, err);
}

static enum code read_objects(const struct json *value, const struct where *where, struct json_list *out,
			      struct arena *arena, struct err *err)
{
	size_t n = 0;
	void **items;

	if (value->kind != JSON_ARRAY)
		return wrong_object(value, where, where->field->shape, "[]*", err);
	items = arena_alloc(arena, value->n * sizeof *items);
	for (const struct json *item = value->first; item != NULL; item = item->next, n++)
		TRY(read_object_item(item, where, &items[n], arena, err));
	*out = (struct json_list){ items, n };
	return CODE_OK;
}

static enum code read_int(const struct json *value, const struct where *where, void *member, bool wide, struct err *err)
{
	const char *type = wide ? "int64" : "int32";
	int64_t number;

	if (!wide && value->kind == JSON_STRING && !flags_are_spires() && flag_parse_seconds(value->text, member))
		return CODE_OK;
	if (value->kind != JSON_NUMBER)
		return wrong_type(value, false, where, type, err);
	if (!json_int64(value, &number) || (!wide && (number < INT32_MIN || number > INT32_MAX)))
		return wrong_type(value, true, where, type, err);
	*(int64_t *)member = number;
	return CODE_OK;
}

static enum code read_field(const struct json *value, const struct where *where, void *member, struct arena *arena,
			    struct err *err)
{
	if (where->field->type == JSON_READ_ANY) {
		*(const struct json **)member = value;
		return CODE_OK;
	}
	if (value->kind == JSON_NULL)
		return CODE_OK;
	switch (where->field->type) {
	case JSON_READ_STRING:
		return read_string(value, where, member, err);
	case JSON_READ_BOOL:
		if (value->kind != JSON_BOOL)
			return wrong_type(value, false, where, "bool", err);
		*(bool *)member = value->truth;
		return CODE_OK;
	case JSON_READ_INT32:
		return read_int(value, where, member, false, err);
	case JSON_READ_INT64:
		return read_int(value, where, member, true, err);
	case JSON_READ_STRINGS:
		return read_strings(value, where, member, arena, err);
	default:
		assert(where->field->type == JSON_READ_OBJECTS);
		return read_objects(value, where, member, arena, err);
	}
}

const struct json_field *json_field_of(const struct json_shape *shape, const struct json *member)
{
	const struct json_field *folded = NULL;

	if (strlen(member->name) != member->name_len)
		return NULL;
	for (const struct json_field *field = shape->fields; field->type != JSON_READ_END; field++) {
		if (strcmp(field->name, member->name) == 0)
			return field;
		if (strcasecmp(field->name, member->name) == 0)
			folded = field;
	}
	return folded;
}

enum { KEY_MAX = 32 };

/* Other names of a field, as letters_of returns them: in `entry show`, in older versions, and in Kubernetes. */
static const char *const also[][2] = {
	{ "expiresat", "entryExpiry" },    { "expiry", "entryExpiry" },    { "expires", "entryExpiry" },
	{ "ttl", "x509_svid_ttl" },        { "svidttl", "x509_svid_ttl" }, { "id", "entry_id" },
	{ "parent", "parent_id" },         { "dns", "dns_names" },         { "selector", "selectors" },
	{ "federates", "federates_with" }, { "entryids", "ids" },          { "id", "ids" },
};

/* "x509SvidTtl" and "x509_svid_ttl" are the same name to whoever writes them. */
static void letters_of(const char *name, char out[KEY_MAX])
{
	size_t n = 0;

	for (; *name != '\0' && n < KEY_MAX - 1; name++)
		if (*name != '_' && *name != '-')
			out[n++] = (char)(*name >= 'A' && *name <= 'Z' ? *name | 0x20 : *name);
	out[n] = '\0';
}

static bool is_other_name(const char *letters, const char *field)
{
	for (size_t i = 0; i < sizeof also / sizeof also[0]; i++)
		if (strcmp(letters, also[i][0]) == 0 && strcmp(field, also[i][1]) == 0)
			return true;
	return false;
}

const char *json_field_meant(const char *name, const struct json_shape *shape)
{
	char letters[KEY_MAX], field_letters[KEY_MAX];
	struct guess guess = { .typed = name };

	letters_of(name, letters);
	for (const struct json_field *field = shape->fields; field->type != JSON_READ_END; field++) {
		letters_of(field->name, field_letters);
		if (strcmp(letters, field_letters) == 0 || is_other_name(letters, field->name))
			return field->name;
		guess_offer(&guess, field->name);
	}
	for (const struct json_field *field = shape->fields; field->type != JSON_READ_END; field++)
		if (strcmp(guess.best, field->name) == 0)
			return field->name;
	return NULL;
}

void json_shape_clear(const struct json_shape *shape, void *out)
{
	memset(out, 0, shape->size);
	for (const struct json_field *field = shape->fields; field->type != JSON_READ_END; field++)
		if (field->type == JSON_READ_STRING)
			*(const char **)((char *)out + field->offset) = "";
}

static enum code read_object(const struct json *value, const struct where *up, const struct json_shape *shape,
			     void *out, struct arena *arena, size_t *offset, struct err *err)
{
	*offset = value->offset;
	json_shape_clear(shape, out);
	if (value->kind == JSON_NULL)
		return CODE_OK;
	if (value->kind != JSON_OBJECT)
		return wrong_object(value, up, shape, "", err);
	for (const struct json *member = value->first; member != NULL; member = member->next) {
		struct where where = { up, shape, json_field_of(shape, member), offset };

		*offset = member->offset;
		if (where.field != NULL)
			TRY(read_field(member, &where, (char *)out + where.field->offset, arena, err));
	}
	return CODE_OK;
}

enum code json_read_value(const struct json *value, const struct json_shape *shape, void *out, struct arena *arena,
			  size_t *offset, struct err *err)
{
	return read_object(value, NULL, shape, out, arena, offset, err);
}

enum code json_read_item(const struct json *item, const struct json_shape *shape, const void **out, struct arena *arena,
			 size_t *offset, struct err *err)
{
	struct where where = { NULL, shape, shape->fields, offset };

	if (where.field->type == JSON_READ_STRINGS)
		return read_text_item(item, &where, (const char **)out, err);
	return read_object_item(item, &where, (void **)out, arena, err);
}
