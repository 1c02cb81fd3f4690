/* SPDX-License-Identifier: Apache-2.0 */
/* The lock file also records a pending reload: its size is 1 from before a change until after the reload. So a process
 * that is killed between the two does not leave the application with the old files. */
#include "agent/files/directory.h"

#include "agent/files/trusted_path.h"
#include "base/file.h"
#include "base/log.h"
#include "base/secret.h"
#include "ca/pem_file.h"
#include "ca/placeholder.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#define LOCK_FILE ".lock"
#define PLACEHOLDER_FILE ".placeholder"
enum { PLACEHOLDER_MAX = 4096 };

static enum code open_trusted(struct svid_directory *directory, struct err *err)
{
	const char *path = directory->path;
	struct stat st;

	TRY(trusted_path_create(path, directory->group, err));
	directory->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (directory->fd < 0 || fstat(directory->fd, &st) != 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	if ((st.st_mode & 022) != 0 || st.st_uid != geteuid())
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "other users can write to %s, and could replace the trust bundle; name a directory that "
			       "does not exist yet, or one that this user owns and that has mode 0755",
			       path);
	return CODE_OK;
}

static enum code take_lock(struct svid_directory *directory, struct err *err)
{
	directory->lock = openat(directory->fd, LOCK_FILE, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (directory->lock < 0 || flock(directory->lock, LOCK_EX | LOCK_NB) != 0) {
		if (errno != EWOULDBLOCK)
			return err_errno(err, CODE_INVALID_ARGUMENT, errno, "lock", directory->path);
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "another `" NAME "-agent files` uses %s; give each instance its own directory",
			       directory->path);
	}
	if (fchown(directory->lock, (uid_t)-1, directory->group) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "cannot give files to the -group; run the command as root or as a member of the group");
	directory->needs_reload = lseek(directory->lock, 0, SEEK_END) > 0;
	return CODE_OK;
}

/* Removes temporary files. With `files`, adds an empty item for each bundle that is no longer in that set. */
static enum code scan(const struct svid_directory *directory, struct file_set *files, struct err *err)
{
	struct dirent **entries;
	int n = scandirat(directory->fd, ".", &entries, NULL, NULL);

	if (n < 0)
		return err_errno(err, CODE_INTERNAL, errno, "read", directory->path);
	for (int i = 0; i < n; i++) {
		const char *name = entries[i]->d_name;

		if (fnmatch("*" BUNDLE_SUFFIX, name, 0) == 0) {
			if (files != NULL && file_set_find(files, name) == NULL)
				file_set_add(files, name, PUBLIC_MODE, (struct span){ 0 });
		} else if (fnmatch(FILE_SET_TEMPORARY "*", name, 0) == 0) {
			unlinkat(directory->fd, name, 0);
		}
		free(entries[i]);
	}
	free(entries);
	return CODE_OK;
}

static bool has_file(const struct svid_directory *directory, const char *name)
{
	return faccessat(directory->fd, name, F_OK, 0) == 0;
}

enum code svid_directory_open(struct svid_directory *directory, struct err *err)
{
	struct statfs system;

	TRY(open_trusted(directory, err));
	TRY(take_lock(directory, err));
	directory->was_empty = !has_file(directory, CREDENTIALS_FILE);
	directory->was_split = !directory->was_empty && has_file(directory, SPLIT_CHAIN_FILE) &&
			       has_file(directory, SPLIT_BUNDLE_FILE);
	if (fstatfs(directory->fd, &system) == 0 && system.f_type != TMPFS_MAGIC && system.f_type != RAMFS_MAGIC)
		log_warn("The directory is not on tmpfs, so private keys reach a disk; use a directory below /run",
			 KV("path", directory->path));
	return scan(directory, NULL, err);
}

void svid_directory_close(struct svid_directory *directory)
{
	if (directory->lock >= 0)
		close(directory->lock);
	if (directory->fd >= 0)
		close(directory->fd);
	directory->fd = directory->lock = -1;
}

/* systemd, for example, removes a service's runtime directory whenever the service stops. */
static enum code reopen_if_replaced(struct svid_directory *directory, struct err *err)
{
	OWN_BUF path = { 0 };
	struct stat held, named;
	enum code rc;

