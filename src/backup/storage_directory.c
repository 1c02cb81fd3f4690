/* SPDX-License-Identifier: Apache-2.0 */
/* Backups in a directory. A file is written as KEY.part, synced, read back from the disk, and only then renamed.
 *
 * Another user may own the directory while root runs a command. So every path below the configured directory is opened
 * one level at a time, without following symbolic links. The code needs neither O_TMPFILE nor hard links, which network
 * file systems may lack. */
#include "backup/delegate.h"

#include "base/fault.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/io_source.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PARTIAL ".part"

/* Syncing in steps keeps the page cache small, and keeps one long flush from delaying the Raft log on the same disk. */
enum { SYNC_STEP = 16 << 20 };

static void close_fd(int *fd)
{
	if (*fd >= 0)
		close(*fd);
	*fd = -1;
}
#define OWN_DESCRIPTOR __attribute__((cleanup(close_fd))) int
OWNABLE(DIR, closedir)

static enum code failed(int number, const char *what, const char *path, struct err *err)
{
	static const struct {
		int number;
		enum code code;
		const char *remedy;
	} causes[] = {
		{ ENOENT, CODE_NOT_FOUND, "" },
		{ EROFS, CODE_FAILED_PRECONDITION,
		  "; under systemd, add the backup directory to ReadWritePaths, and in a container, mount a writable "
		  "volume there" },
		{ ENOSPC, CODE_RESOURCE_EXHAUSTED, "; delete old backups by hand, and lower keep and keep_daily" },
		{ EDQUOT, CODE_RESOURCE_EXHAUSTED, "; raise the quota, or delete old backups by hand" },
	};
	struct err cause;

	if (number == EACCES || number == EPERM)
		return file_access_error(err, CODE_PERMISSION_DENIED, number, what, path);
	err_errno(&cause, CODE_UNAVAILABLE, number, what, path);
	for (size_t i = 0; i < sizeof causes / sizeof causes[0]; i++)
		if (causes[i].number == number)
			return err_set(err, causes[i].code, "%s%s", cause.text, causes[i].remedy);
	return err_set(err, CODE_UNAVAILABLE, "%s", cause.text);
}

/* The usual advice is chown, which would lock the server out if an operator followed it to run a command. */
static enum code open_failed(int number, const char *path, bool for_writing, struct err *err)
{
	if (number != EACCES || for_writing) {
		failed(number, "open", path, err);
		return err_set(err, err->code, "%s%s", err->text,
			       number == EACCES
				       ? "; the server's user must be able to both list and write this directory"
				       : "");
	}
	return err_set(err, CODE_PERMISSION_DENIED,
		       "open %s: permission denied; backups are readable only by the server's user and by root", path);
}

/* Some network and FUSE file systems cannot sync a directory. */
static bool sync_directory(int fd)
{
	return fsync(fd) == 0 || errno == EINVAL || errno == ENOTSUP;
}

static enum code enter_folder(int *fd, const char *name, const char *path, bool create, struct err *err)
{
	bool created = create && mkdirat(*fd, name, 0700) == 0;
	int mkdir_error = create && !created && errno != EEXIST ? errno : 0;
	int next;

	if (created && !sync_directory(*fd))
		return failed(errno, "sync the directory of", path, err);
	next = openat(*fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (next < 0 && (errno == ENOTDIR || errno == ELOOP))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" is not a directory; symbolic links inside the backup directory are not followed",
			       path);
	if (next < 0)
		return mkdir_error != 0 ? failed(mkdir_error, "mkdir", path, err)
					: open_failed(errno, path, create, err);
	if (created)
		file_give(next, path);
	close(*fd);
	*fd = next;
	return CODE_OK;
}

static enum code create_directory(const char *directory, struct err *err)
{
	struct err cause;

