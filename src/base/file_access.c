/* SPDX-License-Identifier: Apache-2.0 */
#include "base/file_access.h"

#include "base/arena.h"
#include "base/buf.h"
#include "base/crc.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/string_list.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <pwd.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { WARNED_MAX = 64, PASSWD_BYTES = 2048 };

/* --- what others can access --- */

/* Some files are read again for each request. */
bool file_access_is_first_warning(const char *path, mode_t mode)
{
	static _Atomic uint32_t warned[WARNED_MAX];
	static atomic_uint n_warned;
	uint32_t id = crc32c(mode & 07777, path, strlen(path)) | 1;

	for (size_t i = 0; i < WARNED_MAX; i++)
		if (warned[i] == id)
			return false;
	warned[n_warned++ % WARNED_MAX] = id;
	return true;
}

/* Returns the message of the warning, or NULL. */
static const char *exposure(mode_t mode, enum file_role role)
{
	bool in_pod = getenv("KUBERNETES_SERVICE_HOST") != NULL, writable = (mode & S_IWOTH) != 0;

	if (role == FILE_DIRECTORY || role == FILE_DATA_DIR)
		return S_ISDIR(mode) && writable && !in_pod && (role == FILE_DATA_DIR || (mode & S_ISVTX) == 0)
			       ? "All users can add or replace files in this directory"
			       : NULL;
	if (!S_ISREG(mode))
		return NULL;
	if (writable)
		return "All users can modify this file";
	return role == FILE_SECRET && (mode & S_IROTH) != 0 && !in_pod ? "All users can read this secret" : NULL;
}

static void warn_if_exposed(const char *path, const struct stat *st, enum file_role role)
{
	const char *message = exposure(st->st_mode, role);
	OWN_STRUCT(arena) arena = NULL;
	const char *remedy;
	char mode[8];

	if (message == NULL || !file_access_is_first_warning(path, st->st_mode))
		return;
	snprintf(mode, sizeof mode, "%04o", (unsigned)st->st_mode & 07777);
	arena = arena_new();
	remedy = arena_printf(arena, "chmod %s %s", role == FILE_SECRET ? "o-rw" : "o-w", shell_word(arena, path));
	log_warn(message, KV("path", path), KV("mode", mode), KV("remedy", remedy));
}

/* Whoever can write a directory can replace the files in it, whatever their modes are. */
void file_access_warn_of(const char *path, const struct stat *st, enum file_role role)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *directory = dirname(arena_strdup(arena, path));
	struct stat directory_st;

	if (st->st_nlink == 0) /* a memfd has mode 0777, but no name by which others could open it */
		return;
	warn_if_exposed(path, st, role);
	if (S_ISREG(st->st_mode) && stat(directory, &directory_st) == 0)
		warn_if_exposed(directory, &directory_st, FILE_DIRECTORY);
}

struct check {
	const char *path;
	enum file_role role;
};

static void check_work(void *ctx)
{
	const struct check *check = ctx;
	struct stat st;

	if (stat(check->path, &st) == 0)
		file_access_warn_of(check->path, &st, check->role);
}

void file_access_warn(const char *path, enum file_role role)
{
	if (path != NULL)
		offload_wait(check_work, &(struct check){ path, role });
}

/* --- what this process cannot access --- */

static void put_user(struct buf *out, uid_t uid, const char *number_prefix)
{
	struct passwd entry, *found = NULL;
	char text[PASSWD_BYTES];

	if (getpwuid_r(uid, &entry, text, sizeof text, &found) == 0 && found != NULL)
		buf_puts(out, found->pw_name);
	else
		buf_printf(out, "%s%u", number_prefix, (unsigned)uid);
}

