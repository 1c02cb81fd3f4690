/* SPDX-License-Identifier: Apache-2.0 */
/* Each step is checked before the walk looks below it, so no other user can change a step that has passed. */
#include "agent/files/trusted_path.h"

#include "base/log.h"
#include "base/path.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { LINKS_MAX = 40 };

/* In a user namespace, the system's directories have the owner of "/". A pod's volumes are open to all by default. */
static bool is_trusted(const struct stat *st, const struct stat *root)
{
	mode_t others = st->st_gid == 0 || st->st_gid == getegid() ? S_IWOTH : S_IWOTH | S_IWGRP;

	return (st->st_uid == 0 || st->st_uid == geteuid() || st->st_uid == root->st_uid) &&
	       (!S_ISDIR(st->st_mode) || (st->st_mode & others) == 0 || (st->st_mode & S_ISVTX) != 0 ||
		getenv("KUBERNETES_SERVICE_HOST") != NULL);
}

static enum code visit(const char *path, gid_t group, struct stat *st, struct err *err)
{
	struct stat root;

	if (lstat(path, st) != 0 &&
	    (mkdir(path, 0755) == 0 ? group != (gid_t)-1 && chmod(path, 0755) != 0 : errno != EEXIST))
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "mkdir", path);
	if (lstat(path, st) != 0 || stat("/", &root) != 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "stat", path);
	if (!is_trusted(st, &root))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "other users can write to %s, and could redirect or replace the files; name a new "
			       "directory below /run, or run the command as the owner",
			       path);
	if (group != (gid_t)-1 && (st->st_mode & (st->st_gid == group ? S_IXGRP : S_IXOTH)) == 0)
		log_warn("The -group may be unable to enter a directory; change its mode", KV("path", path));
	return CODE_OK;
}

enum code trusted_path_create(const char *path, gid_t group, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	char *rest = arena_strdup(arena, path), *target = arena_alloc(arena, PATH_MAX);
	const char *checked = "/";

	for (int links = 0; rest != NULL;) {
		const char *next = path_join(arena, checked, strsep(&rest, "/"));
		struct stat st;
		ssize_t len;

		TRY(visit(next, group, &st, err));
		if (!S_ISLNK(st.st_mode)) {
			checked = next;
			continue;
		}
		if ((len = readlink(next, target, PATH_MAX)) < 0 || ++links > LINKS_MAX)
			return err_errno(err, CODE_INVALID_ARGUMENT, len < 0 ? errno : ELOOP, "open", next);
		checked = target[0] == '/' ? "/" : checked;
		rest = arena_printf(arena, "%.*s/%s", (int)len, target, rest ?: "");
	}
	return CODE_OK;
}
