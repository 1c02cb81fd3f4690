/* SPDX-License-Identifier: Apache-2.0 */
/* A data directory that is no use any more, though nobody should have to regret that it is gone: it stays beside what begins anew there.
 *
 *   mark as refused -> everything but node/ moves -> node/ moves, with the mark -> earlier ones are deleted */
#include "raft/offline.h"

#include "config/settings.h"
#include "raft/node.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/log.h"
#include "base/rand.h"

#include <dirent.h>
#include <errno.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define FORMER "former-"
enum { OPEN_MAX = 16 };

static bool stays(const char *name)
{
	return strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || strcmp(name, "node") == 0 ||
	       strcmp(name, "lost+found") == 0 || strncmp(name, FORMER, strlen(FORMER)) == 0 ||
	       strncmp(name, NODE_RESET_PREFIX, strlen(NODE_RESET_PREFIX)) == 0;
}

/* Something else may be mounted there: it is not of this node alone, and stays. */
static enum code move(const char *from, const char *to, struct err *err)
{
	if (!fault_at("set_aside.move") && rename(from, to) == 0)
		return CODE_OK;
	if (errno != EBUSY && errno != EXDEV)
		return err_errno(err, CODE_INTERNAL, errno, "rename", from);
	log_warn("Cannot move a mounted file; leaving it in the data directory", KV("path", from));
	return CODE_OK;
}

static enum code move_all(const char *data_dir, const char *to, struct strings keep, struct arena *arena,
			  struct err *err)
{
	DIR *list = opendir(data_dir);
	enum code rc = CODE_OK;

	if (list == NULL)
		return err_errno(err, CODE_INTERNAL, errno, "open", data_dir);
	for (struct dirent *file; rc == CODE_OK && (file = readdir(list)) != NULL;)
		if (!stays(file->d_name) && !strings_have(&keep, file->d_name))
			rc = move(arena_printf(arena, "%s/%s", data_dir, file->d_name),
				  arena_printf(arena, "%s/%s", to, file->d_name), err);
	closedir(list);
	return rc;
}

static int delete_one(const char *path, const struct stat *st, int kind, struct FTW *at)
{
	(void)st, (void)kind, (void)at;
	return remove(path);
}

static void delete_earlier(const char *data_dir, const char *kept, struct arena *arena)
{
	DIR *list = opendir(data_dir);

	for (struct dirent *file; list != NULL && (file = readdir(list)) != NULL;) {
		const char *path = arena_printf(arena, "%s/%s", data_dir, file->d_name);

		if (strncmp(file->d_name, FORMER, strlen(FORMER)) == 0 && strcmp(path, kept) != 0 &&
		    nftw(path, delete_one, OPEN_MAX, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) != 0)
			log_warn("Failed to delete an old data directory that was moved aside", KV("path", path),
				 KV("error", strerror(errno)));
	}
	if (list != NULL)
		closedir(list);
}

/* node/ has the lock, so it moves last. */
static enum code move_data(const char *data_dir, const char *to, struct strings keep, struct arena *arena,
			   struct err *err)
{
	const char *node = arena_printf(arena, "%s/node", data_dir);

	TRY(move_all(data_dir, to, keep, arena, err));
	if (!file_sync_dir(to) || !file_sync_dir(data_dir))
		return err_errno(err, CODE_INTERNAL, errno, "sync", data_dir);
	if (rename(node, arena_printf(arena, "%s/node", to)) != 0 && errno != ENOENT)
		return err_errno(err, CODE_INTERNAL, errno, "rename", node);
	return file_sync_dir(data_dir) ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "sync", data_dir);
}

static enum code set_aside(const char *data_dir, const char *to, struct arena *arena, struct err *err)
{
	const char *kept[] = { SETTINGS_APPROVED_FILE }; /* or the next start would approve its own settings */

	TRY(node_retire(arena_printf(arena, "%s/node", data_dir), "the directory was moved aside", err));
	if (mkdir(to, 0700) != 0 && errno != EEXIST)
		return err_errno(err, CODE_INTERNAL, errno, "mkdir", to);
	return move_data(data_dir, to, (struct strings){ kept, 1 }, arena, err);
}

enum code offline_set_aside(const char *data_dir, struct arena *arena, const char **path, struct err *err)
{
	char id[37];
	int lock = -1;
	enum code rc = node_lock(data_dir, &lock, err);

	node_peek(data_dir, id);
	if (id[0] == '\0')
		rand_uuid4(id);
	*path = arena_printf(arena, "%s/" FORMER "%s", data_dir, id);
	if (rc == CODE_OK)
		rc = set_aside(data_dir, *path, arena, err);
	if (rc == CODE_OK)
		delete_earlier(data_dir, *path, arena);
	if (lock >= 0)
		close(lock);
	return rc;
}

/* The subdirectory stays on the data's file system, so that no key is copied. The service may own the data directory,
 * and must not be able to choose where root moves its files. */
static enum code make_private_directory(const char *path, struct err *err)
{
	struct stat st;

	if ((mkdir(path, 0700) != 0 && errno != EEXIST) || !file_sync_parent(path) || lstat(path, &st) != 0)
		return file_access_error(err, CODE_INTERNAL, errno, "mkdir", path);
	if (!S_ISDIR(st.st_mode) || st.st_uid != geteuid())
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" is not a directory of the current user; move it away", path);
	return CODE_OK;
}

enum code offline_reset_begin(struct offline_reset *reset, struct arena *arena, struct err *err)
{
	bool has_node = access(arena_printf(arena, "%s/node", reset->data_dir), F_OK) == 0;
	int lock = -1;
	enum code rc = has_node ? node_lock(reset->data_dir, &lock, err) : CODE_OK;

	reset->path = arena_printf(arena, "%s/" NODE_RESET_UNFINISHED, reset->data_dir);
	if (rc == CODE_OK)
		rc = make_private_directory(reset->path, err);
	if (rc == CODE_OK)
		rc = move_data(reset->data_dir, reset->path,
			       (struct strings){ (const char *[]){ reset->keep }, reset->keep != NULL }, arena, err);
	if (lock >= 0)
		close(lock);
	return rc;
}

enum code offline_reset_end(struct offline_reset *reset, struct arena *arena, struct err *err)
{
	time_t now = (time_t)clock_wall_s();
	char name[sizeof "20261225T180000Z"];
	const char *path;

	do {
		strftime(name, sizeof name, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &(struct tm){ 0 }));
		path = arena_printf(arena, "%s/" NODE_RESET_PREFIX "%s", reset->data_dir, name);
		now++;
	} while (access(path, F_OK) == 0);
	if (fault_at("set_aside.end") || rename(reset->path, path) != 0 || !file_sync_dir(reset->data_dir))
		return err_errno(err, CODE_INTERNAL, errno, "rename", reset->path);
	reset->path = path;
	return CODE_OK;
}
