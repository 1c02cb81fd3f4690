/* SPDX-License-Identifier: Apache-2.0 */
/* Whole reads and writes, durable names. */
#include "base/file.h"

#include "base/fault.h"
#include "base/fd_reserve.h"
#include "base/file_access.h"
#include "base/offload.h"
#include "base/progress.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

bool file_pwrite(int fd, const void *data, size_t len, uint64_t at)
{
	const uint8_t *from = data;

	while (len > 0) {
		ssize_t n = pwrite(fd, from, len, (off_t)at);

		if (n < 0 && errno == EINTR)
			continue;
		if (n == 0)
			errno = EIO;
		if (n <= 0)
			return false;
		from += n;
		at += (uint64_t)n;
		len -= (size_t)n;
	}
	return true;
}

ssize_t file_pread(int fd, void *out, size_t len, uint64_t at)
{
	size_t got = 0;

	while (got < len) {
		ssize_t n = pread(fd, (uint8_t *)out + got, len - got, (off_t)(at + got));

		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return -1;
		if (n == 0)
			break;
		got += (size_t)n;
	}
	return (ssize_t)got;
}

/* Waits for the previous step, and starts the next one. */
static bool write_back(int fd)
{
	if (sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE) == 0)
		return true;
	return errno == ENOSYS || errno == EPERM || errno == EINVAL || errno == ESPIPE; /* a sandbox may not offer it */
}

bool file_pwrite_paced(int fd, const void *data, size_t len, uint64_t at)
{
	const uint8_t *from = data;

	while (len > 0) {
		size_t left_of_step = FILE_SYNC_STEP - at % FILE_SYNC_STEP, n = MIN(len, left_of_step);

		if (!file_pwrite(fd, from, n, at) || (n == left_of_step && !write_back(fd)))
			return false;
		from += n;
		at += n;
		len -= n;
	}
	return true;
}

bool file_read_fd(int fd, size_t max, struct buf *out)
{
	while (out->len <= max) {
		ssize_t n;

		buf_reserve(out, 4096);
		n = read(fd, out->data + out->len, out->cap - out->len);
		if (n > 0)
			out->len += (size_t)n;
		else if (n == 0 || errno != EINTR)
			return n == 0;
	}
	return true;
}

bool file_sync_dir(const char *path)
{
	int fd = fd_reserve_open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0, 0);
	bool ok = fd >= 0 && fsync(fd) == 0;
	int why = errno;

	if (fd >= 0)
		fd_reserve_close(fd);
	errno = why;
	return ok;
}

static char *parent_of(const char *path)
{
	const char *slash = strrchr(path, '/');
	char *dir = slash == NULL ? xstrdup(".") : slash == path ? xstrdup("/") : xmemdup(path, (size_t)(slash - path) + 1);

	if (slash != NULL && slash != path)
		dir[slash - path] = '\0';
	return dir;
}

bool file_sync_parent(const char *path)
{
	char *dir = parent_of(path);
	bool ok;
	int why;

	ok = file_sync_dir(dir);
	why = errno;
	free(dir);
	errno = why;
	return ok;
}

void file_give(int fd, const char *path)
{
	struct stat have, want;
	char *dir;

	if (geteuid() != 0 || fstat(fd, &have) != 0)
		return;
	dir = parent_of(path);
	if ((lstat(path, &want) == 0 && want.st_ino != have.st_ino) || stat(dir, &want) == 0)
		if (want.st_uid != have.st_uid && fchown(fd, want.st_uid, want.st_gid) != 0)
			errno = 0; /* a container without the right to: it stays root's */
	free(dir);
}

enum code file_mark(const char *path, struct err *err)
{
	int fd = fd_reserve_open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600, 0);

	if (fd < 0)
		return file_access_error(err, CODE_INTERNAL, errno, "open", path);
	fd_reserve_close(fd);
	return file_sync_parent(path) ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "sync the directory of", path);
}

static bool fails(const char *fault, const char *step)
{
	char name[64];

	if (fault == NULL)
		return false;
	snprintf(name, sizeof name, "%s.%s", fault, step);
	errno = EIO; /* if it is to fail */
	return fault_at(name);
}

static enum code write_new(const char *path, const char *final, struct span data, const char *fault, struct err *err)
{
	int fd, why;
	bool ok;

