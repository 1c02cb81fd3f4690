/* SPDX-License-Identifier: Apache-2.0 */
/* The node's own directory. The lock is the kernel's (flock): it goes with the process, however that ends; the pid in
 * the file is for the error message alone. The id is written once. */
#include "raft/node.h"
#include "base/file_access.h"
#include "raft/owner.h"

#include "base/arena.h"
#include "base/buf.h"
#include "base/file.h"
#include "base/file_later.h"
#include "base/rand.h"
#include "base/reason.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define RETIRED "rolled-back"
#define UNFINISHED "unfinished"
enum { ID_LEN = 36 };

struct node {
	int lock_fd;
	char *dir;
	char id[ID_LEN + 1];
};

pid_t node_main_process;

static bool is_locked_by_orphan(int fd)
{
	char pid[32] = "";

	return pread(fd, pid, sizeof pid - 1, 0) > 0 && kill((pid_t)strtol(pid, NULL, 10), 0) != 0 && errno == ESRCH &&
	       flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
}

void node_await_killed_server(const char *data_dir)
{
	enum { STEP_MS = 20, LIMIT_MS = 3000 };
	OWN_STRUCT(arena) arena = arena_new();
	int fd = open(arena_printf(arena, "%s/node/lock", data_dir), O_RDONLY | O_CLOEXEC);

	for (int waited_ms = 0; fd >= 0 && waited_ms < LIMIT_MS && is_locked_by_orphan(fd); waited_ms += STEP_MS)
		usleep(STEP_MS * 1000);
	if (fd >= 0)
		close(fd);
}

enum code node_lock(const char *data_dir, int *fd, struct err *err)
{
	OWN_BUF path = { 0 };
	char pid[32] = "";
	ssize_t n;

	node_await_killed_server(data_dir);
	buf_printf(&path, "%s/node/lock", data_dir);
	*fd = open(buf_text(&path), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (*fd < 0)
		return file_access_error(err, CODE_INTERNAL, errno, "open", buf_text(&path));
	if (flock(*fd, LOCK_EX | LOCK_NB) != 0) {
		if (errno != EWOULDBLOCK)
			return err_errno(err, CODE_INTERNAL, errno, "lock", buf_text(&path));
		n = read(*fd, pid, sizeof pid - 1);
		pid[n > 0 ? n : 0] = '\0';
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "data directory \"%s\" is in use by another server (process %s): stop that server, or "
			       "set a different data_dir",
			       data_dir, pid[0] == '\0' ? "unknown" : pid);
	}
	snprintf(pid, sizeof pid, "%ld", (long)(node_main_process ?: getpid()));
	if (ftruncate(*fd, 0) != 0 || pwrite(*fd, pid, strlen(pid), 0) < 0)
		return err_errno(err, CODE_INTERNAL, errno, "write", buf_text(&path));
	return CODE_OK;
}

static enum code write_text(const char *path, const char *text, struct err *err)
{
	return file_replace(path, (struct span){ (const uint8_t *)text, strlen(text) }, NULL, err);
}

static enum code make_id(struct node *node, const char *path, struct err *err)
{
	rand_uuid4(node->id);
	return write_text(path, node->id, err);
}

static bool is_id(const char *text, size_t len)
{
	return len == ID_LEN && strspn(text, "0123456789abcdef-") >= ID_LEN;
}

static enum code read_id(struct node *node, const char *path, struct err *err)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n;

	if (fd < 0 && errno == ENOENT)
		return make_id(node, path, err);
	if (fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "open", path);
	n = read(fd, node->id, sizeof node->id);
	close(fd);
	if (n < 0 || !is_id(node->id, (size_t)n))
		return err_set(err, CODE_DATA_LOSS,
			       "\"%s\" does not contain a node ID of %d characters: restore the data directory", path,
			       ID_LEN);
	node->id[ID_LEN] = '\0';
	return CODE_OK;
}

void node_peek(const char *data_dir, char id[ID_LEN + 1])
{
	OWN_STRUCT(arena) arena = arena_new();
	int fd = open(arena_printf(arena, "%s/node/id", data_dir), O_RDONLY | O_CLOEXEC);
	ssize_t n = fd < 0 ? -1 : read(fd, id, ID_LEN);

	if (fd >= 0)
		close(fd);
	id[n == ID_LEN ? ID_LEN : 0] = '\0';
	if (!is_id(id, strlen(id)))
		id[0] = '\0';
}

