/* SPDX-License-Identifier: Apache-2.0 */
/* The connection to a datastore. SPIRE's file is in WAL mode, and SQLite's plain way to read one leaves -wal and -shm beside it: made by
 * root, they keep its server from starting again. So the way depends on which of the two are there. */
#include "store/spire/inside.h"

#include "base/file.h"
#include "base/url.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { BUSY_MS = 5000 };
#define WRITTEN_AS "1.13.3"

static struct spire *spire_new(const char *name)
{
	struct spire *spire = xcalloc(1, sizeof *spire);

	spire->arena = arena_new();
	spire->db.path = arena_strdup(spire->arena, name);
	spire->about.unknown = "";
	return spire;
}

void spire_close(struct spire *spire)
{
	if (spire == NULL)
		return;
	for (size_t i = 0; i < STATEMENTS_MAX; i++)
		sqlite3_finalize(spire->kept[i].statement);
	sqlite3_close(spire->db.handle);
	arena_free(spire->arena);
	free(spire);
}

const struct spire_about *spire_about(const struct spire *spire)
{
	return &spire->about;
}

enum code spire_damaged(const struct spire *spire, const char *what, const char *whose, struct err *err)
{
	return err_set(err, CODE_DATA_LOSS, "\"%s\" is damaged (%s%s): if it is a copy or a dump, create a new one",
		       spire->db.path, what, whose);
}

/* --- statements --- */

enum code spire_query_once(struct spire *spire, const char *sql, struct query *out, struct err *err)
{
	*out = (struct query){ .db = &spire->db, .extra = true };
	return sqlite3_prepare_v2(spire->db.handle, sql, -1, &out->statement, NULL) == SQLITE_OK ? CODE_OK : err_sqlite(&spire->db, "read", err);
}

enum code spire_query(struct spire *spire, const char *sql, const struct cell *values, struct query *out, struct err *err)
{
	size_t at = 0;

	while (spire->kept[at].sql != NULL && strcmp(spire->kept[at].sql, sql) != 0)
		at++;
	assert(at < STATEMENTS_MAX - 1);
	if (spire->kept[at].sql == NULL) {
		TRY(spire_query_once(spire, sql, out, err));
		spire->kept[at].sql = arena_strdup(spire->arena, sql);
		spire->kept[at].statement = out->statement;
	}
	*out = (struct query){ .db = &spire->db, .statement = spire->kept[at].statement };
	query_bind(out, values);
	return CODE_OK;
}

enum code spire_run(struct spire *spire, const char *sql, const struct cell *values, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(spire_query(spire, sql, values, &q, err));
	return query_step(&q, &row, err);
}

/* --- a file of SPIRE's --- */

static enum code look_for(struct spire *spire, const char *path, const char *end, bool *there, struct err *err)
{
	const char *name = arena_printf(spire->arena, "%s%s", path, end);

	*there = access(name, R_OK) == 0;
	if (*there || (errno == ENOENT && end[0] != '\0'))
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "cannot read \"%s\": %s; run this command as root or as the server's user, in the server's "
		       "working directory",
		       name, strerror(errno));
}

static enum code open_file(struct spire *spire, struct err *err)
{
	char *path = arena_alloc(spire->arena, PATH_MAX);
	OWN_BUF uri = { 0 };
	bool there, wal, shm;

	TRY(look_for(spire, spire->db.path, "", &there, err));
	if (realpath(spire->db.path, path) == NULL) /* the other two are beside the file, not beside a link to it */
		return err_errno(err, CODE_INTERNAL, errno, "open", spire->db.path);
	TRY(look_for(spire, path, "-wal", &wal, err));
	TRY(look_for(spire, path, "-shm", &shm, err));
	buf_puts(&uri, "file:");
	url_escape(&uri, path, "/");
	buf_puts(&uri, !wal ? "?immutable=1" : shm ? "?readonly_shm=1" : "?vfs=unix-none");
	if (sqlite3_open_v2(buf_text(&uri), &spire->db.handle, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX, NULL) != SQLITE_OK)
		return err_sqlite(&spire->db, "open", err);
	sqlite3_db_config(spire->db.handle, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)NULL);
	sqlite3_busy_timeout(spire->db.handle, BUSY_MS);
	if (wal && !shm) /* the index of the WAL is in memory then */
		TRY(db_exec(&spire->db, "PRAGMA locking_mode = EXCLUSIVE", err));
	return db_exec(&spire->db, "PRAGMA trusted_schema = OFF; PRAGMA temp_store = MEMORY; BEGIN", err);
}

static enum code report_damage(const struct spire *spire, const char *report, struct err *err)
{
	OWN_BUF line = { 0 };

	for (; *report != '\0'; report++)
		buf_put(&line, *report == '\n' ? ' ' : (uint8_t)*report);
	return spire_damaged(spire, buf_text(&line), "", err);
}

