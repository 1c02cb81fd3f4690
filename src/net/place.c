/* SPDX-License-Identifier: Apache-2.0 */
#include "net/place.h"

#include "base/blocking.h"
#include "base/buf.h"
#include "base/file_access.h"
#include "base/log.h"
#include "base/reason.h"
#include "base/string_list.h"
#include "config/config.h"

#include <errno.h>
#include <libgen.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

/* May somebody who is neither root nor us rename or remove what is in that directory? In one with the sticky bit each
 * can do that to his own files alone. */
static bool is_open_to_others(const struct stat *st)
{
	bool foreign = st->st_uid != 0 && st->st_uid != geteuid();

	return foreign || ((st->st_mode & S_IWOTH) != 0 && (st->st_mode & S_ISVTX) == 0);
}

static void warn_of_others(const char *directory, const struct stat *st)
{
	char mode[8];

	snprintf(mode, sizeof mode, "%04o", (unsigned)st->st_mode & 07777);
	log_warn("Other users can replace the socket and intercept its clients; the directory must be owned by root or "
		 "this process's user, and must not be writable by others",
		 KV("directory", directory), KV("mode", mode), KV_NUM("owner", st->st_uid),
		 KV("subsystem_name", "endpoints"));
}

/* A pod's volumes are open to all, and nobody else is there. */
static bool has_other_users(void)
{
	return getenv("KUBERNETES_SERVICE_HOST") == NULL;
}

/* Only root can create the service accounts. In a user namespace, root's files have the same owner as "/". */
static bool is_trusted_user(uid_t uid)
{
	struct passwd user, *found;
	char texts[2048];
	struct stat root;

	if (uid == 0 || uid == geteuid() || (stat("/", &root) == 0 && uid == root.st_uid))
		return true;
	return getpwuid_r(uid, &user, texts, sizeof texts, &found) == 0 && found != NULL &&
	       names_have("spire spire-agent spire-server " NAME " " NAME "-agent", found->pw_name);
}

enum code place_check_owner(const char *path, struct err *err)
{
	BLOCKING_ALLOWED; /* connecting and binding look up the same path */
	bool is_shared = false;
	OWN_BUF level = { 0 };

	for (const char *end = path; *end != '\0' && has_other_users();) {
		struct stat st;

		end = strchrnul(end + 1, '/');
		level.len = 0;
		buf_append(&level, path, (size_t)(end - path));
		if (lstat(buf_text(&level), &st) != 0) /* in a shared directory, anybody could create it next */
			return is_shared ? err_errno(err, CODE_NOT_FOUND, errno, "connect", NULL) : CODE_OK;
		if (is_shared && !is_trusted_user(st.st_uid))
			return err_because(err, CODE_PERMISSION_DENIED, REASON_SOCKET_OWNER,
					   "%s belongs to another user (uid %u), and any user could have created it",
					   buf_text(&level), (unsigned)st.st_uid);
		is_shared = stat(buf_text(&level), &st) == 0 && (st.st_mode & S_IWOTH) != 0;
	}
	return CODE_OK;
}

/* Appends the path and each directory above it, as far as they exist. A link can lead below other directories. */
static void add_levels(const char *path, bool follows_links, struct arena *arena, struct strings *out)
{
	char *level = arena_strdup(arena, path), *real;

	for (;; level = dirname(level)) {
		if (access(level, F_OK) == 0)
			ARENA_PUSH(arena, out->items, out->n, arena_strdup(arena, level));
		if (follows_links && (real = realpath(level, NULL)) != NULL) {
			add_levels(real, false, arena, out);
			free(real);
		}
		if (strcmp(level, "/") == 0 || strcmp(level, ".") == 0)
			return;
	}
}

static bool owns_any(uid_t uid, const struct strings *levels)
{
	struct stat st;

	for (size_t i = 0; i < levels->n; i++)
		if (lstat(levels->items[i], &st) == 0 && st.st_uid == uid)
			return true;
	return false;
}

