/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the `exec` section of a kubeconfig's user, and checks that its program can start. Nothing runs here. */
#include "kube/kubeconfig_fields.h"

#include "base/file.h"
#include "base/file_access.h"
#include "base/gotext.h"
#include "base/json_tree.h"
#include "base/json_writer.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define GROUP "client.authentication.k8s.io"

enum { EXTENSION_DEPTH = 24 };

static const struct field exec_fields[] = {
	{ "apiVersion", FIELD_TEXT },      { "command", FIELD_TEXT },
	{ "args", FIELD_TEXTS },           { "env", FIELD_LIST },
	{ "installHint", FIELD_TEXT },     { "provideClusterInfo", FIELD_BOOL },
	{ "interactiveMode", FIELD_TEXT }, { 0 },
};
static const struct field variable_fields[] = { { "name", FIELD_TEXT }, { "value", FIELD_TEXT }, { 0 } };

/* --- the program --- */

/* Returns 0 or an errno value. */
static int check_executable(const char *path)
{
	struct stat st;

	if (stat(path, &st) != 0)
		return errno;
	if (!S_ISREG(st.st_mode))
		return S_ISDIR(st.st_mode) ? EISDIR : EACCES;
	return access(path, X_OK) == 0 ? 0 : errno;
}

/* As in Go, the server's own PATH applies, without its relative directories. */
static const char *search_path(const char *command, const char *path, struct arena *arena)
{
	char *rest = arena_strdup(arena, path);

	for (const char *dir; (dir = strsep(&rest, ":")) != NULL;) {
		const char *candidate = arena_printf(arena, "%s/%s", dir, command);

		if (dir[0] == '/' && check_executable(candidate) == 0)
			return candidate;
	}
	return NULL;
}

/* For a missing interpreter, execve would only say "no such file or directory" about a file that exists. */
static enum code check_interpreter(const char *path, struct arena *arena, struct err *err)
{
	char head[256] = "", *interpreter;
	int fd = open(path, O_RDONLY | O_CLOEXEC), number;
	ssize_t n;

	if (fd < 0) /* a program need not be readable */
		return CODE_OK;
	n = file_pread(fd, head, sizeof head - 1, 0);
	close(fd);
	if (n < 0 || memcmp(head, "\177ELF", 4) == 0)
		return CODE_OK;
	if (memcmp(head, "#!", 2) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s is neither a Linux program nor a script that begins with #!", path);
	interpreter = head + 2 + strspn(head + 2, " \t");
	if (strstr(head, "\r\n") != NULL && strstr(head, "\r\n") < strchr(head, '\n'))
		return err_set(err, CODE_INVALID_ARGUMENT, "%s has Windows line endings; convert it with dos2unix",
			       path);
	interpreter[strcspn(interpreter, " \t\n")] = '\0';
	number = check_executable(interpreter);
	if (number == 0)
		return CODE_OK;
	return err_errno(err, CODE_INVALID_ARGUMENT, number, arena_printf(arena, "%s needs the interpreter", path),
			 go_quoted(arena, interpreter));
}

/* Returns the hint on one line and without control characters, after a separator. */
static const char *install_hint(const struct section *s)
{
	const char *hint = section_text(s, "installHint");
	OWN_BUF text = { 0 };
	bool gap = true;

	for (const char *at = hint != NULL ? hint : ""; *at != '\0'; at++) {
		if ((uint8_t)*at <= ' ') {
			gap = true;
			continue;
		}
		if (gap)
			buf_puts(&text, text.len == 0 ? "; " : " ");
		buf_put(&text, (uint8_t)*at);
		gap = false;
	}
	return arena_strdup(s->arena, buf_text(&text));
}

static enum code find_program(const struct section *s, struct exec_plugin *out)
{
	const char *command = section_text(s, "command"), *path = getenv("PATH");
	int number;

	if (command == NULL)
		return section_fail(s, NULL, "%s has no command", s->what);
	if (strchr(command, '/') == NULL) {
		out->path = search_path(command, path != NULL ? path : "", s->arena);
		if (out->path == NULL)
			return section_fail(s, "command", "%s: executable %s not found in PATH (%s)%s", s->what,
					    command, path != NULL ? path : "not set", install_hint(s));
	} else {
		command = out->path = section_path(s, command);
		number = check_executable(command);
		if (number != 0) {
			err_errno_text(s->err, CODE_INVALID_ARGUMENT, number, "cannot run", command);
			return section_fail(s, "command", "%s: %s%s", s->what, s->err->text, install_hint(s));
		}
	}
	if (check_interpreter(out->path, s->arena, s->err) != CODE_OK)
		return section_fail(s, "command", "%s: %s", s->what, s->err->text);
	file_access_warn(out->path, FILE_TRUSTED);
	out->argv[out->n_argv++] = command;
	return CODE_OK;
}

/* --- its input --- */

static enum code read_version(const struct section *s, struct exec_plugin *out)
{
	const char *version = section_text(s, "apiVersion"), *mode = section_text(s, "interactiveMode");

