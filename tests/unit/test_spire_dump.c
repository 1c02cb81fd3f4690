/* SPDX-License-Identifier: Apache-2.0 */
/* SQL dumps as people make them. Each variation of one small datastore must give the same entry, or a clear error. */
#include "base/io_source.h"
#include "store/spire/spire.h"

#include <zlib.h>

#include "lib/fixture.h"

#define VALUE "it's \"Zo\xc3\xab\" C:\\tools\r\nx;"
#define STANDARD "'it''s \"Zo\xc3\xab\" C:\\tools\r\nx;'"
#define ESCAPED "'it\\'s \\\"Zo\xc3\xab\\\" C:\\\\tools\\r\\nx;'"
#define REPLACED "replace(replace('it''s \"Zo\xc3\xab\" C:\\tools\\r\\nx;','\\r',char(13)),'\\n',char(10))"

#define TIMES "id, created_at, updated_at, "
#define MIGRATIONS "migrations (" TIMES "version, code_version)"
#define SELECTORS "selectors (" TIMES "registered_entry_id, type, value)"
#define ENTRIES                                                                                                        \
	"registered_entries (" TIMES "entry_id, spiffe_id, parent_id, ttl, admin, downstream, expiry, "                \
	"revision_number, store_svid, hint, jwt_svid_ttl, additional_attributes)"
#define ENTRY(id, blob)                                                                                                \
	"(" id ",NULL,NULL,'e" id "','spiffe://example.org/w','spiffe://example.org/p',0,0,0,0,0,0,'',0," blob ")"
#define VERSION_ROW "INSERT INTO " MIGRATIONS " VALUES (1,NULL,NULL,25,'1.15.0');\n"
#define BEFORE_SELECTORS(blob) VERSION_ROW "INSERT INTO " ENTRIES " VALUES " ENTRY("1", blob) ";\n"
#define SELECTOR_ROW(value) " VALUES (1,NULL,NULL,1,'a'," value ")"
#define BASE BEFORE_SELECTORS("X'1001'")
#define ROWS(value) BASE "INSERT INTO " SELECTORS SELECTOR_ROW(value) ";\n"

#define POSTGRES(text) "--\n-- PostgreSQL database dump\n--\n" text "--\n-- PostgreSQL database dump complete\n--\n"
#define MYSQL(text) "-- MySQL dump 10.13\n" text "-- Dump completed on 2026-01-01\n"
#define SQLITE(text) "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n" text "COMMIT;\n"
#define SQL_MODE "/*!40101 SET @OLD_SQL_MODE=@@SQL_MODE, SQL_MODE='NO_AUTO_VALUE_ON_ZERO' */;\n"
#define OTHER_APPLICATION                                                                                              \
	"CREATE TABLE migrations (id int, name text);\nINSERT INTO migrations VALUES (1,'x');\n"                       \
	"INSERT INTO selectors (a) VALUES ('x');\nINSERT INTO bundles VALUES (1.5);\n"
#define MIGRATED_SELECTORS(quote)                                                                                      \
	"CREATE TABLE " quote "selectors" quote " (\n id int(10) NOT NULL, " quote "value" quote " varchar(255) "      \
	"DEFAULT 'a,b', type text, created_at datetime, updated_at datetime, registered_entry_id numeric(10,0),\n"     \
	" PRIMARY KEY (id), UNIQUE KEY idx (registered_entry_id, type)\n);\n"

