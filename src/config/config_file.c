/* SPDX-License-Identifier: Apache-2.0 */
/* The bytes of the configuration file, and paths. */
#include "config/config_raw.h"

#include "base/io_source.h"
#include "base/limits.h"
#include "base/path.h"
#include "base/text_file.h"
#include "base/text_hint.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static enum code too_large(const char *path, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "%s is larger than %d bytes", path, LIMIT_CONFIG);
}

static bool is_special(char c)
{
	return c != '\0' && strchr("*#$@!?-0123456789", c) != NULL;
}

static bool is_name(char c)
{
	return c == '_' || (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

/* The variable that text[0..len), behind a '$', names, and how many bytes that takes; *name_len 0 when it names none.
 * Bad forms ("${}", "${" without an end) are eaten, as Go's os.Expand eats them. */
static size_t shell_name(const char *text, size_t len, const char **name, size_t *name_len)
{
	*name = text;
	*name_len = 0;
	if (len > 0 && text[0] == '{') {
		const char *end = len > 2 && is_special(text[1]) && text[2] == '}' ? text + 2 : memchr(text, '}', len);

		if (end == NULL)
			return 1;
		*name = text + 1;
		*name_len = (size_t)(end - text) - 1;
		return *name_len + 2;
	}
	if (len > 0 && is_special(text[0]))
		*name_len = 1;
	else
		while (*name_len < len && is_name(text[*name_len]))
			++*name_len;
	return *name_len;
}

static void put_variable(struct buf *out, struct arena *arena, const char *name, size_t len)
{
	const char *value = len == 1 && name[0] == '$' ? "$" : getenv(arena_strndup(arena, name, len));

	if (value != NULL)
		buf_puts(out, value);
}

static enum code expand(struct span in, const char *path, struct arena *arena, struct buf *out, struct err *err)
{
	const char *data = (const char *)in.data, *end = data + in.len;
	const char *last_brace = in.len > 0 ? memrchr(data, '}', in.len) : NULL;

	for (const char *at = data; at < end;) {
		const char *dollar = memchr(at, '$', (size_t)(end - at)), *name;
		size_t name_len, used;

		if (dollar == NULL || dollar + 1 == end)
			dollar = end;
		buf_append(out, at, (size_t)(dollar - at));
		if (dollar == end)
			break;
		at = dollar + 1;
		if (*at == '{' && (last_brace == NULL || last_brace < at)) { /* else each one would look to the end */
			at++;
			continue;
		}
		used = shell_name(at, (size_t)(end - at), &name, &name_len);
		if (used == 0)
			buf_put(out, '$');
		else if (name_len > 0)
			put_variable(out, arena, name, name_len);
		at += used;
		if (out->len > LIMIT_CONFIG)
			return too_large(path, err);
	}
	return CODE_OK;
}

enum code read_config_source(struct io_reader source, const char *path, bool expand_env, struct arena *arena,
			     struct span *out, struct err *err)
{
	OWN_BUF expanded = { 0 };
	struct span text;

	if (text_read_all(source, path, LIMIT_CONFIG, arena, &text, err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", err->text);
	if (expand_env) {
		TRY(expand(text, path, arena, &expanded, err));
		text = (struct span){ arena_memdup(arena, expanded.data, expanded.len), expanded.len };
	}
	*out = text;
	return CODE_OK;
}

enum code read_config_file(const char *path, bool expand_env, struct arena *arena, struct span *out, struct err *err)
{
	struct io_file file = { open(path, O_RDONLY | O_CLOEXEC), path };
	enum code rc;

	if (file.fd < 0)
		return err_errno(err, errno == ENOENT ? CODE_NOT_FOUND : CODE_INVALID_ARGUMENT, errno, "open", path);
	rc = read_config_source(io_from_file(&file), path, expand_env, arena, out, err);
	close(file.fd);
	return rc;
}

/* A name or a path with such a character looks right, and is another one. The parser limits the depth. */
static void note_odd_characters(struct check *c, const char *path, const struct hcl_value *value)
{
	OWN_BUF cause = { 0 };

	if (value->kind == HCL_STRING && strchr(value->text, '\n') == NULL && text_explain_first(value->text, &cause))
		NOTE(c, LOG_WARN, "A configuration value contains an invisible or typographic character",
		     KV("path", path), KV_NUM("line", value->pos.line),
		     KV("error", arena_strdup(c->arena, buf_text(&cause))));
	for (const struct hcl_value *at = value->first; at != NULL; at = at->next)
		note_odd_characters(c, path, at);
	for (const struct hcl_item *at = value->items; at != NULL; at = at->next)
		note_odd_characters(c, path, at->value);
}

enum code parse_config_text(struct check *c, const char *path, struct span text, struct hcl_value **root,
			    struct err *err)
{
	const char *format = text_foreign_format(text);

	if (hcl_parse((const char *)text.data, text.len, c->arena, root, err) == CODE_OK) {
		note_odd_characters(c, path, *root);
		return CODE_OK;
	}
	if (format == NULL && text.len > 0 &&
	    memmem(text.data, text.len, "apiVersion: ", strlen("apiVersion: ")) != NULL)
		format = "YAML, such as a ConfigMap; extract the configuration from it";
	if (format == NULL && fnmatch("*.y?(a)ml", path, FNM_EXTMATCH | FNM_CASEFOLD) == 0) /* SPIRE goes by the name */
		return err_set(err, err->code, "Trefoil does not read YAML; write the configuration in HCL or JSON");
	return format == NULL ? err->code : err_set(err, err->code, "%s (the file is %s)", err->text, format);
}

bool holds_state(struct arena *arena, const char *data_dir)
{
	return access(arena_printf(arena, "%s/state.db", data_dir), F_OK) == 0 ||
	       access(arena_printf(arena, "%s/state.current", data_dir), F_OK) == 0;
}

enum code absolute_path(struct arena *arena, const char *path, const char **out, struct err *err)
{
	char *cwd = path[0] == '/' ? xstrdup("/") : getcwd(NULL, 0);

	if (cwd == NULL)
		return err_errno(err, CODE_INTERNAL, errno, "getwd", ".");
	*out = path_join(arena, cwd, path);
	free(cwd);
	return CODE_OK;
}