void file_access_explain(struct buf *out, const char *path, uid_t owner, const char *remedy)
{
	OWN_STRUCT(arena) arena = arena_new();

	buf_printf(out, "\"%s\" is owned by ", path);
	put_user(out, owner, "user ");
	buf_puts(out, ", and this process (running as ");
	put_user(out, geteuid(), "user ");
	buf_puts(out, ") cannot access it: ");
	if (remedy != NULL) {
		buf_puts(out, remedy);
		return;
	}
	buf_puts(out, "as root, run `chown ");
	put_user(out, geteuid(), "");
	buf_printf(out, " %s`", shell_word(arena, path));
}

/* Nobody should be told to give away /, /run or /var/log. */
static bool is_system_directory(const char *path)
{
	static const char *const paths[] = { "/var/lib", "/var/log", "/var/run", "/var/tmp", "/usr/local", "/dev/shm" };

	for (size_t i = 0; i < sizeof paths / sizeof *paths; i++)
		if (strcmp(path, paths[i]) == 0)
			return true;
	return strcmp(path, ".") == 0 || strrchr(path, '/') == path;
}

/* Creating, removing and renaming need the directory. So the obstacle is the file only if it cannot be used itself. */
static const char *find_obstacle(const char *path, bool needs_directory, struct arena *arena, struct stat *st)
{
	const char *parent = dirname(arena_strdup(arena, path));

	if (stat(path, st) == 0 && (!needs_directory || faccessat(AT_FDCWD, parent, W_OK | X_OK, AT_EACCESS) == 0))
		return path;
	while (stat(parent, st) != 0) {
		if (is_system_directory(parent))
			return NULL;
		parent = dirname(arena_strdup(arena, parent));
	}
	return parent;
}

const char *file_access_hint;

void file_access_error_text(struct err *err, enum code code, int number, const char *what, const char *path,
			    bool is_input)
{
	bool needs_directory = strcmp(what, "remove") == 0 || strcmp(what, "rename") == 0;
	OWN_STRUCT(arena) arena = arena_new();
	const char *obstacle = NULL;
	struct err plain = { 0 };
	OWN_BUF text = { 0 };
	struct stat st;

	err_errno_text(&plain, code, number, what, path);
	buf_puts(&text, plain.text);
	if (number == EACCES || number == EPERM)
		obstacle = find_obstacle(path, needs_directory, arena, &st);
	/* Landlock does not affect faccessat. */
	if (obstacle != NULL && number == EACCES && file_access_hint != NULL &&
	    faccessat(AT_FDCWD, obstacle, is_input ? R_OK : R_OK | W_OK, AT_EACCESS) == 0 &&
	    (access(path, F_OK) == 0 || errno == ENOENT)) {
		buf_printf(&text, ": %s", file_access_hint);
	} else if (obstacle != NULL && st.st_uid != geteuid()) {
		const char *remedy = is_system_directory(obstacle) ? "use a directory that belongs to this user" : NULL;

		buf_puts(&text, ": ");
		file_access_explain(&text, obstacle, st.st_uid,
				    is_input ? "give this user or its group read access" : remedy);
	}
	err_set(err, code, "%s", buf_text(&text));
}

/* --- replacements --- */

/* Anybody can have put a file into a directory like /tmp, in order to own what replaces it. */
static bool is_in_shared_directory(const char *path)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct stat st;

	return stat(dirname(arena_strdup(arena, path)), &st) != 0 ||
	       (st.st_mode & (S_ISVTX | S_IWOTH)) == (S_ISVTX | S_IWOTH);
}

void file_access_copy(int fd, const struct stat *from)
{
	mode_t mode = from->st_mode & 0777;

	if (fchown(fd, from->st_uid, from->st_gid) != 0 && fchown(fd, (uid_t)-1, from->st_gid) != 0)
		mode &= ~(mode_t)S_IRWXG; /* the rights were meant for another group */
	fchmod(fd, mode);
}

void file_access_inherit(int fd, const char *path)
{
	struct stat st;

	if (lstat(path, &st) != 0 || !S_ISREG(st.st_mode) || (st.st_uid != geteuid() && is_in_shared_directory(path)))
		return;
	file_access_copy(fd, &st);
}
