/* SPDX-License-Identifier: Apache-2.0 */
/* The file process performs the file operations that the policy allows and that Landlock cannot express: a right on a
 * directory would extend to the keys in it. Each channel has a thread, so a hung file system delays only its callers.
 *
 * An operation uses the open directory whose path was checked, and follows no further link. The server cannot change
 * the result of the check meanwhile, because it can neither create links nor move a secret or its directories. */
#include "monitor/inside.h"

#include "base/path.h"
#include "confine/confine.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <libgen.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/vfs.h>
#include <unistd.h>

enum { LINKS_MAX = 40 };

struct target {
	int directory;
	const char *name, *real;
	struct stat st; /* zero if the file does not exist */
	bool writable;
};

static void target_done(const struct target *target)
{
	if (target->directory >= 0)
		close(target->directory);
}
#define OWN_TARGET __attribute__((cleanup(target_done))) struct target

static const char *read_link(int directory, const char *path, struct arena *arena)
{
	char *text = arena_zalloc(arena, PATH_MAX + 1);

	return readlinkat(directory, path, text, PATH_MAX) > 0 ? text : NULL;
}

const char *files_program_of(pid_t pid, struct arena *arena)
{
	return read_link(AT_FDCWD, arena_printf(arena, "/proc/%d/exe", (int)pid), arena);
}

/* This function and the next ones return 0 or an errno. */
static int locate(int base, const char *path, bool follow, struct arena *arena, struct target *out)
{
	struct statfs fs;

	for (int links = 0; path != NULL; links++) {
		base = openat(base, dirname(arena_strdup(arena, path)), O_PATH | O_DIRECTORY | O_CLOEXEC);
		if (base < 0)
			return errno;
		target_done(out);
		out->directory = base;
		out->name = basename(arena_strdup(arena, path));
		out->real = read_link(AT_FDCWD, arena_printf(arena, "/proc/self/fd/%d", base), arena);
		if (out->real == NULL || links == LINKS_MAX)
			return ELOOP;
		out->real = path_join(arena, out->real, out->name);
		out->st = (struct stat){ 0 };
		if (fstatat(base, out->name, &out->st, AT_SYMLINK_NOFOLLOW) != 0 && errno != ENOENT)
			return errno;
		out->writable = out->writable || policy_is_writable(out->real, arena);
		path = follow && S_ISLNK(out->st.st_mode) ? read_link(base, out->name, arena) : NULL;
	}
	if (fstatfs(base, &fs) != 0 || fs.f_type == PROC_SUPER_MAGIC) /* it has the memory of the key process */
		return EACCES;
	return policy_is_secret(out->real, &out->st, arena) ? EACCES : 0;
}

static int open_target(const struct target *target, int flags, mode_t mode, struct monitor_message *reply)
{
	bool only_reads = (flags & (O_ACCMODE | O_CREAT | O_TRUNC)) == O_RDONLY;

	if (!target->writable && !(only_reads && (S_ISREG(target->st.st_mode) || S_ISFIFO(target->st.st_mode))))
		return only_reads && target->st.st_mode == 0 ? ENOENT : EACCES;
	reply->fds[0] = openat(target->directory, target->name, flags | O_NOFOLLOW | O_NOCTTY, mode & DEFFILEMODE);
	reply->n_fds = reply->fds[0] >= 0;
	return reply->n_fds > 0 ? 0 : errno;
}

static int remove_target(const struct target *target, int flags)
{
	bool is_of_plugin = (S_ISSOCK(target->st.st_mode) || flags == AT_REMOVEDIR) &&
			    fnmatch("*/" NAME "-plugins-*", target->real, 0) == 0;

	if (!target->writable && !is_of_plugin)
		return EACCES;
	return unlinkat(target->directory, target->name, flags) == 0 ? 0 : errno;
}

static int perform(const struct monitor_message *request, struct arena *arena, struct monitor_message *reply)
{
	int base = request->n_fds > 0 ? request->fds[0] : AT_FDCWD, flags = request->numbers[0], why;
	bool follow = request->type == FILES_OPEN && (flags & (O_NOFOLLOW | O_EXCL)) == 0;
	const char *const *paths = request->texts.items;
	OWN_TARGET from = { -1, "", "" }, to = { -1, "", "" };

	if (request->type == FILES_PROGRAM) {
		const char *path = files_program_of(request->numbers[0], arena);

		reply->texts = (struct strings){ arena_memdup(arena, &path, sizeof path), path != NULL };
		return 0;
	}
	why = request->texts.n == 2 ? locate(base, paths[0], follow, arena, &from) : EINVAL;
	if (why != 0)
		return why;
	if (request->type == FILES_OPEN)
		return open_target(&from, flags, (mode_t)request->numbers[1], reply);
	if (request->type == FILES_REMOVE)
		return remove_target(&from, flags);
	why = locate(base, paths[1], false, arena, &to);
	if (why != 0 || !from.writable || !to.writable || S_ISDIR(from.st.st_mode) || S_ISLNK(from.st.st_mode))
		return why ?: EACCES;
	return renameat2(from.directory, from.name, to.directory, to.name, flags & RENAME_NOREPLACE) == 0 ? 0 : errno;
}

/* A second message says that this process has closed its copy of the file, which would otherwise prolong a lock. */
static void *serve_channel(void *arg)
{
	int channel = (int)(intptr_t)arg;

	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		struct monitor_message request, reply = { 0 };

		if (!message_receive(channel, arena, &request))
			break;
		reply.type = perform(&request, arena, &reply);
		message_send(channel, &reply);
		message_close(&request);
		message_close(&reply);
		message_send(channel, &(struct monitor_message){ 0 });
	}
	close(channel);
	return NULL;
}

void files_serve(int control)
{
	pthread_t thread;

	confine_calls(CONFINE_HELPER);
	for (int channel; (channel = message_accept(control)) >= 0;)
		if (thread_start(&thread, serve_channel, (void *)(intptr_t)channel, false))
			pthread_detach(thread);
		else
			serve_channel((void *)(intptr_t)channel);
	_exit(0);
}