static const struct row {
	const char *what, *text;
	const char *error;         /* NULL if the dump has the entry */
	const char *database_type; /* of the configuration, whose database is named "spire" */
} rows[] = {
	{ "plain PostgreSQL", POSTGRES(ROWS(STANDARD)) },
	{ "MySQL without backquotes", MYSQL(ROWS(ESCAPED)) },
	{ "MySQL known only by a versioned comment", "/*!40101 SET NAMES utf8 */;\n" ROWS(ESCAPED) },
	{ "MySQL known only from the configuration", ROWS(ESCAPED), .database_type = "aws_mysql" },
	{ "the header overrides the configuration", POSTGRES(ROWS(STANDARD)), .database_type = "mysql" },
	{ "nonstandard strings", POSTGRES("SET standard_conforming_strings = off;\n" ROWS(ESCAPED)) },
	{ "E strings", POSTGRES(ROWS("E'it\\'s \\\"Zo\\u00eb\\042 C:\\\\tools\\x0d\\nx;'")) },
	{ "dollar quotes", POSTGRES(ROWS("$v$" VALUE "$v$")) },
	{ "sqlite3", SQLITE(ROWS(REPLACED) "DELETE FROM sqlite_sequence;\nINSERT INTO sqlite_sequence VALUES(1);\n") },
	{ "sqlite3 3.50", SQLITE(ROWS("unistr('it''s \"Zo\xc3\xab\" C:\\\\tools\\u000d\\u000ax;')")) },
	{ "COPY", POSTGRES(BASE "COPY public." SELECTORS " FROM stdin;\n"
				"1\t\\N\t\\N\t1\ta\tit's \"Zo\xc3\xab\" C:\\\\tools\\r\\nx;\n\\.\n") },

	{ "columns from CREATE TABLE",
	  POSTGRES(MIGRATED_SELECTORS("") BASE "INSERT INTO public.selectors VALUES (1," STANDARD
					       ",'a',NULL,NULL,1);\n") },
	{ "ANSI quotes",
	  MYSQL(MIGRATED_SELECTORS("\"") BASE "INSERT INTO \"selectors\" VALUES (1," ESCAPED ",'a',NULL,NULL,1);\n") },
	{ "REPLACE", MYSQL(BASE "REPLACE INTO " SELECTORS SELECTOR_ROW(ESCAPED) ";\n") },
	{ "INSERT IGNORE", MYSQL(BASE "INSERT  IGNORE INTO " SELECTORS SELECTOR_ROW(ESCAPED) ";\n") },
	{ "ON CONFLICT", POSTGRES(BASE "INSERT INTO \"public\"." SELECTORS " OVERRIDING SYSTEM VALUE" SELECTOR_ROW(
				 STANDARD) " ON CONFLICT DO NOTHING;\n") },
	{ "0x blob", MYSQL(BEFORE_SELECTORS("0x1001") "INSERT INTO " SELECTORS SELECTOR_ROW(ESCAPED) ";\n") },
	{ "raw blob",
	  MYSQL(BEFORE_SELECTORS("_binary '\x10\x01'") "INSERT INTO " SELECTORS SELECTOR_ROW(ESCAPED) ";\n") },
	{ "UNHEX", MYSQL(BEFORE_SELECTORS("UNHEX('1001')") "INSERT INTO " SELECTORS SELECTOR_ROW(ESCAPED) ";\n") },
	{ "bytea in the escape format",
	  POSTGRES(BEFORE_SELECTORS("'\\020\\001'") "INSERT INTO " SELECTORS SELECTOR_ROW(STANDARD) ";\n") },

	{ "function", POSTGRES("CREATE FUNCTION f(a$b int) AS $$ begin return; it's; end; $$;\n"
			       "CREATE FUNCTION g() AS $_$ $$; $1; DELETE FROM selectors; $_$;\n" ROWS(STANDARD)) },
	{ "SQL function and rule",
	  POSTGRES("CREATE FUNCTION f() BEGIN ATOMIC SELECT CASE WHEN a THEN 1 END; DELETE FROM selectors; END;\n"
		   "CREATE RULE r AS ON DELETE TO t DO (SELECT 1; DELETE FROM selectors;);\n"
		   "CREATE VIEW v AS SELECT 1 AS begin;\nREFRESH MATERIALIZED VIEW m;\n" ROWS(STANDARD)) },
	{ "MySQL routines", MYSQL("DELIMITER ;;\nCREATE PROCEDURE p() BEGIN # it's\nDELETE FROM selectors; END ;;\n"
				  "DELIMITER ;\n# it's\n" ROWS(ESCAPED)) },
	{ "SQLite trigger",
	  SQLITE("CREATE TRIGGER t AFTER DELETE ON a BEGIN SELECT 1; DELETE FROM selectors; END;\n" ROWS(STANDARD)) },

	{ "pg_dumpall", "-- PostgreSQL database cluster dump\nUPDATE pg_catalog.pg_database SET a = false;\n"
			"\\connect app\n" POSTGRES(OTHER_APPLICATION) "\\connect other\n" POSTGRES(
				ROWS(STANDARD)) "-- PostgreSQL database cluster dump complete\n" },
	{ "several databases", MYSQL("USE `spire`;\n" ROWS(ESCAPED) "USE `zoo`;\n" OTHER_APPLICATION) },
	{ "the configured one of two datastores", MYSQL("USE `a`;\n" ROWS("'a'") "USE `spire`;\n" ROWS(ESCAPED)) },
	{ "the same in PostgreSQL",
	  "\\connect -reuse-previous=on \"dbname='spire'\"\n" ROWS(STANDARD) "\\connect z\n" ROWS("'a'") },
	{ "another schema", POSTGRES(ROWS(STANDARD) "SET search_path = app, pg_catalog;\n" OTHER_APPLICATION
						    "COPY more.selectors (a) FROM stdin;\nit's\n\\.\n") },
	{ "two datastores", MYSQL("USE `a`;\n" ROWS("'a'") "USE `b`;\n" ROWS("'b'")), "several SPIRE datastores" },

	{ "password warning",
	  "mysqldump: [Warning] Using a password on the command line interface can be insecure.\n" MYSQL(
		  ROWS(ESCAPED)) },
	{ "password prompt", "Enter password: " MYSQL(ROWS(ESCAPED)) },
	{ "sudo and kubectl",
	  "could not change directory to \"/root\": Permission denied\nperl: warning: Setting locale\n"
	  "\tLANG = \"x\",\n" POSTGRES(ROWS(STANDARD)) "pod \"dump\" deleted\n" },
	{ "warnings between statements",
	  MYSQL("/usr/bin/mysqldump: Error: 'Access denied;' when trying to dump tablespaces\n"
		"Warning: A partial dump from a server that has GTIDs\n" ROWS(ESCAPED)) },
	{ "a failure of the tool", MYSQL(ROWS(ESCAPED) "mysqldump: Couldn't execute 'SELECT': gone\n"),
	  "Couldn't execute" },
	{ "only a failure", "pg_dump: error: connection refused\n", "connection refused" },
	{ "other text in the dump", POSTGRES(BASE "hello\n"), "line 6: expected INSERT or COPY" },
	{ "a statement after the dump", POSTGRES(ROWS(STANDARD)) "VACUUM;\n", "expected INSERT or COPY" },
	{ "no SQL", "\n<html>\n<body>\n", "line 2: expected INSERT or COPY" },

	{ "cut after the header", "-- MySQL dump\n" ROWS(ESCAPED), "truncated" },
	{ "cut, without comments", SQL_MODE ROWS(ESCAPED), "truncated" },
	{ "whole, without comments", SQL_MODE ROWS(ESCAPED) "/*!40101 SET SQL_MODE=@OLD_SQL_MODE */;\n" },
	{ "cut in a locked table", "LOCK TABLES `selectors` WRITE;\n" ROWS(ESCAPED), "truncated" },
	{ "cut before the selectors", BASE, "1 of its 1 entries have no selectors" },
	{ "cut in the selectors", ROWS(STANDARD) "INSERT INTO " ENTRIES " VALUES " ENTRY("2", "NULL") ";\n",
	  "1 of its 2" },
	{ "cut before the entries", "/*M!999999*/\n" VERSION_ROW, "may be truncated" },
	{ "cut between databases", "-- PostgreSQL database cluster dump\n" POSTGRES(ROWS(STANDARD)), "truncated" },
	{ "cut in a routine", ROWS(STANDARD) "DELIMITER ;;\nCREATE PROCEDURE\n", "truncated" },
	{ "cut sqlite3 dump", "BEGIN TRANSACTION;\n" ROWS(STANDARD), "truncated" },
	{ "failed sqlite3 dump", "BEGIN TRANSACTION;\n" ROWS(STANDARD) "ROLLBACK; -- due to errors\n",
	  "sqlite3 failed" },
	{ "an excluded table", POSTGRES(BASE), "omits the table selectors" },

	{ "no column names", POSTGRES(BASE "INSERT INTO selectors VALUES (1);\n"), "line 6: the statement for table" },
	{ "Latin-1", MYSQL(ROWS("'Zo\xeb'")), "selectors.value is not UTF-8" },
	{ "custom format", "PGDMP\1\16", "pg_restore -f - FILE" },
	{ "tar format", "toc.dat", "pg_restore -f - FILE" },
	{ "restore.sql", POSTGRES("COPY " SELECTORS " FROM '$$PATH$$/1.dat';\n"), "pg_restore -f - FILE" },
	{ "an SQLite database", "SQLite format 3", "omit -dump" },
};

