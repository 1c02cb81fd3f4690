/* SPDX-License-Identifier: Apache-2.0 */
/* A checkpoint syncs the database file in steps. */
#include "lib/test.h"
#include "store/checkpoint_writes.h"

#include <errno.h>
#include <stdbool.h>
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
	static bool is_registered;
	char path[512];
	sqlite3 *db;
	int rc;

	if (!is_registered)
		CHECK_NUM(checkpoint_writes_register(), SQLITE_OK);
	is_registered = true;
	snprintf(path, sizeof path, "%s/%s", test_dir(), name);
	CHECK_NUM(sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, CHECKPOINT_WRITES_VFS),
		  SQLITE_OK);
	CHECK_NUM(sqlite3_exec(db,
			       "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0;"
			       "CREATE TABLE t AS SELECT zeroblob(4 << 20)",
			       NULL, NULL, NULL),
		  SQLITE_OK);
	checkpoint_writes_step_until(db, steps_until_ms);
	syncs = 0;
	failing_sync = fails_at;
	rc = sqlite3_wal_checkpoint(db, NULL);
	failing_sync = 0;
	sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, NULL);
	sqlite3_close(db);
	return rc;
}

TEST(a_checkpoint_syncs_in_steps_until_its_time_is_over)
{
	int without_steps;

	CHECK_NUM(checkpoint("late", INT64_MIN, 0), SQLITE_OK);
	without_steps = syncs;
	assert_in_range(without_steps, 1, 2);
	CHECK_NUM(checkpoint("in-time", INT64_MAX, 0), SQLITE_OK);
	CHECK_NUM(syncs, without_steps + 8);
}

TEST(a_failed_step_fails_the_checkpoint)
{
	CHECK_NUM(checkpoint("failing", INT64_MAX, 4), SQLITE_IOERR);
}
