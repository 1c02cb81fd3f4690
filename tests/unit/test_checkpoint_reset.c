/* SPDX-License-Identifier: Apache-2.0 */
/* A commit at the worst moment of a checkpoint loses nothing: SQLite's "WAL-reset bug" (see store/checkpoint.c). */
#include "lib/test.h"
#include "store/db.h"
#include "store/store.h"

#include <stdio.h>

enum { ROWS = 200 }; /* of one page each */

static struct db *writer;
static sqlite3 *first_opened;
static sqlite3_io_methods methods;
static bool commits_in_window;
static int rows;

static void insert(int count)
{
	struct err err = { 0 };

	for (int i = 0; i < count; i++, rows++)
		CHECK_CODE(db_exec(writer, "INSERT INTO t VALUES (randomblob(3000))", &err), CODE_OK);
}

/* A checkpoint calls this after it has read the WAL's header, and before it reads how much is already copied. */
static int in_window(sqlite3_file *file __attribute__((unused)), sqlite3_int64 offset __attribute__((unused)),
		     void *page __attribute__((unused)))
{
	if (commits_in_window)
		insert(1);
	commits_in_window = false;
	return SQLITE_OK;
}

static int note_connection(sqlite3 *handle)
{
	first_opened = first_opened ?: handle;
	return SQLITE_OK;
}

static struct checkpointer *open_with_window(const char *path)
{
	struct checkpointer *checkpointer;
	struct err err = { 0 };
	sqlite3_file *file;

	first_opened = NULL;
	CHECK_NUM(sqlite3_auto_extension((void (*)(void))note_connection), SQLITE_OK);
	CHECK_CODE(checkpointer_open(path, &checkpointer, &err), CODE_OK);
	sqlite3_reset_auto_extension();
	CHECK_NUM(sqlite3_file_control(first_opened, NULL, SQLITE_FCNTL_FILE_POINTER, (void *)&file), SQLITE_OK);
	methods = *file->pMethods;
	methods.iVersion = 3;
	methods.xUnfetch = in_window;
	file->pMethods = &methods;
	return checkpointer;
}

static uint32_t frames_left_after_checkpoint(struct checkpointer *checkpointer)
{
	struct err err = { 0 };
	uint32_t left;

	CHECK_CODE(checkpointer_run(checkpointer, false, &left, &err), CODE_OK);
	return left;
}

/* Reads the database file alone, without its WAL. */
static int rows_in_file(const char *path)
{
	OWN_STRUCT(db) db = NULL;
	struct err err = { 0 };
	sqlite3_stmt *statement = NULL;
	int count = -1;

	CHECK_CODE(db_open(path, DB_LOOK, &db, &err), CODE_OK);
	sqlite3_prepare_v2(db->handle, "SELECT count(*) FROM t WHERE length(data) = 3000", -1, &statement, NULL);
	if (sqlite3_step(statement) == SQLITE_ROW)
		count = sqlite3_column_int(statement, 0);
	sqlite3_finalize(statement);
	return count;
}

static void check_commit_in_window(const char *name, void (*prepare)(const char *path, struct checkpointer *))
{
	struct checkpointer *checkpointer;
	struct err err = { 0 };
	char path[512];

	snprintf(path, sizeof path, "%s/%s", test_dir(), name);
	CHECK_CODE(db_open(path, DB_WRITER, &writer, &err), CODE_OK);
	CHECK_CODE(db_exec(writer, "PRAGMA journal_mode = WAL; CREATE TABLE t (data)", &err), CODE_OK);
	checkpointer = open_with_window(path);
	rows = 0;
	insert(ROWS);
	prepare(path, checkpointer);

	commits_in_window = true;
	frames_left_after_checkpoint(checkpointer);
	CHECK(!commits_in_window);
	insert(2 * ROWS); /* the WAL grows beyond its length before the reset */
	CHECK_NUM(frames_left_after_checkpoint(checkpointer), 0);
	CHECK_NUM(rows_in_file(path), rows);
	checkpointer_close(checkpointer);
	db_close(TAKE(writer));
}

static void copy_nothing(const char *path __attribute__((unused)), struct checkpointer *own __attribute__((unused)))
{
}

static void copy_all(const char *path __attribute__((unused)), struct checkpointer *own)
{
	CHECK_NUM(frames_left_after_checkpoint(own), 0);
}

/* As an operator's sqlite3 shell can. */
static void copy_all_elsewhere(const char *path, struct checkpointer *own __attribute__((unused)))
{
	OWN_STRUCT(db) other = NULL;
	struct err err = { 0 };

	CHECK_CODE(db_open(path, DB_READER, &other, &err), CODE_OK);
	CHECK_NUM(sqlite3_wal_checkpoint(other->handle, NULL), SQLITE_OK);
}

TEST(a_commit_during_an_ordinary_checkpoint_is_kept)
{
	check_commit_in_window("ordinary", copy_nothing);
}

TEST(a_commit_that_resets_the_wal_during_a_checkpoint_is_kept)
{
	check_commit_in_window("repeated", copy_all);
}

TEST(such_a_commit_is_also_kept_after_the_checkpoint_of_another_program)
{
	check_commit_in_window("foreign", copy_all_elsewhere);
}
