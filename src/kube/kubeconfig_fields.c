/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the types in a kubeconfig, and words its errors and warnings. No message quotes a value that may be secret. */
#include "kube/kubeconfig_fields.h"

#include "base/gotext.h"
#include "base/log.h"
#include "base/path.h"
#include "base/sum.h"
#include "base/yaml.h"

#include <pthread.h>
#include <string.h>
#include <unistd.h>

enum { WARNINGS_MAX = 1024 };

/* --- messages --- */

static __attribute__((format(printf, 3, 0))) const char *locate(const struct section *s, const char *key,
								const char *fmt, va_list args)
{
	const struct json *member = key != NULL ? json_get(s->json, key) : NULL;

	return arena_printf(s->arena, "kubeconfig %s: line %zu: %s", s->path,
			    yaml_line(member != NULL ? member : s->json), arena_vprintf(s->arena, fmt, args));
}

void section_set_error(const struct section *s, const char *key, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	err_set_text(s->err, CODE_INVALID_ARGUMENT, "%s", locate(s, key, fmt, args));
	va_end(args);
}

/* After WARNINGS_MAX different warnings, no further ones are logged. */
static bool is_new_warning(const char *text)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static uint64_t logged[WARNINGS_MAX];
	static size_t n;
	uint64_t sum = sum_add(0, text, strlen(text));
	bool is_new;

	pthread_mutex_lock(&lock);
	is_new = n < WARNINGS_MAX;
	for (size_t i = 0; is_new && i < n; i++)
		is_new = logged[i] != sum;
	if (is_new)
		logged[n++] = sum;
	pthread_mutex_unlock(&lock);
	return is_new;
}

void section_warn(const struct section *s, const char *key, const char *fmt, ...)
{
	const char *text;
	va_list args;

	va_start(args, fmt);
	text = locate(s, key, fmt, args);
	va_end(args);
	if (is_new_warning(text))
		log_warn("Part of a kubeconfig has no effect", KV("reason", text));
}

/* --- types --- */

/* Numbers and booleans count as text, so `name: 2024` and `args: [--port, 443]` need no quotes. */
static bool is_text(const struct json *value)
{
	return value->text != NULL && strlen(value->text) == value->len;
}

static bool has_type(const struct json *value, enum field_type type)
{
	switch (type) {
	case FIELD_TEXT:
		return is_text(value);
	case FIELD_BOOL:
		return value->kind == JSON_BOOL;
	case FIELD_TEXTS:
		for (const struct json *item = value->first; item != NULL; item = item->next)
			if (!is_text(item))
				return false;
		return value->kind == JSON_ARRAY;
	case FIELD_LIST:
		return value->kind == JSON_ARRAY;
	case FIELD_MAPPING:
		return value->kind == JSON_OBJECT;
	default:
		return true;
	}
}

static enum code check_field(const struct section *s, const struct field *field)
{
	static const char *const names[] = { [FIELD_TEXT] = "a string",
					     [FIELD_TEXTS] = "a list of strings",
					     [FIELD_LIST] = "a list",
					     [FIELD_MAPPING] = "a mapping" };
	const struct json *value = section_get(s, field->name);

	if (value == NULL || has_type(value, field->type))
		return CODE_OK;
	if (field->type != FIELD_BOOL)
		return section_fail(s, field->name, "%s of %s must be %s", field->name, s->what, names[field->type]);
	section_warn(s, field->name, "%s of %s must be true or false, without quotes; it counts as false", field->name,
		     s->what);
	return CODE_OK;
}

static void warn_of_unknown(const struct section *s, const struct field *fields)
{
	enum { SHOWN_MAX = 8, KEY_MAX = 40 };
	size_t shown = 0;

	for (const struct json *member = s->json->first; member != NULL && shown < SHOWN_MAX; member = member->next) {
		const struct field *known = fields;

		while (known->name != NULL && strcmp(known->name, member->name) != 0)
			known++;
		if (known->name != NULL)
			continue;
		/* In {token:VALUE}, which lacks a space, the secret is part of the key. */
		size_t len = strcspn(member->name, ":= ");
		const char *key = arena_strndup(s->arena, member->name, len < KEY_MAX ? len : KEY_MAX);

		section_warn(s, member->name, "%s has the unknown key %s; check its spelling and indentation", s->what,
			     go_quoted(s->arena, key));
		shown++;
	}
}

enum code section_check(const struct section *s, const struct field *fields)
{
	if (s->json->kind != JSON_OBJECT && s->json->kind != JSON_NULL)
		return section_fail(s, NULL, "%s must be a mapping", s->what);
	for (const struct field *field = fields; field->name != NULL; field++)
		TRY(check_field(s, field));
	warn_of_unknown(s, fields);
	return CODE_OK;
}

/* --- values --- */

struct section section_within(const struct section *s, const struct json *json, const char *what)
{
	return (struct section){ s->path, s->arena, s->err, json, what };
}

const struct json *section_get(const struct section *s, const char *name)
{
	const struct json *value = json_get(s->json, name);

	return value == NULL || value->kind == JSON_NULL || (value->len == 0 && value->n == 0) ? NULL : value;
}

const char *section_text(const struct section *s, const char *name)
{
	const struct json *value = section_get(s, name);

	return value != NULL ? value->text : NULL;
}

bool section_flag(const struct section *s, const char *name)
{
	const struct json *value = section_get(s, name);

	return value != NULL && value->truth;
}

const char *section_path(const struct section *s, const char *name)
{
	const char *slash = strrchr(s->path, '/'), *joined, *cleaned;

	if (name[0] == '/')
		return name;
	joined = slash == NULL ? arena_printf(s->arena, "./%s", name)
			       : arena_printf(s->arena, "%.*s/%s", (int)(slash - s->path), s->path, name);
	if (strstr(name, "..") == NULL || access(joined, F_OK) == 0)
		return joined;
	/* client-go resolves ".." in the text. That leads elsewhere if the directory is a symbolic link. */
	cleaned = path_join(s->arena, joined, NULL);
	return access(cleaned, F_OK) == 0 ? cleaned : joined;
}
