/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/file_set.h"

#include "base/arena.h"
#include "base/fault.h"
#include "base/rand.h"
#include "base/secret.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

void file_set_done(struct file_set *set)
{
	while (set->first != NULL) {
		struct set_file *file = set->first;

		set->first = file->next;
		secret_done(&file->data);
		buf_done(&file->temporary);
		free(file->path);
		free(file);
	}
}

void file_set_add(struct file_set *set, const char *path, mode_t mode, struct span data)
{
	struct set_file **end = &set->first;

	while (*end != NULL)
		end = &(*end)->next;
	*end = xmemdup(&(struct set_file){ .path = xstrdup(path), .mode = mode }, sizeof **end);
	buf_append(&(*end)->data, data.data, data.len);
}

struct set_file *file_set_find(const struct file_set *set, const char *path)
{
	struct set_file *file = set->first;

	while (file != NULL && strcmp(file->path, path) != 0)
		file = file->next;
	return file;
}

/* A device such as /dev/null or a terminal keeps its mode. */
static enum code fill(int fd, const struct set_file *file, struct err *err)
{
	struct stat st;

	if (fstat(fd, &st) != 0 || (S_ISREG(st.st_mode) && fchmod(fd, file->mode) != 0))
		return err_errno(err, CODE_INTERNAL, errno, "chmod", file->path);
	for (size_t done = 0; done < file->data.len;) {
		ssize_t n = write(fd, file->data.data + done, file->data.len - done);

		if (n < 0 && errno != EINTR)
			return err_errno(err, CODE_INTERNAL, errno, "write", file->path);
		done += n > 0 ? (size_t)n : 0;
	}
	if (S_ISREG(st.st_mode) && fsync(fd) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "sync", file->path);
	return CODE_OK;
}

static void remove_temporary(int directory, struct set_file *file)
{
	if (file->temporary.len > 0)
		unlinkat(directory, buf_text(&file->temporary), 0);
	file->temporary.len = 0;
}

/* PERMISSION_DENIED: this process cannot create a file with that owner in the directory. */
static enum code write_temporary(int directory, struct set_file *file, uid_t owner, gid_t group, struct err *err)
{
	uint8_t unique[8];
	enum code rc;
	int fd;

	rand_bytes(unique, sizeof unique);
	buf_printf(&file->temporary, "%.*s" FILE_SET_TEMPORARY, (int)(basename(file->path) - file->path), file->path);
	buf_hex(&file->temporary, unique, sizeof unique);
	fd = openat(directory, buf_text(&file->temporary), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (fd < 0) {
		rc = errno == EACCES || errno == EROFS ? CODE_PERMISSION_DENIED : CODE_INVALID_ARGUMENT;
		return err_errno(err, rc, errno, "open", file->path);
	}
	rc = fchown(fd, owner, group) == 0 ? fill(fd, file, err)
					   : err_errno(err, CODE_PERMISSION_DENIED, errno, "chown", file->path);
	close(fd);
	return rc;
}

static enum code install(int directory, struct set_file *file, struct err *err)
{
	enum code rc;
	int fd;

	if (file->temporary.len > 0) {
		if (!fault_at("file_set.rename") &&
		    renameat(directory, buf_text(&file->temporary), directory, file->path) == 0)
			return CODE_OK;
		if (errno != EBUSY) /* a mount point */
			return err_errno(err, CODE_INTERNAL, errno, "replace", file->path);
	}
	fd = openat(directory, file->path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, file->mode);
	if (fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", file->path);
	rc = fill(fd, file, err);
	close(fd);
	return rc;
}

/* `rc` is the result of writing the temporary files. */
static enum code finish(struct file_set *set, int directory, enum code rc, struct err *err)
{
	for (struct set_file *file = set->first; file != NULL; file = file->next) {
		if (rc == CODE_OK && !file->skip)
			rc = install(directory, file, err);
		remove_temporary(directory, file);
	}
	return rc;
}

enum code file_set_replace(struct file_set *set, int directory, gid_t group, struct err *err)
{
	enum code rc = CODE_OK;

	for (struct set_file *file = set->first; file != NULL && rc == CODE_OK; file = file->next)
		if (!file->skip)
			rc = write_temporary(directory, file, (uid_t)-1, group, err);
	return finish(set, directory, rc, err);
}

static bool is_replaceable(const char *path, const struct stat *st)
{
	return S_ISREG(st->st_mode) && st->st_nlink == 1 && access(path, W_OK) == 0 &&
	       getxattr(path, "system.posix_acl_access", NULL, 0) < 0;
}

enum code file_set_write(struct file_set *set, struct err *err)
{
	enum code rc = CODE_OK;

	for (struct set_file *file = set->first; file != NULL && rc == CODE_OK; file = file->next) {
		struct stat old = { .st_uid = (uid_t)-1, .st_gid = (gid_t)-1 };

		if (lstat(file->path, &old) != 0 || is_replaceable(file->path, &old))
			rc = write_temporary(AT_FDCWD, file, old.st_uid, old.st_gid, err);
		if (rc == CODE_PERMISSION_DENIED) {
			remove_temporary(AT_FDCWD, file);
			rc = CODE_OK;
		}
	}
	return finish(set, AT_FDCWD, rc, err);
}