	if (version == NULL || (strcmp(version, GROUP "/v1") != 0 && strcmp(version, GROUP "/v1beta1") != 0))
		return section_fail(s, "apiVersion",
				    "apiVersion of %s is \"%s\", but must be " GROUP "/v1 or " GROUP "/v1beta1",
				    s->what, version != NULL ? version : "");
	if (mode == NULL && strcmp(version, GROUP "/v1") == 0)
		return section_fail(s, NULL, "%s must set interactiveMode; add `interactiveMode: Never`", s->what);
	if (mode != NULL && strcmp(mode, "Never") != 0 && strcmp(mode, "IfAvailable") != 0)
		return section_fail(
			s, "interactiveMode",
			"interactiveMode of %s is \"%s\", but must be Never or IfAvailable, because the server "
			"has no terminal",
			s->what, mode);
	out->api_version = version;
	return CODE_OK;
}

static enum code read_variable(const struct section *s, const struct json *item, struct exec_plugin *out)
{
	const struct section variable = section_within(s, item, arena_printf(s->arena, "an env item of %s", s->what));
	const char *name, *value;

	TRY(section_check(&variable, variable_fields));
	name = section_text(&variable, "name");
	value = section_text(&variable, "value");
	if (name == NULL)
		return section_fail(&variable, NULL, "%s has no name", variable.what);
	out->env[out->n_env++] = arena_printf(s->arena, "%s=%s", name, value != NULL ? value : "");
	return CODE_OK;
}

static enum code write_cluster_info(const struct section *cluster, struct span roots, struct buf *out)
{
	const struct json *config = &(struct json){ .kind = JSON_NULL };

	for (const struct json *at = json_first(cluster->json, "extensions", JSON_ARRAY); at != NULL; at = at->next)
		if (strcmp(json_text_of(at, "name"), GROUP "/exec") == 0 && json_get(at, "extension") != NULL)
			config = json_get(at, "extension");
	json_write(out, J_BEGIN_OBJECT("cluster"), J_STR("server", section_text(cluster, "server")),
		   J_OPT("tls-server-name", section_text(cluster, "tls-server-name")),
		   J_IF(section_flag(cluster, "insecure-skip-tls-verify"), J_BOOL("insecure-skip-tls-verify", true)),
		   J_IF(roots.len > 0, J_BASE64("certificate-authority-data", roots.data, roots.len)),
		   J_OPT("proxy-url", section_text(cluster, "proxy-url")),
		   J_IF(section_flag(cluster, "disable-compression"), J_BOOL("disable-compression", true)));
	if (!json_write_tree(out, "config", config, EXTENSION_DEPTH))
		return section_fail(cluster, "extensions", "an extension of %s is nested more than %d levels deep",
				    cluster->what, EXTENSION_DEPTH);
	json_write(out, J_END_OBJECT);
	return CODE_OK;
}

static enum code add_exec_info(const struct section *s, const struct section *cluster, struct span roots,
			       struct exec_plugin *out)
{
	OWN_BUF info = { 0 };

	json_write(&info, J_BEGIN_OBJECT(NULL), J_STR("kind", "ExecCredential"), J_STR("apiVersion", out->api_version),
		   J_BEGIN_OBJECT("spec"));
	if (section_flag(s, "provideClusterInfo"))
		TRY(write_cluster_info(cluster, roots, &info));
	json_write(&info, J_BOOL("interactive", false), J_END_OBJECT, J_END_OBJECT);
	out->env[out->n_env++] = arena_printf(s->arena, "KUBERNETES_EXEC_INFO=%s", buf_text(&info));
	return CODE_OK;
}

enum code kubeconfig_read_exec(const struct section *user, const struct section *cluster, struct span roots,
			       const struct exec_plugin **out)
{
	const struct section s =
		section_within(user, section_get(user, "exec"), arena_printf(user->arena, "exec of %s", user->what));
	const struct json *args = section_get(&s, "args"), *env = section_get(&s, "env");
	struct exec_plugin *plugin = arena_zalloc(s.arena, sizeof *plugin);

	TRY(section_check(&s, exec_fields));
	plugin->argv = arena_zalloc(s.arena, (2 + (size_t)(args != NULL ? args->n : 0)) * sizeof *plugin->argv);
	plugin->env = arena_zalloc(s.arena, (1 + (size_t)(env != NULL ? env->n : 0)) * sizeof *plugin->env);
	TRY(find_program(&s, plugin));
	TRY(read_version(&s, plugin));
	for (const struct json *arg = args != NULL ? args->first : NULL; arg != NULL; arg = arg->next)
		plugin->argv[plugin->n_argv++] = arg->kind == JSON_NULL ? "" : arg->text;
	for (const struct json *item = env != NULL ? env->first : NULL; item != NULL; item = item->next)
		TRY(read_variable(&s, item, plugin));
	TRY(add_exec_info(&s, cluster, roots, plugin));
	*out = plugin;
	return CODE_OK;
}
