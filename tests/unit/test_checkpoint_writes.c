/* SPDX-License-Identifier: Apache-2.0 */
/* A checkpoint syncs the database file in steps. */
#include "lib/test.h"
#include "store/checkpoint_writes.h"
#include "store/db.h"

#include "base/file.h"

#include <errno.h>
#include <stdio.h>

static int syncs, failing_sync;

int fdatasync(int fd);
int fsync(int fd);

int fdatasync(int fd __attribute__((unused)))
{
	errno = EIO;
	return ++syncs == failing_sync ? -1 : 0;
}

int fsync(int fd)
{
	return fdatasync(fd);
}

/* Returns the result of a checkpoint of 4 MiB, and leaves the number of its syncs in `syncs`. */
static int checkpoint(const char *name, int64_t steps_until_ms, int fails_at)
{
	OWN_STRUCT(db) writer = NULL;
	OWN_STRUCT(db) db = NULL;
	struct err err = { 0 };
	char path[512];
	int rc;

	snprintf(path, sizeof path, "%s/%s", test_dir(), name);
	CHECK_CODE(db_open(path, DB_WRITER, &writer, &err), CODE_OK);
	CHECK_CODE(db_exec(writer, "PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT zeroblob(4 << 20)", &err),
		   CODE_OK);
	CHECK_CODE(db_open(path, DB_CHECKPOINTER, &db, &err), CODE_OK);
	checkpoint_writes_step_until(db->handle, steps_until_ms);
	syncs = 0;
	failing_sync = fails_at;
	rc = sqlite3_wal_checkpoint(db->handle, NULL);
	failing_sync = 0;
	db_abandon(TAKE(writer));
	db_abandon(TAKE(db));
	return rc;
}

TEST(a_checkpoint_syncs_in_steps_until_its_time_is_over)
{
	int without_steps;

	CHECK_NUM(checkpoint("late", INT64_MIN, 0), SQLITE_OK);
	without_steps = syncs;
	assert_in_range(without_steps, 1, 3);
	CHECK_NUM(checkpoint("in-time", INT64_MAX, 0), SQLITE_OK);
	CHECK_NUM(syncs, without_steps + (4 << 20) / FILE_SYNC_STEP);
}

TEST(a_failed_step_fails_the_checkpoint)
{
	CHECK_NUM(checkpoint("failing", INT64_MAX, 4), SQLITE_IOERR_FSYNC);
}