static enum code take_entry(void *ctx, enum snapshot_kind kind, void *message, struct arena *scratch, struct err *why)
{
	const Pb__Entry *entry = message;

	(void)scratch, (void)why;
	if (kind == SNAPSHOT_ENTRY && entry->additional_attributes != NULL &&
	    entry->additional_attributes->jwt_svid_include_jti)
		buf_puts(ctx, entry->selectors[0]->value);
	return CODE_OK;
}

/* Returns the values of the entries' selectors, or the error. */
static const char *read_dump(struct span text, const char *database_type)
{
	const struct spire_dump dump = { io_from_span(&text), "x.sql", database_type, "spire" };
	OWN_STRUCT(spire) spire = NULL;
	struct spire_left_out left;
	OWN_BUF values = { 0 };

	if (spire_open_dump(&dump, &spire, &err) != CODE_OK ||
	    spire_read(spire, "example.org", &(struct record_sink){ take_entry, &values }, &left, &err) != CODE_OK)
		return err.text;
	return arena_strdup(arena, buf_text(&values));
}

static void expect(const struct row *row, const char *form, struct span text)
{
	const char *found = read_dump(text, row->database_type);

	if (row->error == NULL ? strcmp(found, VALUE) != 0 : strstr(found, row->error) == NULL)
		CHECK_STR(FORMAT("%s, %s: %s", row->what, form, found), row->error == NULL ? VALUE : row->error);
}

