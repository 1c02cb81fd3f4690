/* SPDX-License-Identifier: Apache-2.0 */
/* SQLite writes each WAL frame with two system calls: one for the header, and one for the page. This VFS collects
 * adjacent frames and writes them together. All other files belong to the default VFS.
 *
 * A transaction ends with its commit frame (https://sqlite.org/fileformat2.html#walformat). That frame is never held
 * back, and everything else is written before it. So only uncommitted frames wait here, which no other connection
 * reads, and a write error still fails the commit. */
#include "store/wal_writes.h"

#include "base/buf.h"

#include <sqlite3.h>
#include <stdbool.h>
#include <string.h>

enum {
	FRAME_HEADER = 24,
	COMMIT_FIELD = 4,        /* offset of four bytes in the header that are zero except in a commit frame */
	PENDING_MAX = 120 << 10, /* the default VFS takes less than 128 KiB in one write */
};

struct wal_file {
	sqlite3_file base;
	struct buf pending;
	sqlite3_int64 offset; /* of `pending` in the file */
	bool page_is_next;    /* `pending` ends with the header of a frame that commits nothing */
	sqlite3_file real[];  /* the default VFS's file, which is larger than this type */
};

static sqlite3_vfs *default_vfs;

static sqlite3_file *real_of(sqlite3_file *file)
{
	return ((struct wal_file *)file)->real;
}

#define REAL(file, method, ...) real_of(file)->pMethods->method(real_of(file), ##__VA_ARGS__)

static int flush(sqlite3_file *file)
{
	struct wal_file *wal = (struct wal_file *)file;
	int len = (int)wal->pending.len;

	wal->pending.len = 0;
	wal->page_is_next = false;
	return len == 0 ? SQLITE_OK : REAL(file, xWrite, wal->pending.data, len, wal->offset);
}

static int wal_file_write(sqlite3_file *file, const void *data, int len, sqlite3_int64 offset)
{
	struct wal_file *wal = (struct wal_file *)file;
	bool is_adjacent = offset == wal->offset + (sqlite3_int64)wal->pending.len;
	bool is_header = len == FRAME_HEADER;
	bool may_wait = is_header ? memcmp((const char *)data + COMMIT_FIELD, "\0\0\0\0", 4) == 0
				  : is_adjacent && wal->page_is_next;

	if (!is_adjacent || wal->pending.len + (size_t)len > PENDING_MAX) {
		int rc = flush(file);

		if (rc != SQLITE_OK)
			return rc;
	}
	if (wal->pending.len == 0)
		wal->offset = offset;
	buf_append(&wal->pending, data, (size_t)len);
	wal->page_is_next = is_header && may_wait;
	return may_wait ? SQLITE_OK : flush(file);
}

static int wal_file_read(sqlite3_file *file, void *data, int len, sqlite3_int64 offset)
{
	return flush(file) ?: REAL(file, xRead, data, len, offset);
}

static int wal_file_truncate(sqlite3_file *file, sqlite3_int64 size)
{
	return flush(file) ?: REAL(file, xTruncate, size);
}

static int wal_file_sync(sqlite3_file *file, int flags)
{
	return flush(file) ?: REAL(file, xSync, flags);
}

static int wal_file_size(sqlite3_file *file, sqlite3_int64 *size)
{
	return flush(file) ?: REAL(file, xFileSize, size);
}

/* Pending frames belong to a transaction that was abandoned. */
static int wal_file_close(sqlite3_file *file)
{
	buf_done(&((struct wal_file *)file)->pending);
	return REAL(file, xClose);
}

static int wal_file_lock(sqlite3_file *file, int level)
{
	return REAL(file, xLock, level);
}

static int wal_file_unlock(sqlite3_file *file, int level)
{
	return REAL(file, xUnlock, level);
}

static int wal_file_check_lock(sqlite3_file *file, int *out)
{
	return REAL(file, xCheckReservedLock, out);
}

static int wal_file_control(sqlite3_file *file, int operation, void *argument)
{
	return REAL(file, xFileControl, operation, argument);
}

static int wal_file_sector_size(sqlite3_file *file)
{
	return REAL(file, xSectorSize);
}

static int wal_file_device(sqlite3_file *file)
{
	return REAL(file, xDeviceCharacteristics);
}

static int open_file(sqlite3_vfs *vfs __attribute__((unused)), const char *name, sqlite3_file *file, int flags,
		     int *out_flags)
{
	static const sqlite3_io_methods methods = {
		.iVersion = 1,
		.xClose = wal_file_close,
		.xRead = wal_file_read,
		.xWrite = wal_file_write,
		.xTruncate = wal_file_truncate,
		.xSync = wal_file_sync,
		.xFileSize = wal_file_size,
		.xLock = wal_file_lock,
		.xUnlock = wal_file_unlock,
		.xCheckReservedLock = wal_file_check_lock,
		.xFileControl = wal_file_control,
		.xSectorSize = wal_file_sector_size,
		.xDeviceCharacteristics = wal_file_device,
	};
	int rc;

	if ((flags & SQLITE_OPEN_WAL) == 0)
		return default_vfs->xOpen(default_vfs, name, file, flags, out_flags);
	memset(file, 0, sizeof(struct wal_file) + sizeof(sqlite3_file));
	rc = default_vfs->xOpen(default_vfs, name, real_of(file), flags, out_flags);
	if (real_of(file)->pMethods != NULL) /* SQLite then closes the file, even after an error */
		file->pMethods = &methods;
	return rc;
}

int wal_writes_register(void)
{
	static sqlite3_vfs vfs;

	default_vfs = sqlite3_vfs_find(NULL);
	vfs = *default_vfs;
	vfs.zName = WAL_WRITES_VFS;
	vfs.szOsFile += (int)sizeof(struct wal_file);
	vfs.xOpen = open_file;
	return sqlite3_vfs_register(&vfs, false);
}