	if (file_make_folders(directory, 0700, &cause) != CODE_OK)
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"cannot create the backup directory \"%s\": %s; create it for the server's user, and under "
			"systemd add it to ReadWritePaths",
			directory, cause.text);
	file_sync_parent(directory);
	return CODE_OK;
}

/* Opens the folder that `key` names up to its last slash. NOT_FOUND: a folder below the directory is missing. */
static enum code open_folder(const struct config_backup *backup, const char *key, bool create, int *out,
			     struct err *err)
{
	const char *directory = backup->directory;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_DESCRIPTOR fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (fd < 0 && errno == ENOENT && create) {
		TRY(create_directory(directory, err));
		fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	}
	if (fd < 0 && errno == ENOENT)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the backup directory \"%s\" does not exist; check the path and the mounts", directory);
	if (fd < 0)
		return open_failed(errno, directory, create, err);
	for (const char *name = key, *slash; (slash = strchr(name, '/')) != NULL; name = slash + 1) {
		const char *folder = arena_strndup(arena, key, (size_t)(slash - key));

		TRY(enter_folder(&fd, folder + (name - key), storage_location(backup, folder, arena), create, err));
	}
	*out = fd;
	fd = -1;
	return CODE_OK;
}

static const char *base_name(const char *key)
{
	const char *slash = strrchr(key, '/');

	return slash == NULL ? key : slash + 1;
}

/* O_NONBLOCK keeps a FIFO from blocking the open. */
static enum code open_regular(int folder, const char *path, int *fd, struct err *err)
{
	struct stat st;

	*fd = openat(folder, base_name(path), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
	if (*fd < 0 && errno != ELOOP)
		return open_failed(errno, path, false, err);
	if (*fd < 0 || fstat(*fd, &st) != 0 || !S_ISREG(st.st_mode))
		return err_set(err, CODE_FAILED_PRECONDITION, "\"%s\" is not a regular file", path);
	return CODE_OK;
}

/* --- changes --- */

static enum code already_exists(const char *path, struct err *err)
{
	return err_set(err, CODE_ALREADY_EXISTS, "\"%s\" already exists, and a backup is never overwritten", path);
}

static enum code create_partial(int folder, const char *path, const char *partial, int *fd, struct err *err)
{
	struct stat st;

	if (fstatat(folder, base_name(path), &st, AT_SYMLINK_NOFOLLOW) == 0)
		return already_exists(path, err);
	unlinkat(folder, base_name(partial), 0);
	*fd = openat(folder, base_name(partial), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (*fd < 0)
		return failed(errno, "create", partial, err);
	file_give(*fd, partial);
	return CODE_OK;
}

static bool rename_without_replacing(int folder, const char *from, const char *to)
{
	struct stat st;

	if (renameat2(folder, from, folder, to, RENAME_NOREPLACE) == 0)
		return true;
	if (errno != EINVAL && errno != ENOSYS && errno != ENOTSUP)
		return false;
	/* NFS lacks the flag. Only this node writes this name, so a check in advance is enough. */
	if (fstatat(folder, to, &st, AT_SYMLINK_NOFOLLOW) != 0)
		return errno == ENOENT && renameat(folder, from, folder, to) == 0;
	errno = EEXIST;
	return false;
}

static enum code publish(int folder, const char *path, const char *partial, struct err *err)
{
	enum code rc;