static enum code check_pages(struct spire *spire, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	/* Not the function pragma_integrity_check(1): SQLite 3.46 takes its argument for the name of a table. */
	if (db_exec(&spire->db, "PRAGMA cache_size = -32768", err) == CODE_OK &&
	    spire_query_once(spire, "PRAGMA integrity_check(1)", &q, err) == CODE_OK &&
	    query_step(&q, &row, err) == CODE_OK)
		return strcmp(column_text(&q, 0), "ok") == 0 ? CODE_OK : report_damage(spire, column_text(&q, 0), err);
	switch (sqlite3_errcode(spire->db.handle)) {
	case SQLITE_NOTADB:
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\" is not an SQLite database; to read an SQL dump, use -dump", spire->db.path);
	case SQLITE_CORRUPT:
		return spire_damaged(spire, sqlite3_errmsg(spire->db.handle), "", err);
	default:
		return err_sqlite(&spire->db, "read", err);
	}
}

static enum code see_columns(struct spire *spire, const struct spire_table *table, unsigned *seen, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*seen = 0;
	TRY(spire_query(spire, "SELECT name FROM pragma_table_info(?)", CELLS(TEXT(table->name)), &q, err));
	for (;;) {
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		spire_see_column(spire, table, column_text(&q, 0), seen);
	}
}

enum code spire_refuse_empty(const char *name, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "\"%s\" has no rows in the table \"migrations\": it is empty or is not a SPIRE datastore", name);
}

enum code spire_read_about(struct spire *spire, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(spire_query_once(spire, "SELECT version, code_version FROM migrations ORDER BY id", &q, err));
	TRY(query_step(&q, &row, err));
	if (!row)
		return spire_refuse_empty(spire->db.path, err);
	spire->about.schema = (int)column_int(&q, 0);
	spire->about.version = arena_strdup(spire->arena, column_text(&q, 1));
	if (spire->about.schema < SPIRE_SCHEMA)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" has schema version %d, but the oldest supported version is %d: run SPIRE 1.8, "
			       "1.9 or 1.10 on it once to upgrade the schema",
			       spire->db.path, spire->about.schema, SPIRE_SCHEMA);
	return CODE_OK;
}

enum code spire_open(const char *path, struct spire **out, struct err *err)
{
	OWN_STRUCT(spire) spire = spire_new(path);
	unsigned seen;

	TRY(open_file(spire, err));
	TRY(check_pages(spire, err));
	TRY(see_columns(spire, spire_table("migrations"), &seen, err));
	if (seen == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%s\" lacks SPIRE's table \"migrations\": if it is a copy, the tables may be in "
			       "\"%s-wal\", so copy that file too",
			       path, path);
	TRY(spire_read_about(spire, err));
	for (const struct spire_table *table = spire_tables; table->name != NULL; table++) {
		if (table->is_hint)
			continue;
		TRY(see_columns(spire, table, &seen, err));
		TRY(spire_check_seen(path, spire->about.schema, table, seen, err));
	}
	*out = TAKE(spire);
	return CODE_OK;
}

/* Each connection to a file in WAL mode holds a lock on it. So do tools that copy it all the time, which are in nobody's way; a process
 * that we cannot see, as that of another container, counts as a server. */
bool spire_is_in_use(const char *path)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	bool locked = fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
	const char *program;

	if (fd >= 0)
		close(fd);
	return locked && (file_read_line(arena_printf(arena, "/proc/%d/comm", (int)lock.l_pid), arena, &program, NULL) != CODE_OK ||
			  strstr(program, "spire") != NULL);
}

/* --- a new one --- */

static enum code make(const char *path, const char *name, bool scratch, struct spire **out, struct err *err)
{
	OWN_STRUCT(spire) spire = spire_new(name);

	if (sqlite3_open_v2(path, &spire->db.handle, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, NULL) != SQLITE_OK)
		return err_sqlite(&spire->db, "open", err);
	TRY(db_exec(&spire->db, "PRAGMA journal_mode = OFF; PRAGMA cache_size = -32768; BEGIN", err));
	TRY(spire_make_tables(spire, scratch, err));
	*out = TAKE(spire);
	return CODE_OK;
}

enum code spire_open_scratch(const char *name, struct spire **out, struct err *err)
{
	return make("", name, true, out, err);
}

enum code spire_create(const char *path, struct spire **out, struct err *err)
{
	return make(path, path[0] == '\0' ? "a file in TMPDIR" : path, false, out, err);
}

enum code spire_commit(struct spire *spire, struct err *err)
{
	TRY(spire_run(spire, "INSERT INTO migrations VALUES(NULL, " SQL_NOW_TWICE ", ?, ?)", CELLS(INT(SPIRE_SCHEMA), TEXT(WRITTEN_AS)), err));
	return db_exec(&spire->db, "COMMIT", err);
}