static struct span plain(const char *text)
{
	return (struct span){ (const uint8_t *)text, strlen(text) };
}

static struct span gzipped(const char *text)
{
	z_stream z = { .next_in = (uint8_t *)text, .avail_in = (unsigned)strlen(text) };
	uint8_t *out = arena_alloc(arena, z.avail_in + 100);

	z.next_out = out;
	z.avail_out = z.avail_in + 100;
	CHECK_NUM(deflateInit2(&z, 1, Z_DEFLATED, 16 + MAX_WBITS, 8, Z_DEFAULT_STRATEGY), Z_OK);
	CHECK_NUM(deflate(&z, Z_FINISH), Z_STREAM_END);
	deflateEnd(&z);
	return (struct span){ out, z.total_out };
}

/* As a terminal passes it on: also a line end in a string gains a CR. */
static const char *with_crlf(const char *text)
{
	OWN_BUF out = { 0 };

	for (; *text != '\0'; text++)
		buf_printf(&out, "%s%c", *text == '\n' ? "\r" : "", *text);
	return arena_strdup(arena, buf_text(&out));
}

/* garbled: each byte becomes a character, as when PowerShell uses a code page. */
static struct span utf16(const char *text, bool garbled)
{
	OWN_BUF out = { 0 };

	buf_puts(&out, "\xff\xfe");
	for (const uint8_t *at = (const uint8_t *)text; *at != '\0'; at++) {
		buf_put(&out, *at == 0xc3 && !garbled ? *++at | 0x40 : *at);
		buf_put(&out, 0);
	}
	return (struct span){ arena_memdup(arena, out.data, out.len), out.len };
}

