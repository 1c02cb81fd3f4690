/* SPDX-License-Identifier: Apache-2.0 */
#include "preflight/paths.h"

#include "base/file_access.h"
#include "base/path.h"
#include "config/agent.h"
#include "config/password.h"
#include "net/listener.h"
#include "net/place.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

/* The nearest level of a path that exists, and what keeps this process from creating files there. */
struct obstacle {
	const char *directory;
	bool missing; /* levels below `directory` have to be created */
	int number;   /* an errno; 0 if there is no obstacle */
	uid_t owner;  /* of `directory`; (uid_t)-1 if unknown */
};

static const char *parent_of(const char *path, struct arena *arena)
{
	return dirname(arena_strdup(arena, path));
}

/* Root has write permission in /proc and /sys, but cannot create anything there. */
static bool is_kernel_directory(const char *path)
{
	struct statfs fs;

	return statfs(path, &fs) == 0 && (fs.f_type == PROC_SUPER_MAGIC || fs.f_type == SYSFS_MAGIC);
}

static struct obstacle find_obstacle(const char *path, struct arena *arena)
{
	struct obstacle found = { .directory = path, .owner = (uid_t)-1 };
	struct stat st;

	while (stat(found.directory, &st) != 0) {
		const char *parent;

		found.number = errno;
		parent = parent_of(found.directory, arena);
		/* mkdir does not follow a link whose target is missing. */
		if (found.number != ENOENT || lstat(found.directory, &st) == 0 || strcmp(parent, found.directory) == 0)
			return found;
		found.directory = parent;
		found.missing = true;
	}
	found.owner = st.st_uid;
	if (!S_ISDIR(st.st_mode))
		found.number = ENOTDIR;
	else if (is_kernel_directory(found.directory))
		found.number = EPERM;
	else
		found.number = faccessat(AT_FDCWD, found.directory, W_OK | X_OK, AT_EACCESS) == 0 ? 0 : errno;
	return found;
}

/* systemd creates a unit's RuntimeDirectory, StateDirectory and LogsDirectory when it starts the unit. */
static bool is_left_to_systemd(const struct obstacle *obstacle)
{
	static const char *const parents[] = { "/run", "/var/run", "/var/lib", "/var/log" };

	for (size_t i = 0; obstacle->missing && i < sizeof parents / sizeof parents[0]; i++)
		if (strcmp(obstacle->directory, parents[i]) == 0)
			return true;
	return false;
}

static enum code reject(const char *key, const char *path, const struct obstacle *obstacle, struct err *err)
{
	struct err why = { 0 };

	err_errno_text(&why, CODE_INVALID_ARGUMENT, obstacle->number,
		       obstacle->missing || obstacle->owner == (uid_t)-1 || obstacle->number == ENOTDIR ? "mkdir"
													: "write to",
		       path);
	return err_set(err, CODE_INVALID_ARGUMENT, "%s; make \"%s\" a writable directory, or change %s", why.text,
		       obstacle->directory, key);
}

enum code preflight_own_directory(struct preflight *preflight, const char *key, const char *path, struct err *err)
{
	const struct obstacle obstacle = find_obstacle(path, preflight->arena);

	return obstacle.number == 0 ? CODE_OK : reject(key, path, &obstacle, err);
}

enum code preflight_directory(struct preflight *preflight, const char *key, const char *path, struct err *err)
{
	const struct obstacle obstacle = find_obstacle(path, preflight->arena);
	struct err why = { 0 };

	if (obstacle.number == 0)
		return CODE_OK;
	if (obstacle.number != EACCES || obstacle.owner == geteuid())
		return reject(key, path, &obstacle, err);
	/* An owner other than root is probably the program's user. */
	if (obstacle.owner != 0 || is_left_to_systemd(&obstacle))
		return CODE_OK;
	reject(key, path, &obstacle, &why);
	preflight_warn(preflight, PREFLIGHT_MINOR,
		       "A start as the current user would fail, because a directory is not writable", NULL, NULL,
		       why.text);
	return CODE_OK;
}

enum code preflight_parent(struct preflight *preflight, const char *key, const char *path, struct err *err)
{
	return preflight_directory(preflight, key, parent_of(path, preflight->arena), err);
}

enum code preflight_socket(struct preflight *preflight, const char *key, const char *path, struct err *err)
{
	if (path == NULL)
		return CODE_OK;
	TRY(listener_unix_check(path, err));
	TRY(place_check(path, err));
	return preflight_parent(preflight, key, path, err);
}

