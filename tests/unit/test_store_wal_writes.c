/* SPDX-License-Identifier: Apache-2.0 */
/* The writer combines its writes to the WAL. Other connections and recovery must still see each commit whole. */
#include "store/db.h"

#include "lib/fixture.h"

#include <errno.h>

#define ADD_ROWS(n)                                                                                                    \
	"WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < " #n ") "                            \
	"INSERT INTO t SELECT 1, zeroblob(3000) FROM c;" /* a page for each row */

#define WAL_TEST(name) TEST_WITH(fixture_open, fixture_close, name)

static int writes, failing_write;

static ssize_t counted_pwrite(int fd, const void *data, size_t len, off_t offset)
{
	if (++writes != failing_write)
		return pwrite(fd, data, len, offset);
	errno = EIO;
	return -1;
}

static struct db *new_writer(void)
{
	sqlite3_vfs *vfs = sqlite3_vfs_find(NULL);
	struct db *db;

	failing_write = 0;
	CHECK_NUM(vfs->xSetSystemCall(vfs, "pwrite", (sqlite3_syscall_ptr)counted_pwrite), SQLITE_OK);
	CHECK_NUM(vfs->xSetSystemCall(vfs, "pwrite64", (sqlite3_syscall_ptr)counted_pwrite), SQLITE_OK);
	CHECK_CODE(db_open(path_of("db"), DB_WRITER, &db, &err), CODE_OK);
	CHECK_CODE(db_exec(db, "PRAGMA journal_mode = WAL; CREATE TABLE t(n, padding)", &err), CODE_OK);
	writes = 0;
	return db;
}

static int64_t sum_in(const char *name)
{
	OWN_STRUCT(db) db = NULL;
	OWN_QUERY q = { 0 };
	int64_t sum = 0;
	bool row;

	CHECK_CODE(db_open(path_of(name), DB_READER, &db, &err), CODE_OK);
	CHECK_CODE(query_open_table(db, "t", &q, &err), CODE_OK);
	for (;;) {
		CHECK_CODE(query_step(&q, &row, &err), CODE_OK);
		if (!row)
			return sum;
		sum += column_int(&q, 0);
	}
}

/* A copy has no WAL index, so SQLite checks each frame's checksum, as it does after a crash. */
static void check_sum(int64_t want)
{
	CHECK_NUM(sum_in("db"), want);
	write_bytes("copy", read_path(path_of("db")));
	write_bytes("copy-wal", read_path(path_of("db-wal")));
	CHECK_NUM(sum_in("copy"), want);
}

WAL_TEST(a_commit_of_many_pages_takes_few_writes)
{
	OWN_STRUCT(db) db = new_writer();

	CHECK_CODE(db_exec(db, ADD_ROWS(100), &err), CODE_OK);
	CHECK(writes > 0 && writes < 10); /* SQLite alone needs more than 200 */
	check_sum(100);
}

/* SQLite then writes frames before the commit, reads and overwrites them, and finally rewrites their headers. */
WAL_TEST(a_transaction_may_exceed_the_cache)
{
	OWN_STRUCT(db) db = new_writer();

	CHECK_CODE(db_exec(db, "PRAGMA cache_size = 10; BEGIN;" ADD_ROWS(200) "UPDATE t SET n = 2", &err), CODE_OK);
	CHECK(writes > 0);
	check_sum(0);
	CHECK_CODE(db_exec(db, "COMMIT", &err), CODE_OK);
	check_sum(400);
	CHECK_CODE(db_exec(db, "BEGIN;" ADD_ROWS(200) "ROLLBACK;" ADD_ROWS(1), &err), CODE_OK);
	check_sum(401);
	CHECK_CODE(db_exec(db, "PRAGMA wal_checkpoint(RESTART);" ADD_ROWS(50), &err), CODE_OK);
	check_sum(451);
}

WAL_TEST(each_failed_write_fails_the_commit)
{
	OWN_STRUCT(db) db = new_writer();

	for (failing_write = 1; db_exec(db, ADD_ROWS(100), &err) != CODE_OK; failing_write++) {
		CHECK_HAS(err.text, "disk I/O error");
		CHECK_NUM(sum_in("db"), 0);
		writes = 0;
	}
	CHECK(failing_write > 2);
	CHECK_NUM(writes, failing_write - 1);
	failing_write = 0;
	check_sum(100);
}
