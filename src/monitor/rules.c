/* SPDX-License-Identifier: Apache-2.0 */
/* The limits of the server process and of the key process. They are computed once, from keys that cannot be shared
 * settings. The server reads everything but the protected files, and writes only in its own directories. */
#include "monitor/inside.h"

#include "base/file.h"
#include "base/path.h"
#include "ca/key_manager.h"
#include "config/settings.h"
#include "confine/confine.h"

#include <dirent.h>
#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

OWNABLE(DIR, closedir)
OWNABLE(FILE, fclose)

/* An HSM's module runs in the server, and may need any file or program. */
bool rules_has_module(const struct config *config)
{
	return !config->key_manager->external && strcmp(config->key_manager->name, "pkcs11") == 0;
}

/* --- the protected directory --- */

/* Returns the rest of `path` if it is `directory` or lies below it, and otherwise NULL. */
static const char *below(const char *path, const char *directory)
{
	size_t len = strcmp(directory, "/") == 0 ? 0 : strlen(directory);

	return strncmp(path, directory, len) == 0 && (path[len] == '\0' || path[len] == '/') ? path + len : NULL;
}

/* A mounted file has no rest, and must get no final slash. */
static const char *join(const char *directory, const char *rest, struct arena *arena)
{
	return rest[0] == '\0' ? directory : path_join(arena, directory, rest);
}

struct mount {
	const char *device, *root, *point;
};

/* The kernel writes a space as \040. */
static const char *next_field(char **line, struct arena *arena)
{
	char *field = arena_strdup(arena, strsep(line, " ") ?: "");

	for (char *at = field; (at = strchr(at, '\\')) != NULL && strlen(at) >= 4; at++) {
		*at = (char)strtol(arena_strndup(arena, at + 1, 3), NULL, 8);
		memmove(at + 1, at + 4, strlen(at + 4) + 1);
	}
	return field;
}

static size_t read_mounts(struct arena *arena, struct mount **out)
{
	OWN(FILE) file = fopen("/proc/self/mountinfo", "re");
	size_t n = 0, size = 0;
	char *line = NULL;

	while (file != NULL && getline(&line, &size, file) > 0) {
		const char *fields[5];
		char *rest = line;

		for (size_t i = 0; i < 5; i++)
			fields[i] = next_field(&rest, arena);
		ARENA_PUSH(arena, *out, n, ((struct mount){ fields[2], fields[3], fields[4] }));
	}
	free(line);
	return n;
}

/* Adds `path`, and each other path that leads to it through a mount of its file system. */
static void add_all_paths(struct strings *paths, const char *path, const struct mount *mounts, size_t n,
			  struct arena *arena)
{
	const struct mount *own = NULL;
	const char *in_device;

	ARENA_PUSH(arena, paths->items, paths->n, path);
	for (size_t i = 0; i < n; i++)
		if (below(path, mounts[i].point) != NULL && (own == NULL || below(mounts[i].point, own->point) != NULL))
			own = &mounts[i];
	if (own == NULL)
		return;
	in_device = join(own->root, below(path, own->point), arena);
	for (size_t i = 0; i < n; i++)
		if (strcmp(mounts[i].device, own->device) == 0 && below(in_device, mounts[i].root) != NULL)
			ARENA_PUSH(arena, paths->items, paths->n,
				   join(mounts[i].point, below(in_device, mounts[i].root), arena));
}

struct strings rules_all_paths(const char *path, struct arena *arena)
{
	struct mount *mounts = NULL;
	size_t n = read_mounts(arena, &mounts);
	struct strings paths = { 0 };

	add_all_paths(&paths, path, mounts, n, arena);
	return paths;
}

/* The paths of the protected directory, and of what is mounted into it. None while the directory is empty, because
 * limits on reading have a cost. The directory itself is not resolved, so that no failure which the server can cause
 * changes the result. */
static struct strings protected_paths(struct arena *arena)
{
	const char *parent = realpath(path_join(arena, SETTINGS_UPSTREAM_DIR, ".."), arena_alloc(arena, PATH_MAX));
	const char *path = path_join(arena, parent ?: "/", strrchr(SETTINGS_UPSTREAM_DIR, '/') + 1);
	struct mount *mounts = NULL;
	struct strings paths = { 0 };
	size_t n;

	if (parent == NULL || !settings_has_protected_files())
		return paths;
	n = read_mounts(arena, &mounts);
	add_all_paths(&paths, path, mounts, n, arena);
	for (size_t i = 0; i < n; i++)
		if (below(mounts[i].point, path) != NULL)
			add_all_paths(&paths, mounts[i].point, mounts, n, arena);
	return paths;
}