	buf_printf(&path, "%s/" LOCK_FILE, directory->path);
	if (directory->lock >= 0 && fstat(directory->lock, &held) == 0 && lstat(buf_text(&path), &named) == 0 &&
	    held.st_dev == named.st_dev && held.st_ino == named.st_ino)
		return CODE_OK;
	svid_directory_close(directory);
	if ((rc = svid_directory_open(directory, err)) != CODE_OK)
		svid_directory_close(directory);
	return rc;
}

static bool is_current(const struct svid_directory *directory, const struct set_file *file)
{
	int fd = openat(directory->fd, file->path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	size_t len = file->data.len;
	OWN_SECRET old = { 0 };
	struct stat st;
	bool same;

	if (fd < 0)
		return len == 0 && errno == ENOENT;
	buf_reserve(&old, len + 1);
	same = fstat(fd, &st) == 0 && st.st_mode == (S_IFREG | file->mode) && st.st_uid == geteuid() &&
	       (directory->group == (gid_t)-1 || st.st_gid == directory->group) &&
	       file_pread(fd, old.data, len + 1, 0) == (ssize_t)len &&
	       (len == 0 || memcmp(old.data, file->data.data, len) == 0);
	close(fd);
	return same;
}

/* The directory keeps its placeholder CA in a hidden file, so that a restart changes no bundle and causes no reload.
 * Recognizing a placeholder by its subject would be unsafe: a partner could publish a CA with that subject. */
static enum code load_placeholder(const struct svid_directory *directory, struct buf *pem, struct err *err)
{
	int fd = openat(directory->fd, PLACEHOLDER_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	OWN_PEM_FILE saved = { 0 };
	OWN_BUF text = { 0 };
	struct span der;

	if (fd >= 0) {
		file_read_fd(fd, PLACEHOLDER_MAX, &text);
		close(fd);
	}
	if (pem_file_parse(buf_span(&text), PLACEHOLDER_FILE, &saved, err) == CODE_OK && saved.n == 1)
		der = saved.blocks[0].der;
	else
		TRY(placeholder_ca(&der, err));
	pem_write(pem, "CERTIFICATE", der);
	return CODE_OK;
}

static enum code fill_empty_bundles(const struct svid_directory *directory, struct file_set *files, struct err *err)
{
	OWN_BUF pem = { 0 };

	for (struct set_file *file = files->first; file != NULL; file = file->next) {
		if (file->data.len > 0 || fnmatch("*" BUNDLE_SUFFIX, file->path, 0) != 0)
			continue;
		if (pem.len == 0)
			TRY(load_placeholder(directory, &pem, err));
		buf_append(&file->data, pem.data, pem.len);
		if (!is_current(directory, file))
			log_warn("This process has no valid CA of a trust domain; writing a CA that trusts nobody",
				 KV("file", file->path),
				 KV("remedy",
				    "check `" NAME " federation status`. If the entry no longer lists the "
				    "trust domain, stop using the file, because a new directory will lack it"));
	}
	if (pem.len > 0)
		file_set_add(files, PLACEHOLDER_FILE, PUBLIC_MODE, buf_span(&pem));
	return CODE_OK;
}

enum code svid_directory_update(void *arg, struct err *err)
{
	struct svid_update *update = arg;
	struct svid_directory *directory = update->directory;

	TRY(reopen_if_replaced(directory, err));
	if (update->has_all_bundles)
		TRY(scan(directory, &update->files, err));
	TRY(fill_empty_bundles(directory, &update->files, err));
	if (directory->was_split && file_set_find(&update->files, SPLIT_KEY_FILE) == NULL)
		file_set_add(&update->files, SPLIT_KEY_FILE, 0600, (struct span){ 0 });
	directory->was_split = false;
	for (struct set_file *file = update->files.first; file != NULL; file = file->next) {
		file->skip = is_current(directory, file);
		update->changed |= !file->skip;
	}
	if (update->is_routine && !update->changed) /* programs may watch the directory */
		return CODE_OK;
	if (ftruncate(directory->lock, update->changed || !update->is_reloaded) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "write", LOCK_FILE);
	return file_set_replace(&update->files, directory->fd, directory->group, err);
}