	unlink(path); /* of a process that did not get to its end: its mode is not known */
	fd = fd_reserve_open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600, 0);
	if (fd < 0)
		return file_access_error(err, CODE_INTERNAL, errno, "open", path);
	file_give(fd, final);
	ok = file_pwrite(fd, data.data, data.len, 0) && !fails(fault, "sync") && fsync(fd) == 0;
	why = errno;
	fd_reserve_close(fd);
	return ok ? CODE_OK : err_errno(err, CODE_INTERNAL, why, "write", path);
}

static enum code replace_now(const char *path, struct span data, const char *fault, struct err *err)
{
	OWN_BUF temporary = { 0 };
	const char *name;
	enum code rc;

	buf_printf(&temporary, "%s.tmp", path);
	name = buf_text(&temporary);
	rc = write_new(name, path, data, fault, err);
	if (rc == CODE_OK && (fails(fault, "rename") || rename(name, path) != 0))
		rc = err_errno(err, CODE_INTERNAL, errno, "rename", name);
	if (rc != CODE_OK)
		unlink(name);
	else if (!file_sync_parent(path))
		rc = err_errno(err, CODE_INTERNAL, errno, "sync the directory of", path);
	return rc;
}

/* The arguments and the result of a call that runs on a worker thread. */
struct file_call {
	const char *path, *fault;
	struct span data;
	size_t max;
	struct buf text;
	struct err *err;
	enum code code;
};

static void replace_work(void *ctx)
{
	struct file_call *call = ctx;
	struct progress progress;

	progress_begin(&progress, PROGRESS_DISK);
	call->code = replace_now(call->path, call->data, call->fault, call->err);
	progress_end(&progress);
}

enum code file_replace(const char *path, struct span data, const char *fault, struct err *err)
{
	struct file_call call = { .path = path, .data = data, .fault = fault, .err = err };

	offload_wait_in_order(replace_work, &call);
	return call.code;
}

enum code file_read(const char *path, struct arena *arena, struct span *out, struct err *err)
{
	return file_read_up_to(path, FILE_READ_MAX, arena, out, err);
}

static enum code read_work(void *ctx, struct err *err)
{
	struct file_call *call = ctx;
	int fd = open(call->path, O_RDONLY | O_CLOEXEC), why;

	if (fd < 0)
		return file_access_error(err, CODE_UNAVAILABLE, errno, "open", call->path);
	why = file_read_fd(fd, call->max, &call->text) ? 0 : errno;
	close(fd);
	if (why != 0)
		return err_errno(err, CODE_UNAVAILABLE, why, "read", call->path);
	if (call->text.len > call->max)
		return err_set(err, CODE_UNAVAILABLE, "%s is larger than %zu bytes", call->path, call->max);
	return CODE_OK;
}

enum code file_read_up_to(const char *path, size_t max, struct arena *arena, struct span *out, struct err *err)
{
	struct file_call call = { .path = path, .max = max };
	enum code rc = offload_call(read_work, &call, err);

	if (rc == CODE_OK) {
		out->len = call.text.len;
		out->data = arena_memdup(arena, buf_text(&call.text), out->len + 1); /* which may have other NULs */
	}
	if (call.text.len > 0)
		explicit_bzero(call.text.data, call.text.len); /* the file may hold a private key */
	buf_done(&call.text);
	return rc;
}

enum code file_read_line(const char *path, struct arena *arena, const char **out, struct err *err)
{
	struct span text;
	size_t len;

	TRY(file_read(path, arena, &text, err));
	len = strcspn((const char *)text.data, "\r\n");
	if (len == 0)
		return err_set(err, CODE_UNAVAILABLE, "%s is empty", path);
	*out = arena_strndup(arena, (const char *)text.data, len);
	return CODE_OK;
}

static enum code make_dir(const char *path, mode_t mode, struct err *err)
{
	int fd;

	if (mkdir(path, mode) != 0)
		return errno == EEXIST ? CODE_OK : file_access_error(err, CODE_INTERNAL, errno, "mkdir", path);
	fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd >= 0) {
		file_give(fd, path);
		close(fd);
	}
	return CODE_OK;
}

enum code file_make_folders(const char *path, mode_t mode, struct err *err)
{
	OWN_BUF part = { 0 };

	for (const char *at = path;;) {
		const char *slash = strchrnul(at, '/');

		part.len = 0;
		buf_append(&part, path, (size_t)(slash - path));
		if (part.len > 0)
			TRY(make_dir(buf_text(&part), mode, err));
		if (*slash == '\0')
			return CODE_OK;
		at = slash + 1;
	}
}