/* Landlock can only allow, so each other entry of each parent directory gets a rule. Such a rule is lost when the entry
 * is replaced, and programs replace the files in /etc. A mount there therefore stays readable, and `doctor` says so. */
static void allow_reading_around(struct confine_rules *rules, struct strings hidden, struct arena *arena)
{
	struct strings parents = { 0 };

	ARENA_PUSH(arena, parents.items, parents.n, "/");
	for (size_t i = 0; i < parents.n; i++) {
		OWN(DIR) list = opendir(parents.items[i]);

		if (list == NULL && below(hidden.items[0], parents.items[i]) != NULL)
			rules->error = rules->error ?: errno;
		for (const struct dirent *entry; list != NULL && (entry = readdir(list)) != NULL;) {
			const char *path = path_join(arena, parents.items[i], entry->d_name);
			bool is_parent = false;

			if (strlen(path) <= strlen(parents.items[i]) || strings_have(&hidden, path) ||
			    readlink(path, &(char){ 0 }, 1) >= 0) /* a link's target has its own rule */
				continue;
			for (size_t k = 0; k < hidden.n; k++)
				is_parent |= below(hidden.items[k], path) != NULL;
			if (is_parent && strcmp(path, "/etc") != 0)
				ARENA_PUSH(arena, parents.items, parents.n, path);
			else
				confine_allow(rules, path, CONFINE_READ);
		}
	}
}

/* --- writing --- */

/* A rule needs an existing directory. If it cannot be created, its user reports that. */
static void allow_directory(struct confine_rules *rules, const char *path, mode_t mode, unsigned rights)
{
	file_make_folders(path, mode, NULL);
	confine_allow(rules, path, rights);
}

static int limit_files(const struct config *config, struct arena *arena)
{
	static const char *const may_be_links[] = { "bundle-acme", "node", "raft", "raft/log" };
	const struct strings hidden = config->key_process ? protected_paths(arena) : (struct strings){ 0 };
	struct confine_rules rules = confine_begin(CONFINE_CHANGE | (hidden.n > 0 ? CONFINE_READ : 0));

	allow_directory(&rules, config->data_dir, 0755, CONFINE_CHANGE);
	for (size_t i = 0; i < sizeof may_be_links / sizeof *may_be_links; i++)
		confine_allow(&rules, arena_printf(arena, "%s/%s", config->data_dir, may_be_links[i]), CONFINE_CHANGE);
	confine_allow_beside(&rules, arena_printf(arena, "%s/state.db", config->data_dir), CONFINE_CHANGE);
	allow_directory(&rules, dirname(arena_strdup(arena, config->socket_path)), 0750, CONFINE_SOCKETS);
	confine_allow(&rules, monitor.options.runtime_directory, CONFINE_CHANGE);
	confine_allow(&rules, monitor.plugin_directory, CONFINE_SOCKETS);
	confine_allow(&rules, "/dev/null", CONFINE_WRITE);
	if (!config->key_process)
		confine_allow_beside(&rules, config->key_manager->file, CONFINE_CHANGE);
	monitor.limits_reading = hidden.n > 0;
	if (hidden.n > 0)
		allow_reading_around(&rules, hidden, arena);
	return confine_enforce(&rules);
}

/* The server runs without Landlock if the system does not support its rules. But a compromised server can cause a lack
 * of resources, which must not lift the limits of the next process. */
enum code rules_confine_server(const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	int why = rules_has_module(config) ? 0 : limit_files(config, arena);

	monitor.landlock_error = why;
	confine_calls(rules_has_module(config) ? CONFINE_WITH_PROGRAMS : CONFINE_NO_PROGRAMS);
	if (why == ENOMEM || why == EMFILE || why == ENFILE || why == EAGAIN)
		return err_errno(err, CODE_UNAVAILABLE, why, "cannot confine the server", NULL);
	return CODE_OK;
}

bool rules_confine_key_process(const struct config *config)
{
	struct confine_rules rules = confine_begin(CONFINE_CHANGE);
	OWN_STRUCT(arena) arena = arena_new();
	bool limits_files;

	confine_allow(&rules, config->data_dir, CONFINE_CHANGE);
	confine_allow_beside(&rules, config->key_manager->file, CONFINE_CHANGE);
	if (config->key_manager->file != NULL) /* a rotation must also work after that directory was mounted again */
		confine_allow_beside(&rules, dirname(arena_strdup(arena, config->key_manager->file)), CONFINE_CHANGE);
	limits_files = confine_enforce(&rules) == 0;
	return confine_calls(CONFINE_HELPER) && limits_files;
}