	if (!rename_without_replacing(folder, base_name(partial), base_name(path)))
		return errno == EEXIST ? already_exists(path, err) : failed(errno, "rename", partial, err);
	if (sync_directory(folder))
		return CODE_OK;
	rc = failed(errno, "sync the directory of", path, err);
	unlinkat(folder, base_name(path), 0);
	return rc;
}

enum code directory_perform(const struct config_backup *backup, enum directory_step step, const char *key, int *fd,
			    struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = storage_location(backup, key, arena), *partial = arena_printf(arena, "%s" PARTIAL, path);
	OWN_DESCRIPTOR folder = -1;

	TRY(open_folder(backup, key, step == DIRECTORY_CREATE, &folder, err));
	if (step == DIRECTORY_CREATE)
		return create_partial(folder, path, partial, fd, err);
	if (step == DIRECTORY_READ_BACK)
		return open_regular(folder, partial, fd, err);
	if (step == DIRECTORY_PUBLISH)
		return publish(folder, path, partial, err);
	path = step == DIRECTORY_DISCARD ? partial : path;
	return unlinkat(folder, base_name(path), 0) == 0 ? CODE_OK : failed(errno, "delete", path, err);
}

static enum code perform(const struct storage *storage, enum directory_step step, const char *key, int *fd,
			 struct err *err)
{
	return storage->confined != NULL ? backup_delegate(storage->confined, storage->backup, step, key, fd, err)
					 : directory_perform(storage->backup, step, key, fd, err);
}

/* --- writing --- */

struct file_upload {
	int fd;
	const char *partial_path;
	bool was_created;
	uint64_t synced;
};

static enum code begin_upload(struct upload *upload, struct err *err)
{
	struct file_upload *file = upload->state = arena_alloc(upload->arena, sizeof *file);
	const char *path = storage_location(upload->storage->backup, upload->key, upload->arena);

	*file = (struct file_upload){ -1, arena_printf(upload->arena, "%s" PARTIAL, path) };
	TRY(perform(upload->storage, DIRECTORY_CREATE, upload->key, &file->fd, err));
	file->was_created = true;
	return CODE_OK;
}

/* Afterward, a read has to come from the disk or the file server. */
static enum code sync_and_evict(const struct file_upload *file, struct err *err)
{
	if (fsync(file->fd) != 0)
		return failed(errno, "sync", file->partial_path, err);
	posix_fadvise(file->fd, 0, 0, POSIX_FADV_DONTNEED);
	return CODE_OK;
}

static enum code write_upload(struct upload *upload, struct span bytes, struct err *err)
{
	struct file_upload *file = upload->state;

	if (fault_at("backup.directory.write"))
		return failed(ENOSPC, "write", file->partial_path, err);
	if (!file_pwrite(file->fd, bytes.data, bytes.len, upload->len))
		return failed(errno, "write", file->partial_path, err);
	if (upload->len - file->synced < SYNC_STEP)
		return CODE_OK;
	file->synced = upload->len;
	return sync_and_evict(file, err);
}

static enum code commit_upload(struct upload *upload, struct err *err)
{
	struct file_upload *file = upload->state;
	struct io_file stored = { .name = file->partial_path };

	TRY(sync_and_evict(file, err));
	close_fd(&file->fd);
	TRY(perform(upload->storage, DIRECTORY_READ_BACK, upload->key, &file->fd, err));
	stored.fd = file->fd;
	TRY(upload_verify(upload, io_from_file(&stored), err));
	posix_fadvise(file->fd, 0, 0, POSIX_FADV_DONTNEED);
	close_fd(&file->fd); /* SMB cannot rename an open file */
	if (fault_at("backup.directory.rename"))
		return failed(EIO, "rename", file->partial_path, err);
	return perform(upload->storage, DIRECTORY_PUBLISH, upload->key, NULL, err);
}

static void end_upload(struct upload *upload)
{
	struct file_upload *file = upload->state;

	close_fd(&file->fd);
	if (!upload->committed && file->was_created)
		perform(upload->storage, DIRECTORY_DISCARD, upload->key, NULL, &(struct err){ 0 });
}

/* --- reading --- */

static enum code begin_download(struct download *download, struct err *err)
{
	struct io_file *file = download->state = arena_alloc(download->arena, sizeof *file);
	OWN_DESCRIPTOR folder = -1;

	*file = (struct io_file){ -1, storage_location(download->storage->backup, download->key, download->arena) };
	TRY(open_folder(download->storage->backup, download->key, false, &folder, err));
	return open_regular(folder, file->name, &file->fd, err);
}

static enum code read_download(struct download *download, void *out, size_t room, size_t *got, struct err *err)
{
	struct io_reader reader = io_from_file(download->state);

