/* SPDX-License-Identifier: Apache-2.0 */
/* SQLite writes each WAL frame with two system calls: one for the header, and one for the page. This VFS collects
 * adjacent frames and writes them together. All other files belong to the default VFS.
 *
 * A transaction ends with its commit frame (https://sqlite.org/fileformat2.html#walformat). That frame is never held
 * back, and everything else is written before it. So only uncommitted frames wait here, which no other connection
 * reads, and a write error still fails the commit. */
#include "store/wal_writes.h"

#include "base/buf.h"
#include "store/file_wrapper.h"

#include <stdbool.h>
#include <string.h>

enum {
	FRAME_HEADER = 24,
	COMMIT_FIELD = 4,        /* offset of four bytes in the header that are zero except in a commit frame */
	PENDING_MAX = 120 << 10, /* the default VFS takes less than 128 KiB in one write */
};

struct wal_file {
	struct wrapped_file wrapped;
	struct buf pending;
	sqlite3_int64 offset; /* of `pending` in the file */
	bool page_is_next;    /* `pending` ends with the header of a frame that commits nothing */
};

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

int wal_writes_register(void)
{
	static struct file_wrapper wrapper = {
		.kind = SQLITE_OPEN_WAL,
		.file_size = sizeof(struct wal_file),
		.methods = { .xClose = wal_file_close,
			     .xRead = wal_file_read,
			     .xWrite = wal_file_write,
			     .xTruncate = wal_file_truncate,
			     .xSync = wal_file_sync,
			     .xFileSize = wal_file_size },
	};

	return file_wrapper_register(&wrapper, WAL_WRITES_VFS);
}