/* A command takes the owner of data_dir for the service's user, if nobody else can write there. */
static bool knows_service_user(const struct preflight *preflight)
{
	struct stat st;

	return preflight->mode == PREFLIGHT_RUN || preflight->mode == PREFLIGHT_SERVICE ||
	       (stat(preflight->config->data_dir, &st) == 0 && (st.st_mode & (S_IWGRP | S_IWOTH)) == 0);
}

enum code preflight_socket_owners(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;
	const char *paths[] = { config->socket_path, config->agent != NULL ? config->agent->admin_socket_path : NULL };
	struct err why = { 0 };

	for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
		if (paths[i] == NULL || place_check_directories(paths[i], config->data_dir, &why) == CODE_OK)
			continue;
		if (knows_service_user(preflight))
			return err_set(err, why.code, "%s", why.text);
		preflight_warn(preflight, PREFLIGHT_MINOR,
			       "A start would fail, unless the service runs as the owner of the socket's directory",
			       NULL, NULL, why.text);
	}
	return CODE_OK;
}

/* The import creates data_dir and its parents. */
static bool is_created_by_import(const struct preflight *preflight, const char *directory)
{
	const char *data_dir = path_join(preflight->arena, preflight->config->data_dir, NULL);
	const char *clean = path_join(preflight->arena, directory, NULL);
	size_t len = strlen(clean);

	return strncmp(data_dir, clean, len) == 0 && (data_dir[len] == '\0' || data_dir[len] == '/');
}

static enum code reject_log(int number, const char *path, struct err *err)
{
	struct err why = { 0 };

	err_errno_text(&why, CODE_INVALID_ARGUMENT, number, "open", path);
	return err_set(err, CODE_INVALID_ARGUMENT, "%s; set log_file to a writable file in an existing directory",
		       why.text);
}

enum code preflight_log_file(struct preflight *preflight, struct err *err)
{
	const char *path = preflight->config->log.file, *directory;
	struct obstacle obstacle;
	struct stat st;

	if (path == NULL || !preflight_is_migration(preflight))
		return CODE_OK;
	if (stat(path, &st) == 0) {
		if (S_ISDIR(st.st_mode))
			return reject_log(EISDIR, path, err);
		return access(path, W_OK) == 0 || errno == EACCES ? CODE_OK : reject_log(errno, path, err);
	}
	directory = parent_of(path, preflight->arena);
	obstacle = find_obstacle(directory, preflight->arena);
	/* A stopped unit loses only its directory in /run. */
	if (obstacle.missing && !is_created_by_import(preflight, directory) &&
	    !(is_left_to_systemd(&obstacle) && strstr(obstacle.directory, "/run") != NULL))
		return reject_log(ENOENT, path, err);
	return preflight_directory(preflight, "log_file", directory, err);
}

enum code preflight_log_rotation(struct preflight *preflight, struct err *err __attribute__((unused)))
{
	const struct log_options *log = &preflight->config->log;
	char *path = log->rotation.enabled ? realpath(log->file, NULL) : NULL;
	struct err why = { 0 };
	struct stat st;

	if (path != NULL && stat(path, &st) == 0 && S_ISREG(st.st_mode) &&
	    preflight_parent(preflight, "log_file", path, &why) != CODE_OK)
		preflight_warn(preflight, PREFLIGHT_MINOR, "The log file cannot be rotated", NULL, NULL, why.text);
	free(path);
	return CODE_OK;
}

void preflight_permissions(const struct preflight *preflight, const char *keys_path)
{
	const struct config *config = preflight->config;

	file_access_warn(config->path, config->has_password ? FILE_SECRET : FILE_TRUSTED);
	file_access_warn(config->data_dir, FILE_DATA_DIR);
	if (config->cluster.enabled)
		file_access_warn(config->cluster.join_token_file, FILE_SECRET);
	if (keys_path != NULL)
		file_access_warn(parent_of(keys_path, preflight->arena), FILE_DIRECTORY);
	if (config->log.file != NULL) {
		file_access_warn(config->log.file, FILE_TRUSTED);
		file_access_warn(parent_of(config->log.file, preflight->arena), FILE_DIRECTORY);
	}
	for (size_t i = 0; i < config->n_plugins; i++) {
		const struct config_plugin *plugin = &config->plugins[i];

		if (!plugin->enabled)
			continue;
		file_access_warn(plugin->data_file,
				 config_file_has_password(plugin->data_file) ? FILE_SECRET : FILE_TRUSTED);
		file_access_warn(plugin->cmd, FILE_TRUSTED);
	}
}
