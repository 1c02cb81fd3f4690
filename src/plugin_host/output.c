/* SPDX-License-Identifier: Apache-2.0 */
/* The log of a plugin in ours. Plugins made with go-plugin print one JSON object a line, others what they like. */
#include "plugin_host/inside.h"

#include "base/gojson.h"
#include "base/gotext.h"
#include "base/json_tree.h"
#include "base/log_recent.h"

#include <string.h>

enum { PAIRS_MAX = 24, LAST_ERRORS_MAX = 600 };

#define SOURCE(plugin)                                                                                                 \
	KV_BOOL("external", true), KV("plugin_name", (plugin)->name), KV("plugin_type", (plugin)->type), KV("subsystem_name", (plugin)->subsystem)

/* LOG_TRACE: not to be shown, as in SPIRE. */
static enum log_level level_of(const char *name)
{
	enum log_level level;

	return name != NULL && log_level_parse(name, &level) ? level : LOG_DEBUG;
}

static enum log_level level_of_text(struct external *plugin, const char *line)
{
	static const struct {
		const char *prefix;
		enum log_level level;
	} marks[] = { { "[TRACE]", LOG_TRACE }, { "[DEBUG]", LOG_DEBUG }, { "[INFO]", LOG_INFO }, { "[WARN]", LOG_WARN }, { "[ERROR]", LOG_ERROR } };

	if (strncmp(line, "panic:", 6) == 0 || strncmp(line, "fatal error:", 12) == 0)
		plugin->panics = true;
	if (plugin->panics)
		return LOG_ERROR;
	for (size_t i = 0; i < sizeof marks / sizeof marks[0]; i++)
		if (strncmp(line, marks[i].prefix, strlen(marks[i].prefix)) == 0)
			return marks[i].level;
	return LOG_DEBUG;
}

enum { NESTED_MAX = 16 };

static const char *text_of(const struct json *value, struct arena *arena)
{
	OWN_BUF out = { 0 };

	if (value->kind == JSON_STRING)
		return value->text;
	json_write_tree(&out, NULL, value, NESTED_MAX);
	return arena_strdup(arena, buf_text(&out));
}

static const char *member(const struct json *line, const char *name)
{
	const struct json *value = json_get(line, name);

	return value != NULL && value->kind == JSON_STRING ? value->text : NULL;
}

static bool is_plain(const char *key)
{
	return key[0] != '\0' && strpbrk(key, " \t\r\n=\"") == NULL;
}

static bool log_object(const struct external *plugin, const struct json *line, struct arena *arena)
{
	const char *message = member(line, "@message");
	enum log_level level = level_of(member(line, "@level"));
	struct log_pair pairs[PAIRS_MAX + 1] = { SOURCE(plugin), KV("timestamp", member(line, "@timestamp")) };
	size_t n = 5;

	if (message == NULL)
		return false;
	if (level >= LOG_TRACE)
		return true;
	for (const struct json *value = line->first; value != NULL; value = value->next)
		if (n < PAIRS_MAX && is_plain(value->name) && strcmp(value->name, "@message") != 0 && strcmp(value->name, "@level") != 0 &&
		    strcmp(value->name, "@timestamp") != 0)
			pairs[n++] = (struct log_pair)KV(value->name, text_of(value, arena));
	log_write_foreign(level < LOG_ERROR ? LOG_ERROR : level, message, pairs);
	return true;
}

/* Drops whole lines from the front. */
static void remember(struct buf *lines, const char *line)
{
	buf_printf(lines, "%.*s\n", LAST_ERRORS_MAX - 1, line);
	while (lines->len > LAST_ERRORS_MAX) {
		size_t first = strcspn(buf_text(lines), "\n") + 1;

		lines->len -= first;
		memmove(lines->data, lines->data + first, lines->len);
	}
}

void output_explain(struct external *plugin, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct buf *lines = &plugin->last_errors;

	if (lines->len > 0)
		err_set(err, err->code, "%s; the plugin's standard error ends with %s", arena_strdup(arena, err->text),
			go_quoted(arena, arena_strndup(arena, (const char *)lines->data, lines->len - 1)));
}

void output_log(struct external *plugin, const char *line, size_t len)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *object;
	enum log_level level;

	if (len == 0 || (line[0] == '{' && json_parse(line, len, arena, &object, NULL) == CODE_OK && log_object(plugin, object, arena)))
		return;
	level = level_of_text(plugin, line);
	if (level == LOG_DEBUG)
		remember(&plugin->last_errors, line);
	if (level < LOG_TRACE)
		log_write_foreign(level, line, (const struct log_pair[]){ SOURCE(plugin), { 0 } });
}
