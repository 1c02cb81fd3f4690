/* SPDX-License-Identifier: Apache-2.0 */
/* SQLite syncs the database file once, after a checkpoint has copied all its pages. A sync of the Raft log then waits
 * for megabytes of scattered writes on the same disk, and so does every client's write. */
#include "store/checkpoint_writes.h"

#include "base/clock.h"
#include "base/file.h"
#include "store/file_wrapper.h"

#include <assert.h>

struct database_file {
	struct wrapped_file wrapped;
	int64_t unsynced; /* bytes */
	int64_t steps_until_ms;
};

static int database_sync(sqlite3_file *file, int flags)
{
	((struct database_file *)file)->unsynced = 0;
	return REAL(file, xSync, flags);
}

static int database_write(sqlite3_file *file, const void *data, int len, sqlite3_int64 offset)
{
	struct database_file *database = (struct database_file *)file;
	int rc = REAL(file, xWrite, data, len, offset);

	database->unsynced += len;
	if (rc != SQLITE_OK || database->unsynced < FILE_SYNC_STEP || clock_mono_ms() >= database->steps_until_ms)
		return rc;
	return database_sync(file, SQLITE_SYNC_NORMAL);
}

void checkpoint_writes_step_until(sqlite3 *handle, int64_t until_ms)
{
	struct database_file *database = NULL;

	if (sqlite3_file_control(handle, NULL, SQLITE_FCNTL_FILE_POINTER, (void *)&database) != SQLITE_OK)
		return;
	assert(database->wrapped.base.pMethods->xWrite == database_write);
	database->steps_until_ms = until_ms;
}

int checkpoint_writes_register(void)
{
	static struct file_wrapper wrapper = {
		.kind = SQLITE_OPEN_MAIN_DB,
		.file_size = sizeof(struct database_file),
		.methods = { .xWrite = database_write, .xSync = database_sync },
	};

	return file_wrapper_register(&wrapper, CHECKPOINT_WRITES_VFS);
}