	return reader.read(reader.ctx, out, room, got, err);
}

static void end_download(struct download *download)
{
	struct io_file *file = download->state;

	close_fd(&file->fd);
}

/* --- listing and deleting --- */

/* Other folders, such as lost+found, are often unreadable. */
static bool may_have_backups(const char *parent, const char *name)
{
	return name[strspn(name, parent[0] == '\0' ? STORAGE_NAME_CHARACTERS "._" : STORAGE_NAME_CHARACTERS)] == '\0';
}

/* Adds the regular files in `folder` to `files`, and its subfolders to `folders` unless that is NULL. */
static enum code read_folder(struct storage *storage, const char *folder, struct file_list *files,
			     struct file_list *folders, struct err *err)
{
	const char *path = storage_location(storage->backup, folder, files->arena);
	OWN(DIR) dir = NULL;
	OWN_BUF key = { 0 };
	OWN_DESCRIPTOR fd = -1;
	enum code rc = open_folder(storage->backup, folder, false, &fd, err);

	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	dir = fdopendir(fd);
	if (dir == NULL)
		return failed(errno, "list", path, err);
	fd = -1;
	for (;;) {
		const struct dirent *entry;
		struct stat st;

		errno = 0;
		entry = readdir(dir);
		if (entry == NULL)
			return errno == 0 ? CODE_OK : failed(errno, "list", path, err);
		if (entry->d_name[0] == '.')
			continue;
		if (fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
			if (errno == ENOENT || errno == ESTALE) /* another node has just renamed or deleted it */
				continue;
			return failed(errno, "list", path, err);
		}
		key.len = 0;
		buf_printf(&key, "%s%s%s", folder, entry->d_name, S_ISDIR(st.st_mode) ? "/" : "");
		if (S_ISREG(st.st_mode))
			TRY(file_list_add(files, buf_text(&key), (uint64_t)st.st_size, err));
		else if (S_ISDIR(st.st_mode) && folders != NULL && may_have_backups(folder, entry->d_name))
			TRY(file_list_add(folders, buf_text(&key), 0, err));
	}
}

static enum code list(struct storage *storage, const char *folder, struct file_list *out, struct err *err)
{
	struct file_list folders = { out->arena };

	TRY(file_list_add(&folders, folder, 0, err));
	for (size_t i = 0; i < folders.n; i++) {
		const char *key = folders.files[i].key;

		/* A foreign subfolder that this user cannot read must not stop the retention in a cluster's folder. */
		TRY(read_folder(storage, key, out, strchr(key, '/') == strrchr(key, '/') ? &folders : NULL, err));
	}
	return CODE_OK;
}

static enum code remove_if_present(struct storage *storage, enum directory_step step, const char *key, struct err *err)
{
	enum code rc = perform(storage, step, key, NULL, err);

	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

static enum code remove_file(struct storage *storage, const char *key, struct err *err)
{
	return remove_if_present(storage, DIRECTORY_DELETE, key, err);
}

static enum code sweep(struct storage *storage, const char *folder, storage_filter *is_mine, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct file_list found = { arena };

	TRY(list(storage, folder, &found, err));
	for (size_t i = 0; i < found.n; i++) {
		const char *key = key_without_suffix(found.files[i].key, PARTIAL, arena);

		if (key != NULL && is_mine(key, ctx))
			TRY(remove_if_present(storage, DIRECTORY_DISCARD, key, err));
	}
	return CODE_OK;
}

const struct storage_ops storage_directory_ops = {
	.upload_begin = begin_upload,
	.upload_write = write_upload,
	.upload_commit = commit_upload,
	.upload_end = end_upload,
	.download_begin = begin_download,
	.download_read = read_download,
	.download_end = end_download,
	.list = list,
	.remove = remove_file,
	.sweep = sweep,
};