enum code place_check_directories(const char *path, const char *data_dir, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct strings levels = { 0 }, data_levels = { 0 };
	struct stat st;

	add_levels(dirname(arena_strdup(arena, path)), true, arena, &levels);
	add_levels(data_dir, true, arena, &data_levels);
	for (size_t i = 0; i < levels.n && has_other_users(); i++) {
		const char *level = levels.items[i];
		bool is_shared_name;

		if (lstat(level, &st) != 0 || is_trusted_user(st.st_uid) || owns_any(st.st_uid, &data_levels))
			continue;
		/* Moving is good advice for a name in /tmp, but not for a home directory. */
		is_shared_name = place_check_owner(level, &(struct err){ 0 }) != CODE_OK;
		return err_set(err, CODE_UNAVAILABLE,
			       "%s belongs to another user (uid %u), so that user could replace the socket %s; "
			       "%sset a socket path whose directories belong to root or to the service's user",
			       level, (unsigned)st.st_uid, path, is_shared_name ? "move that directory away, or " : "");
	}
	return CODE_OK;
}

/* Each level above the socket: who can replace one of them can replace the socket. */
enum code place_make_parents(const char *path, bool strict, struct err *err)
{
	OWN_BUF level = { 0 };
	bool has_strangers = has_other_users(), warned = false;

	for (const char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
		struct stat st;

		level.len = 0;
		buf_append(&level, path, (size_t)(slash - path));
		if (mkdir(buf_text(&level), 0750) != 0 && errno != EEXIST)
			return file_access_error(err, CODE_UNAVAILABLE, errno, "create socket directory: mkdir",
						 buf_text(&level));
		if (place_check_owner(buf_text(&level), err) != CODE_OK)
			return err_set(err, CODE_UNAVAILABLE,
				       "%s, so that user could replace the socket %s; move that directory away, "
				       "or set another socket path",
				       err->text, path);
		if (has_strangers && !warned && stat(buf_text(&level), &st) == 0 && S_ISDIR(st.st_mode) && is_open_to_others(&st)) {
			if (strict)
				return err_set(err, CODE_UNAVAILABLE, "other users can write to %s", buf_text(&level));
			warn_of_others(buf_text(&level), &st);
			warned = true;
		}
	}
	return CODE_OK;
}

int place_probe(const char *path, pid_t *pid)
{
	struct sockaddr_un at = { .sun_family = AF_UNIX };
	struct ucred who = { 0 };
	socklen_t len = sizeof who;
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), why = 0;

	if (fd < 0)
		return errno;
	snprintf(at.sun_path, sizeof at.sun_path, "%s", path);
	if (connect(fd, (const struct sockaddr *)&at, sizeof at) == 0)
		getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len);
	else if (errno != EAGAIN)
		why = errno;
	close(fd);
	*pid = who.pid;
	return why;
}

enum code place_check(const char *path, struct err *err)
{
	struct stat st;

	if (stat(path, &st) != 0) /* a link to nowhere, or to a socket, holds nothing */
		return errno != ENOTDIR ? CODE_OK
					: err_errno(err, CODE_UNAVAILABLE, errno, "create socket directory: mkdir", path);
	if (S_ISSOCK(st.st_mode))
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE,
		       "listen unix %s: the path exists and is not a socket; move the file away, or set a different "
		       "socket_path",
		       path);
}

enum code place_prepare(const char *path, struct err *err)
{
	pid_t pid = 0;

	TRY(place_make_parents(path, false, err));
	TRY(place_check(path, err));
	if (place_probe(path, &pid) == 0)
		log_warn("Another process is listening on this socket path; replacing its socket",
			 KV("address", path), KV_NUM("pid", pid), KV("subsystem_name", "endpoints"));
	if (unlink(path) != 0 && errno != ENOENT)
		return file_access_error(err, CODE_UNAVAILABLE, errno, "remove", path);
	return CODE_OK;
}
