/* SPDX-License-Identifier: Apache-2.0 */
/* Walks what a server makes in its data directory; other files there are none of ours. The directory's owner may change it
 * while root is at it: names are looked up from open folders, no link is followed, and a file with a second name, which
 * may be anybody's, stays root's. O_PATH: closing such a descriptor leaves SQLite's locks alone. */
#include "raft/owner.h"

#include "base/arena.h"
#include "base/file_access.h"
#include "base/log.h"
#include "base/string_list.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { DEPTH = 3 }; /* data_dir/raft/log/FILE */

struct walk {
	uid_t uid; /* of the data directory */
	gid_t gid;
	const char *data_dir;
	/* false: enough */
	bool (*visit)(struct walk *walk, int folder, const char *name, const struct stat *st, const char *path);
	struct err *err;
};

static bool is_servers(const char *name)
{
	static const char *const names[] = { "node", "raft", "bundle-acme", "audit.chain" };

	for (size_t i = 0; i < sizeof names / sizeof *names; i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return strncmp(name, "state.", 6) == 0;
}

static bool walk_folder(struct walk *walk, int folder, const char *path, int depth)
{
	OWN_STRUCT(arena) arena = arena_new();
	DIR *list = fdopendir(folder);
	bool go_on = true;

	if (list == NULL) {
		close(folder);
		return true;
	}
	for (struct dirent *file; go_on && (file = readdir(list)) != NULL;) {
		const char *name = file->d_name, *below = arena_printf(arena, "%s/%s", path, name);
		struct stat st;
		int inner;

		if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || (depth == 0 && !is_servers(name)) ||
		    fstatat(dirfd(list), name, &st, AT_SYMLINK_NOFOLLOW) != 0)
			continue;
		go_on = walk->visit(walk, dirfd(list), name, &st, below);
		if (!go_on || !S_ISDIR(st.st_mode) || depth + 1 >= DEPTH)
			continue;
		inner = openat(dirfd(list), name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
		if (inner >= 0)
			go_on = walk_folder(walk, inner, below, depth + 1);
	}
	closedir(list);
	return go_on;
}

static void walk(struct walk *walk)
{
	int folder = open(walk->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct stat st;

	if (folder < 0)
		return;
	if (fstat(folder, &st) != 0) {
		close(folder);
		return;
	}
	walk->uid = st.st_uid;
	walk->gid = st.st_gid;
	walk_folder(walk, folder, walk->data_dir, 0);
}

static bool give(struct walk *walk, int folder, const char *name, const struct stat *seen __attribute__((unused)),
		 const char *path)
{
	int fd = openat(folder, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	struct stat st;

	if (fd < 0)
		return true;
	if (fstat(fd, &st) == 0 && st.st_uid == 0 && (S_ISDIR(st.st_mode) || (S_ISREG(st.st_mode) && st.st_nlink == 1)) &&
	    fchownat(fd, "", walk->uid, walk->gid, AT_EMPTY_PATH) != 0)
		log_warn("Failed to change the owner of a file from root; the owner of the data directory cannot use "
			 "the file",
			 KV("path", path), KV("error", strerror(errno)));
	close(fd);
	return true;
}

void owner_give(const char *data_dir)
{
	struct walk w = { .data_dir = data_dir, .visit = give };
	struct stat st;

	if (geteuid() == 0 && stat(data_dir, &st) == 0 && st.st_uid != 0)
		walk(&w);
}

static bool check(struct walk *walk, int folder, const char *name, const struct stat *st, const char *path)
{
	OWN_BUF text = { 0 }, remedy = { 0 };
	OWN_STRUCT(arena) arena = NULL;

	if (st->st_uid == geteuid() || S_ISLNK(st->st_mode) ||
	    faccessat(folder, name, R_OK | W_OK | (S_ISDIR(st->st_mode) ? X_OK : 0), AT_EACCESS) == 0 ||
	    (errno != EACCES && errno != EPERM))
		return true;
	arena = arena_new();
	buf_printf(&remedy, "as root, run `chown -R --reference=%s %s/*`", shell_word(arena, walk->data_dir),
		   shell_word(arena, walk->data_dir));
	file_access_explain(&text, path, st->st_uid, buf_text(&remedy));
	err_set(walk->err, CODE_FAILED_PRECONDITION, "%s", buf_text(&text));
	return false;
}

enum code owner_check(const char *data_dir, struct err *err)
{
	struct err found = { 0 };
	struct walk w = { .data_dir = data_dir, .visit = check, .err = &found };

	if (geteuid() != 0)
		walk(&w);
	return found.text[0] == '\0' ? CODE_OK : err_set(err, found.code, "%s", found.text);
}
