/* SPDX-License-Identifier: Apache-2.0 */
/* A datastore as statements for psql or mysql. The first ones say how texts are quoted and encoded, whatever the session's habits are; the
 * last one is the COMMIT, so that what is cut off changes nothing. The table `migrations` stays: it tells of the tables that are there. */
#include "store/spire/inside.h"

#include "cli/print.h"

#include <string.h>
#include <time.h>

enum { STATEMENT_BYTES = 256 << 10 }; /* well below MySQL's max_allowed_packet */

static const char *const beginnings[] = {
	[SPIRE_POSTGRES] = "SET client_encoding = 'UTF8';\nBEGIN;\n",
	[SPIRE_MYSQL] = "SET NAMES utf8mb4;\nSET sql_mode = 'STRICT_ALL_TABLES';\nSTART TRANSACTION;\n", /* what is too long is not cut */
};

static void put_text(struct buf *out, enum spire_dialect dialect, const char *text)
{
	if (dialect == SPIRE_MYSQL && printable(text) != text) { /* only PostgreSQL reads the output filter's escapes */
		buf_puts(out, "_utf8mb4 0x");
		buf_hex(out, (const uint8_t *)text, strlen(text));
		return;
	}
	buf_puts(out, dialect == SPIRE_POSTGRES ? "E'" : "'");
	for (; *text != '\0'; text++)
		if (*text == '\n' || *text == '\r')
			buf_puts(out, *text == '\n' ? "\\n" : "\\r");
		else if (*text == '\'' || *text == '\\')
			buf_printf(out, "%c%c", *text, *text);
		else
			buf_put(out, (uint8_t)*text);
	buf_put(out, '\'');
}

static void put_value(struct buf *out, enum spire_dialect dialect, enum column_type type, const struct query *q, int at)
{
	int64_t ms;

	if (sqlite3_column_type(q->statement, at) == SQLITE_NULL) {
		buf_puts(out, "NULL");
	} else if (type == COLUMN_BLOB) {
		buf_puts(out, dialect == SPIRE_POSTGRES ? "E'\\\\x" : "x'");
		buf_hex(out, column_blob(q, at).data, column_blob(q, at).len);
		buf_put(out, '\'');
	} else if (type == COLUMN_TIME && dialect == SPIRE_MYSQL && spire_parse_time(column_text(q, at), &ms)) {
		char text[32];
		struct tm local;

		strftime(text, sizeof text, "%F %T", localtime_r(&(time_t){ ms / 1000 }, &local));
		put_text(out, dialect, text);
	} else {
		put_text(out, dialect, column_text(q, at));
	}
}

/* Runs the statement only if the database has the column. */
static void print_if_present(const char *table, const char *column, const char *statement, enum spire_dialect dialect,
			     FILE *out)
{
	OWN_BUF block = { 0 }, quoted = { 0 };

	if (dialect == SPIRE_POSTGRES) {
		buf_printf(&block, "BEGIN %s; EXCEPTION WHEN undefined_column THEN NULL; END", statement);
		put_text(&quoted, dialect, buf_text(&block));
		fprintf(out, "DO %s;\n", buf_text(&quoted));
		return;
	}
	put_text(&quoted, dialect, statement);
	fprintf(out,
		"SET @later = IF(EXISTS(SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND "
		"table_name = '%s' AND column_name = '%s'), %s, 'DO 0');\nPREPARE later FROM @later;\nEXECUTE later;\n",
		table, column, buf_text(&quoted));
}

/* The export cannot know the database's schema. Each statement sets one value in up to 10,000 rows. */
static enum code print_later_column(struct spire *spire, const char *table, const struct spire_column *column,
				    enum spire_dialect dialect, FILE *out, struct err *err)
{
	const char *sql = arena_printf(spire->arena,
				       "SELECT %s, group_concat(id) FROM %s WHERE %s NOT NULL GROUP BY 1, id / 10000",
				       column->name, table, column->name);
	OWN_QUERY q = { 0 };
	bool row;

	TRY(spire_query_once(spire, sql, &q, err));
	for (;;) {
		OWN_BUF update = { 0 };

		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		buf_printf(&update, "UPDATE %s SET %s = ", table, column->name);
		put_value(&update, dialect, column->type, &q, 0);
		buf_printf(&update, " WHERE id IN (%s)", column_text(&q, 1));
		print_if_present(table, column->name, buf_text(&update), dialect, out);
	}
}

static enum code print_table(struct spire *spire, const struct spire_table *table, enum spire_dialect dialect, FILE *out, struct err *err)
{
	OWN_BUF names = { 0 };
	OWN_BUF rows = { 0 };
	OWN_QUERY q = { 0 };
	bool row = true;
	int n = 0;

	TRY(spire_query_once(spire, arena_printf(spire->arena, "SELECT * FROM %s ORDER BY rowid", table->name), &q, err));
	while (table->columns[n].name != NULL && !table->columns[n].later)
		n++;
	for (int i = 0; i < n; i++)
		buf_printf(&names, "%s%s", i == 0 ? "" : ", ", table->columns[i].name);
	fprintf(out, "DELETE FROM %s;\n", table->name);
	while (row) {
		TRY(query_step(&q, &row, err));
		for (int i = 0; row && i < n; i++) {
			buf_puts(&rows, i > 0 ? ", " : rows.len == 0 ? "(" : "),\n(");
			put_value(&rows, dialect, table->columns[i].type, &q, i);
		}
		if (rows.len > (row ? STATEMENT_BYTES : 0)) {
			fprintf(out, "INSERT INTO %s (%s) VALUES\n%s);\n", table->name, buf_text(&names), buf_text(&rows));
			rows.len = 0;
		}
	}
	for (const struct spire_column *later = &table->columns[n]; later->field != NULL; later++)
		TRY(print_later_column(spire, table->name, later, dialect, out, err));
	/* Never down: a sequence is not rolled back with its transaction. */
	if (dialect == SPIRE_POSTGRES && table->columns[0].type == COLUMN_ID)
		fprintf(out, "DO $$BEGIN PERFORM setval(s, greatest(nextval(s), (SELECT max(id) FROM %s))) FROM pg_get_serial_sequence('%s', 'id') s; END$$;\n",
			table->name, table->name);
	return CODE_OK;
}

enum code spire_print_sql(struct spire *spire, enum spire_dialect dialect, FILE *out, struct err *err)
{
	fputs(beginnings[dialect], out);
	for (const struct spire_table *table = spire_tables; table->name != NULL; table++)
		if (strcmp(table->name, "migrations") != 0 && !table->later)
			TRY(print_table(spire, table, dialect, out, err));
	if (!ferror(out))
		fputs("COMMIT;\n", out);
	return CODE_OK;
}