#define DUMP_TEST(name) TEST_WITH(fixture_open, fixture_close, name)

DUMP_TEST(each_variation_gives_the_same_entry_or_its_error)
{
	for (const struct row *row = rows; row < rows + sizeof rows / sizeof rows[0]; row++) {
		expect(row, "as it is", plain(row->text));
		expect(row, "with gzip", gzipped(row->text));
		expect(row, "with CRLF", plain(with_crlf(row->text)));
		expect(row, "through two terminals", plain(with_crlf(with_crlf(row->text))));
		if (row->error == NULL)
			expect(row, "in UTF-16", utf16(with_crlf(row->text), false));
	}
}

DUMP_TEST(damage_on_the_way_is_reported)
{
	struct span cut = gzipped(rows[0].text);

	cut.len -= 4;
	expect(&(struct row){ "gzip", .error = "truncated" }, "without its end", cut);
	expect(&(struct row){ "UTF-16", .error = "may have changed a value of selectors.value" }, "garbled",
	       utf16(rows[0].text, true));
}

DUMP_TEST(no_prefix_of_a_dump_without_comments_is_accepted)
{
	static const char text[] = SQL_MODE ROWS(ESCAPED) "/*!40101 SET SQL_MODE=@OLD_SQL_MODE */";

	for (size_t len = 0; len < strlen(text); len++)
		CHECK(strstr(read_dump((struct span){ (const uint8_t *)text, len }, NULL), "\"x.sql\"") != NULL);
}

/* A tool's standard output is buffered, so `2>&1` can put a message at any byte. */
DUMP_TEST(a_message_at_any_place_never_changes_the_entry)
{
#define SECOND_ROW " VALUES (2,NULL,NULL,1,'b','b');\n"
	static const char *const cases[][2] = {
		{ POSTGRES(ROWS(STANDARD) "INSERT INTO " SELECTORS SECOND_ROW),
		  "pg_dump: dumping contents of table \"public.selectors\"\n" },
		{ MYSQL(ROWS(ESCAPED) "INSERT INTO " SELECTORS SECOND_ROW), "-- Retrieving rows...\n" },
		{ MYSQL(BASE "INSERT INTO `selectors` (" TIMES "registered_entry_id, type, value)" SELECTOR_ROW(
			  ESCAPED) ";\nINSERT INTO " SELECTORS SECOND_ROW),
		  "-- Sending SELECT query...\n" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const char *text = cases[i][0];

		for (const char *at = strstr(text, "'e1'"); *at != '\0'; at++) {
			const char *mixed = FORMAT("%.*s%s%s", (int)(at - text), text, cases[i][1], at);
			const char *found = read_dump(plain(mixed), NULL);

			if (strcmp(found, VALUE) != 0 && strstr(found, "\"x.sql\"") == NULL)
				CHECK_STR(FORMAT("%s gives %s", mixed, found), VALUE);
		}
	}
}

DUMP_TEST(the_number_of_datastores_and_schemas_is_limited)
{
	OWN_BUF datastores = { 0 };
	OWN_BUF schemas = { 0 };

	for (int i = 0; i <= 32; i++)
		buf_printf(&datastores, "USE d%d;\n" VERSION_ROW, i);
	for (int i = 0; i <= 1000; i++)
		buf_printf(&schemas, "CREATE TABLE s%d.migrations (id int);\n", i);
	expect(&(struct row){ "datastores", .error = "more than 32 SPIRE datastores" }, "", buf_span(&datastores));
	expect(&(struct row){ "schemas", .error = "more than 1000 schemas" }, "", buf_span(&schemas));
}