static enum code check_retired(const char *path, struct err *err)
{
	char why[NODE_WHY_MAX];
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n;

	if (fd < 0)
		return errno == ENOENT ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "open", path);
	n = read(fd, why, sizeof why - 1);
	close(fd);
	why[n > 0 ? n : 0] = '\0';
	return err_because(err, CODE_FAILED_PRECONDITION, REASON_RETIRED,
			   "this data directory cannot be used because the other members rejected it earlier: %s", why);
}

enum code node_retire(const char *node_dir, const char *why, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	return write_text(arena_printf(arena, "%s/" RETIRED, node_dir), why, err);
}

void node_retire_later(const char *node_dir, const char *why)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct span text = { (const uint8_t *)why, strlen(why) };

	file_replace_later(arena_printf(arena, "%s/" RETIRED, node_dir), text, NULL, LOG_ERROR,
			   "Failed to mark the data directory as rejected");
}

static enum code check_reset(const char *data_dir, struct arena *arena, struct err *err)
{
	if (access(arena_printf(arena, "%s/" NODE_RESET_UNFINISHED, data_dir), F_OK) != 0)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION, "a reset of \"%s\" did not finish: run `" NAME " reset` again",
		       data_dir);
}

enum code node_check(const char *data_dir, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	TRY(check_reset(data_dir, arena, err));
	TRY(check_retired(arena_printf(arena, "%s/node/" RETIRED, data_dir), err));
	if (access(arena_printf(arena, "%s/node/" UNFINISHED, data_dir), F_OK) == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "a restore into \"%s\" did not finish: run `init -restore`, `snapshot restore` or "
			       "`import spire` again",
			       data_dir);
	return CODE_OK;
}

enum code node_open(const char *data_dir, struct node **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(node) node = xcalloc(1, sizeof *node);
	const char *dir = arena_printf(arena, "%s/node", data_dir);

	node->lock_fd = -1;
	TRY(check_reset(data_dir, arena, err)); /* a new node/ would be in its way */
	TRY(file_make_folders(data_dir, 0755, err));
	TRY(owner_check(data_dir, err));
	TRY(file_make_folders(dir, 0700, err));
	TRY(node_lock(data_dir, &node->lock_fd, err));
	TRY(node_check(data_dir, err));
	TRY(read_id(node, arena_printf(arena, "%s/id", dir), err));
	*out = TAKE(node);
	return CODE_OK;
}

/* --- a directory that a restore makes --- */

/* The files in `dir`, and it. What is no plain file stays. */
static void remove_flat(const char *dir)
{
	OWN_STRUCT(arena) arena = arena_new();
	DIR *list = opendir(dir);

	if (list == NULL)
		return;
	for (struct dirent *file; (file = readdir(list)) != NULL;)
		unlink(arena_printf(arena, "%s/%s", dir, file->d_name));
	closedir(list);
	rmdir(dir);
}

static bool is_state(const char *name)
{
	return strncmp(name, "state.", 6) == 0;
}

/* What a server makes there. The mark goes last, and by node_made. */
static void remove_remains(const char *data_dir, struct arena *arena)
{
	DIR *list = opendir(data_dir);

	remove_flat(arena_printf(arena, "%s/raft/log", data_dir));
	remove_flat(arena_printf(arena, "%s/raft", data_dir));
	for (struct dirent *file; list != NULL && (file = readdir(list)) != NULL;)
		if (is_state(file->d_name))
			unlink(arena_printf(arena, "%s/%s", data_dir, file->d_name));
	if (list != NULL)
		closedir(list);
}

static bool is_empty(const char *dir)
{
	DIR *list = opendir(dir);
	int n = 0;

	if (list == NULL)
		return false;
	while (readdir(list) != NULL)
		n++;
	closedir(list);
	return n <= 2; /* "." and ".." */
}

enum code node_look_for_data(const char *data_dir, struct arena *arena, const char **name, struct err *err)
{
	DIR *list;

	*name = NULL;
	if (access(arena_printf(arena, "%s/node/" UNFINISHED, data_dir), F_OK) == 0)
		return CODE_OK;
	list = opendir(data_dir);
	if (list == NULL)
		return errno == ENOENT ? CODE_OK
				       : file_access_error(err, CODE_INVALID_ARGUMENT, errno, "open", data_dir);
	for (struct dirent *file; (file = readdir(list)) != NULL;)
		if (is_state(file->d_name) || strcmp(file->d_name, "raft") == 0 ||
		    (strcmp(file->d_name, "node") == 0 && !is_empty(arena_printf(arena, "%s/node", data_dir))))
			*name = arena_strdup(arena, file->d_name);
	closedir(list);
	return CODE_OK;
}

static bool has_only(const char *dir, bool (*is_allowed)(const char *name))
{
	DIR *list = opendir(dir);
	bool only = list != NULL;

	for (struct dirent *file; only && (file = readdir(list)) != NULL;)
		only = is_allowed(file->d_name);
	if (list != NULL)
		closedir(list);
	return only;
}

static bool is_not_replica(const char *name)
{
	return !is_state(name) && strcmp(name, "raft") != 0;
}

static bool is_id_or_lock(const char *name)
{
	return name[0] == '.' || strcmp(name, "id") == 0 || strcmp(name, "lock") == 0;
}

/* A node that fails to start without -bootstrap or a token has only chosen its ID. */
static bool has_never_started(const char *data_dir, struct arena *arena)
{
	return has_only(data_dir, is_not_replica) &&
	       has_only(arena_printf(arena, "%s/node", data_dir), is_id_or_lock) && !node_is_locked(data_dir);
}

enum code node_check_empty(const char *data_dir, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *name;

	TRY(check_reset(data_dir, arena, err));
	TRY(node_look_for_data(data_dir, arena, &name, err));
	if (name == NULL || has_never_started(data_dir, arena))
		return CODE_OK;
	return err_set(
		err, CODE_FAILED_PRECONDITION,
		"\"%s\" already contains server data (%s): specify an empty directory, or set that data aside with "
		"`" NAME " reset`",
		data_dir, name);
}

bool node_is_locked(const char *data_dir)
{
	OWN_STRUCT(arena) arena = arena_new();
	int fd = open(arena_printf(arena, "%s/node/lock", data_dir), O_RDONLY | O_CLOEXEC);
	bool locked = fd >= 0 && flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;

	if (fd >= 0)
		close(fd);
	return locked;
}

static enum code begin_making(struct node *node, const char *data_dir, const char *id, struct arena *arena, struct err *err)
{
	TRY(file_make_folders(data_dir, 0755, err));
	TRY(file_make_folders(node->dir, 0700, err));
	TRY(file_mark(arena_printf(arena, "%s/" UNFINISHED, node->dir), err));
	if (!file_sync_dir(data_dir))
		return err_errno(err, CODE_INTERNAL, errno, "sync", data_dir);
	TRY(node_lock(data_dir, &node->lock_fd, err));
	remove_remains(data_dir, arena);
	if (is_id(id, strlen(id)))
		memcpy(node->id, id, sizeof node->id);
	else
		rand_uuid4(node->id);
	return write_text(arena_printf(arena, "%s/id", node->dir), node->id, err);
}

enum code node_make(const char *data_dir, const char *id, struct node **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(node) node = xcalloc(1, sizeof *node);

	node->lock_fd = -1;
	node->dir = xstrdup(arena_printf(arena, "%s/node", data_dir));
	TRY(node_check_empty(data_dir, err));
	TRY(begin_making(node, data_dir, id, arena, err));
	*out = TAKE(node);
	return CODE_OK;
}

enum code node_made(struct node *node, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/" UNFINISHED, node->dir);

	if (unlink(path) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "unlink", path);
	return file_sync_dir(node->dir) ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "sync", node->dir);
}

void node_close(struct node *node)
{
	if (node == NULL)
		return;
	free(node->dir);
	if (node->lock_fd >= 0)
		close(node->lock_fd);
	free(node);
}

const char *node_id(const struct node *node)
{
	return node->id;
}
