/* SPDX-License-Identifier: Apache-2.0 */
/* A dump fills a temporary database. None of its text reaches SQLite as SQL: the values of INSERT and COPY are bound to
 * our own statements. Other statements that the dump tools write are skipped. A statement that they never write is
 * refused, because it could have changed the rows. */
#include "base/foreign_text.h"
#include "store/spire/dump_schema.h"
#include "store/spire/dump_value.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum { NAME_LEN_MAX = 128, NOISE_LINES_MAX = 200 };

struct dump {
	struct scanner s;
	struct dump_schemas schemas;
	char search_path[NAME_LEN_MAX];
	unsigned long statements, noise_lines, first_noise_line;

	/* The current statement. `columns.table` is NULL if its table is not read. */
	struct dump_schema *schema;
	struct dump_columns columns;
	char names[DUMP_COLUMNS_MAX][NAME_LEN_MAX];
	const struct spire_column *mapped[DUMP_COLUMNS_MAX];
	struct dump_value value;

	struct query insert; /* has a parameter for each column of the table */
	const struct dump_schema *prepared_schema;
	const struct spire_table *prepared_table;
};

static bool is_one_of(struct scanner *s, const char *const *words)
{
	while (*words != NULL && !scan_is(s, *words))
		words++;
	return *words != NULL;
}
#define IS_ONE_OF(s, ...) is_one_of((s), (const char *const[]){ __VA_ARGS__, NULL })

/* Each of these functions begins at a token of its statement, and ends at the semicolon. */

/* The bodies of rules, functions and triggers contain semicolons: in parentheses, in BEGIN ATOMIC ... END, and in the
 * BEGIN ... END of SQLite's triggers. */
static enum code skip_definition(struct scanner *s, struct err *err)
{
	bool after_begin = false, in_trigger = false;
	long parentheses = 0, blocks = 0;

	while (!scan_is(s, ";") || parentheses > 0 || blocks > 0) {
		if (s->kind == TOKEN_END)
			return scan_truncated(s, err);
		parentheses += scan_is(s, "(") - scan_is(s, ")");
		in_trigger |= s->dialect == DIALECT_SQLITE && scan_is(s, "TRIGGER");
		if (blocks > 0)
			blocks += scan_is(s, "CASE") - scan_is(s, "END");
		else
			blocks = (after_begin && scan_is(s, "ATOMIC")) || (in_trigger && scan_is(s, "BEGIN"));
		after_begin = scan_is(s, "BEGIN");
		TRY(scan_token(s, err));
	}
	return CODE_OK;
}

static enum code skip_statement(struct dump *d, struct err *err)
{
	d->s.skipping = true;
	while (!scan_is(&d->s, ";")) {
		if (d->s.kind == TOKEN_END)
			return scan_truncated(&d->s, err);
		TRY(scan_token(&d->s, err));
	}
	return CODE_OK;
}

/* --- tables and columns --- */

static void copy_name(struct scanner *s, char name[NAME_LEN_MAX])
{
	snprintf(name, NAME_LEN_MAX, "%s", buf_text(&s->text));
}

/* Reads [SCHEMA.]TABLE from the current token on, and the token after it. */
static enum code read_table(struct dump *d, struct err *err)
{
	char schema[NAME_LEN_MAX], name[NAME_LEN_MAX];
	const struct spire_table *table;

	memcpy(schema, d->search_path, sizeof schema);
	for (;;) {
		copy_name(&d->s, name);
		TRY(scan_token(&d->s, err));
		if (!scan_is(&d->s, "."))
			break;
		memcpy(schema, name, sizeof schema);
		TRY(scan_token(&d->s, err));
	}
	table = spire_table(name);
	d->columns.table = table == NULL || table->is_hint ? NULL : table;
	d->columns.n = 0;
	return d->columns.table == NULL ? CODE_OK
					: dump_schema_get(&d->schemas, d->s.database, schema, &d->schema, err);
}

static void note_problem(struct dump *d, const char *problem)
{
	struct err why;

	scan_refuse(&d->s, &why, "the statement for table %s %s", d->columns.table->name, problem);
	dump_schema_note_problem(&d->schemas, d->schema, &why);
	d->columns.table = NULL;
}

static void add_column(struct dump *d)
{
	if (d->columns.table == NULL)
		return;
	if (d->columns.n == DUMP_COLUMNS_MAX) {
		note_problem(d, "has too many columns for a table of SPIRE");
		return;
	}
	copy_name(&d->s, d->names[d->columns.n]);
	d->columns.names[d->columns.n] = d->names[d->columns.n];
	d->columns.n++;
}

/* Reads "(ITEM, ...)", and the token after it. Each item begins with a column's name, unless it is a constraint. */
static enum code read_column_list(struct dump *d, bool has_constraints, struct err *err)
{
	struct scanner *s = &d->s;

	for (long depth = 0;;) {
		bool begins_item = (depth == 0 && scan_is(s, "(")) || (depth == 1 && scan_is(s, ","));

		if (s->kind == TOKEN_END || scan_is(s, ";"))
			return scan_unexpected(s, ")", err);
		depth += scan_is(s, "(") - scan_is(s, ")");
		TRY(scan_token(s, err));
		if (depth == 0)
			return CODE_OK;
		/* "key" is not a reserved word in PostgreSQL, so pg_dump would not quote such a column. */
		if (begins_item &&
		    !(has_constraints && (IS_ONE_OF(s, "PRIMARY", "UNIQUE", "CONSTRAINT", "FOREIGN", "CHECK") ||
					  (s->dialect == DIALECT_MYSQL && IS_ONE_OF(s, "KEY", "INDEX", "FULLTEXT")))))
			add_column(d);
	}
}

static enum code prepare_insert(struct dump *d, struct err *err)
{
	const struct spire_table *table = d->columns.table;
	OWN_BUF sql = { 0 };

	if (d->prepared_table == table && d->prepared_schema == d->schema)
		return CODE_OK;
	buf_printf(&sql, "INSERT INTO %s VALUES(?", table->name);
	for (size_t i = 1; table->columns[i].name != NULL; i++)
		buf_puts(&sql, ",?");
	buf_puts(&sql, ")");
	query_done(&d->insert);
	d->prepared_table = table;
	d->prepared_schema = d->schema;
	return spire_query_once(d->schema->spire, buf_text(&sql), &d->insert, err);
}

/* Reads the table and the columns of INSERT or COPY. Without a list, the columns are those of CREATE TABLE: their order
 * cannot be assumed, because it depends on the SPIRE versions that the database has been through. */
static enum code read_target(struct dump *d, struct err *err)
{
	const struct dump_columns *declared;
	bool matches;

	TRY(read_table(d, err));
	if (scan_is(&d->s, "(")) {
		TRY(read_column_list(d, false, err));
	} else if (d->columns.table != NULL) {
		declared = dump_schema_declared(d->schema, d->columns.table);
		if (declared != NULL)
			d->columns = *declared;
		else
			note_problem(d, "has no column names, and the dump has no CREATE TABLE for it: create the dump "
					"with pg_dump --column-inserts or mysqldump --complete-insert");
	}
	if (d->columns.table == NULL)
		return CODE_OK;
	TRY(dump_schema_match(&d->schemas, d->schema, &d->columns, d->mapped, &matches, err));
	if (matches)
		return prepare_insert(d, err);
	d->columns.table = NULL;
	return CODE_OK;
}

/* --- rows --- */

static enum code bind_value(struct dump *d, size_t i, struct err *err)
{
	if (d->mapped[i] == NULL)
		return CODE_OK;
	return dump_value_bind(&d->s, &d->value, d->columns.table, d->mapped[i], &d->insert, err);
}

static enum code put_row(struct dump *d, struct err *err)
{
	int rc = sqlite3_step(d->insert.statement);

	if (rc == SQLITE_CONSTRAINT)
		return scan_refuse(&d->s, err, "duplicate row in table %s: dump only one database and one schema",
				   d->columns.table->name);
	if (rc != SQLITE_DONE)
		return scan_refuse(&d->s, err,
				   "cannot write the rows to a temporary file (%s): set TMPDIR to a writable directory "
				   "with enough space",
				   sqlite3_errmsg(d->schema->spire->db.handle));
	query_reset(&d->insert);
	sqlite3_clear_bindings(d->insert.statement);
	return CODE_OK;
}

static enum code read_row(struct dump *d, struct err *err)
{
	for (size_t i = 0; i < d->columns.n; i++) {
		TRY(scan_expect(&d->s, i == 0 ? "(" : ",", err));
		TRY(dump_value_read(&d->s, &d->value, err));
		TRY(bind_value(d, i, err));
	}
	TRY(scan_expect(&d->s, ")", err));
	return put_row(d, err);
}

/* INSERT or REPLACE. A dump has no two rows with the same key, so the clauses for conflicts change nothing. */
static enum code read_insert(struct dump *d, struct err *err)
{
	struct scanner *s = &d->s;

	do
		TRY(scan_token(s, err));
	while (IS_ONE_OF(s, "IGNORE", "DELAYED", "LOW_PRIORITY", "OR", "REPLACE"));
	TRY(scan_expect(s, "INTO", err));
	TRY(read_target(d, err));
	if (d->columns.table == NULL) /* the rest of a table's name would follow if a message had split the name */
		return s->kind == TOKEN_END || IS_ONE_OF(s, "VALUES", "VALUE", "OVERRIDING", "DEFAULT", "SELECT", "SET")
			       ? skip_statement(d, err)
			       : scan_interrupted(s, err);
	while (IS_ONE_OF(s, "OVERRIDING", "SYSTEM", "VALUE"))
		TRY(scan_token(s, err));
	TRY(scan_expect(s, "VALUES", err));
	TRY(read_row(d, err));
	while (!scan_is(s, ";") && !scan_is(s, "ON")) {
		TRY(scan_expect(s, ",", err));
		TRY(read_row(d, err));
	}
	return skip_statement(d, err);
}

static enum code read_copy_rows(struct dump *d, struct err *err)
{
	bool last;

	d->s.skipping = d->columns.table == NULL;
	TRY(scan_field(&d->s, &last, err)); /* the rest of the statement's line */
	for (size_t i = 0;; i = last ? 0 : i + 1) {
		TRY(scan_field(&d->s, &last, err));
		if (i == 0 && scan_is(&d->s, "."))
			return CODE_OK;
		if (d->columns.table == NULL)
			continue;
		if (last != (i + 1 == d->columns.n))
			return scan_unexpected(&d->s, "a value for each column", err);
		dump_value_take(&d->s, &d->value);
		TRY(bind_value(d, i, err));
		if (last)
			TRY(put_row(d, err));
	}
}

static enum code read_copy(struct dump *d, struct err *err)
{
	scan_show_dialect(&d->s, DIALECT_POSTGRES);
	TRY(scan_token(&d->s, err));
	TRY(read_target(d, err));
	TRY(scan_expect(&d->s, "FROM", err));
	if (d->s.kind == TOKEN_TEXT) /* restore.sql of a tar archive */
		return spire_refuse_archive(d->s.in->name, err);
	TRY(scan_expect(&d->s, "stdin", err));
	TRY(skip_statement(d, err));
	return read_copy_rows(d, err);
}

/* --- other statements --- */

static enum code read_create(struct dump *d, struct err *err)
{
	struct scanner *s = &d->s;

	s->skipping = true;
	do
		TRY(scan_token(s, err));
	while (IS_ONE_OF(s, "UNLOGGED", "OR", "REPLACE"));
	if (!scan_is(s, "TABLE"))
		return skip_definition(s, err);
	do
		TRY(scan_token(s, err));
	while (IS_ONE_OF(s, "IF", "NOT", "EXISTS"));
	TRY(read_table(d, err));
	if (d->columns.table != NULL && scan_is(s, "(")) {
		TRY(read_column_list(d, true, err));
		if (d->columns.table != NULL)
			dump_schema_declare(&d->schemas, d->schema, &d->columns);
	}
	return skip_statement(d, err);
}

static enum code read_set(struct dump *d, struct err *err)
{
	struct scanner *s = &d->s;
	bool strings, path;

	s->skipping = true;
	TRY(scan_token(s, err));
	strings = scan_is(s, "standard_conforming_strings");
	path = scan_is(s, "search_path");
	if (strings || path) {
		scan_show_dialect(s, DIALECT_POSTGRES);
		TRY(scan_token(s, err)); /* "=" or "TO" */
		TRY(scan_token(s, err));
	}
	if (strings)
		s->escapes_in_strings = strcasecmp(buf_text(&s->text), "off") == 0;
	if (path)
		copy_name(s, d->search_path);
	return skip_statement(d, err);
}

static enum code read_use(struct dump *d, struct err *err)
{
	scan_show_dialect(&d->s, DIALECT_MYSQL);
	TRY(scan_token(&d->s, err));
	snprintf(d->s.database, sizeof d->s.database, "%s", buf_text(&d->s.text));
	return skip_statement(d, err);
}

/* The tools change only tables of their own, such as sqlite_sequence and pg_database. */
static enum code read_change(struct dump *d, struct err *err)
{
	do
		TRY(scan_token(&d->s, err));
	while (IS_ONE_OF(&d->s, "FROM", "TABLE", "ONLY"));
	TRY(read_table(d, err));
	return d->columns.table == NULL ? skip_statement(d, err) : scan_unexpected(&d->s, "INSERT or COPY", err);
}

/* mysqldump writes triggers and routines between "DELIMITER ;;" and "DELIMITER ;". */
static enum code read_delimiter(struct dump *d, struct err *err)
{
	char line[SCAN_LINE_MAX];

	scan_take_line(&d->s, line);
	if (strcmp(line, " ;") == 0)
		return CODE_OK;
	while (scan_take_line(&d->s, line))
		if (strcasecmp(line, "DELIMITER ;") == 0)
			return CODE_OK;
	return scan_truncated(&d->s, err);
}

static enum code read_rollback(struct dump *d, struct err *err)
{
	return scan_refuse(&d->s, err, "the dump ends with ROLLBACK, because sqlite3 failed: create a new dump");
}

static const struct statement {
	const char *word;
	enum code (*read)(struct dump *d, struct err *err);
	enum dump_dialect shows;
	enum dump_bracket opens, closes;
} statements[] = {
	{ "INSERT", read_insert },
	{ "REPLACE", read_insert },
	{ "COPY", read_copy },
	{ "CREATE", read_create },
	{ "SET", read_set },
	{ "USE", read_use },
	{ "DELETE", read_change },
	{ "UPDATE", read_change },
	{ "TRUNCATE", read_change },
	{ "DELIMITER", read_delimiter, DIALECT_MYSQL },
	{ "PRAGMA", skip_statement, DIALECT_SQLITE },
	{ "BEGIN", skip_statement, .opens = BRACKET_TRANSACTION },
	{ "START", skip_statement },
	{ "COMMIT", skip_statement, .closes = BRACKET_TRANSACTION },
	{ "ROLLBACK", read_rollback },
	{ "LOCK", skip_statement, .opens = BRACKET_LOCK },
	{ "UNLOCK", skip_statement, .closes = BRACKET_LOCK },
	{ "ALTER", skip_statement },
	{ "ANALYZE", skip_statement },
	{ "CHANGE", skip_statement },
	{ "COMMENT", skip_statement },
	{ "DO", skip_statement },
	{ "DROP", skip_statement },
	{ "FLUSH", skip_statement },
	{ "GRANT", skip_statement },
	{ "REFRESH", skip_statement },
	{ "RESET", skip_statement },
	{ "REVOKE", skip_statement },
	{ "SECURITY", skip_statement },
	{ "SELECT", skip_statement },
	{ "STOP", skip_statement },
	{ ";", skip_statement },
};

static const struct statement *find_statement(const char *line)
{
	for (size_t i = 0; i < sizeof statements / sizeof statements[0]; i++) {
		size_t len = strlen(statements[i].word);

		if (strncasecmp(line, statements[i].word, len) == 0 &&
		    (line[0] == ';' || !(isalnum((unsigned char)line[len]) || line[len] == '_')))
			return &statements[i];
	}
	return NULL;
}

static enum code read_statement(struct dump *d, const struct statement *statement, struct err *err)
{
	d->statements++;
	d->s.skipping = false;
	if (statement->shows != DIALECT_UNKNOWN)
		scan_show_dialect(&d->s, statement->shows);
	scan_bracket(&d->s, statement->opens, true);
	scan_bracket(&d->s, statement->closes, false);
	TRY(scan_token(&d->s, err));
	return statement->read(d, err);
}

/* --- lines that are not SQL: `docker exec -t`, `ssh -t` and `2>&1` mix standard error into the dump --- */

/* Whether the line begins with "NAME:", where a program's name may have a path. */
static bool is_diagnostic(const char *line)
{
	static const char *const names[] = { "pg_dump", "pg_dumpall", "pg_restore", "mysqldump", "mariadb-dump",
					     "warning", "notice",     "detail",     "hint" };
	size_t len = strcspn(line, ": ");
	const char *slash = memrchr(line, '/', len), *name = slash == NULL ? line : slash + 1;

	for (size_t i = 0; line[len] == ':' && i < sizeof names / sizeof names[0]; i++)
		if (strlen(names[i]) == (size_t)(line + len - name) &&
		    strncasecmp(name, names[i], strlen(names[i])) == 0)
			return true;
	return false;
}

static enum code refuse_line(struct dump *d, struct err *err)
{
	d->s.kind = TOKEN_WORD;
	if (d->statements == 0 && d->noise_lines > 0)
		d->s.in->line = d->first_noise_line;
	return scan_unexpected(&d->s, "INSERT or COPY", err);
}

/* Any text may precede or follow the dump, such as a password prompt, unless it looks like a statement. */
static enum code skip_noise(struct dump *d, char line[SCAN_LINE_MAX], bool whole, struct err *err)
{
	bool diagnostic = is_diagnostic(line), outside = d->statements == 0 || scan_is_complete(&d->s);

	if (diagnostic && foreign_reason(FOREIGN_DUMP_TOOL, line) == REASON_DUMP_FAILED)
		return scan_refuse(&d->s, err, "the dump tool failed with \"%.300s\": create a new dump", line);
	if (!diagnostic) {
		if (!outside || !whole || line[0] == '\0' || d->noise_lines == NOISE_LINES_MAX ||
		    (line[strlen(line) - 1] == ';' && strstr(line, "*/;") == NULL))
			return refuse_line(d, err);
		if (d->noise_lines++ == 0)
			d->first_noise_line = d->s.in->line;
	}
	scan_take_line(&d->s, line);
	scan_note_comment(&d->s, line); /* a prompt has no line end of its own */
	return CODE_OK;
}

static enum code read_statements(struct dump *d, struct err *err)
{
	char line[SCAN_LINE_MAX];

	for (;;) {
		bool whole = scan_peek_line(&d->s, line);
		const struct statement *statement = find_statement(line);

		if (dump_input_peek(d->s.in, 0) == EOF)
			break;
		TRY(statement != NULL ? read_statement(d, statement, err) : skip_noise(d, line, whole, err));
	}
	TRY(scan_token(&d->s, err)); /* fails if the dump is unfinished */
	return d->statements == 0 && d->noise_lines > 0 ? refuse_line(d, err) : CODE_OK;
}

/* --- completeness --- */

/* Every entry has a selector, and both tools write the table "selectors" last. A dump without an end marker may have
 * been cut between two statements, and the only sign of that is the lack of selectors. */
static enum code check_selectors(const struct scanner *s, struct spire *spire, struct err *err)
{
	bool complete = scan_is_complete(s), row;
	OWN_QUERY q = { 0 };
	int64_t entries, bare;

	TRY(spire_query_once(spire,
			     "SELECT count(*), count(*) FILTER (WHERE NOT EXISTS (SELECT 1 FROM selectors WHERE "
			     "registered_entry_id = e.id)) FROM registered_entries e",
			     &q, err));
	TRY(query_step(&q, &row, err));
	entries = column_int(&q, 0);
	bare = column_int(&q, 1);
	spire->about.may_be_truncated = !complete;
	if (bare > 0 && (bare == entries || !complete))
		return scan_refuse(
			s, err,
			"the dump is truncated or omits the table selectors, because %lld of its %lld entries "
			"have no selectors: create a new dump of all tables",
			(long long)bare, (long long)entries);
	if (entries == 0 && !complete && s->dialect == DIALECT_MYSQL && s->dialect_shown)
		return scan_refuse(
			s, err,
			"the dump has no entries and no end marker, so it may be truncated: create a new dump "
			"without --compact");
	return CODE_OK;
}

static enum dump_dialect dialect_of(const char *database_type)
{
	if (database_type == NULL)
		return DIALECT_UNKNOWN;
	if (strstr(database_type, "mysql") != NULL)
		return DIALECT_MYSQL;
	return strstr(database_type, "postgres") != NULL ? DIALECT_POSTGRES : DIALECT_UNKNOWN;
}

static enum code read_dump(struct dump *d, struct spire **out, struct err *err)
{
	OWN_STRUCT(spire) spire = NULL;
	enum code rc = read_statements(d, err);

	query_done(&d->insert);
	TRY(rc);
	TRY(dump_schemas_choose(&d->schemas, &spire, err));
	TRY(check_selectors(&d->s, spire, err));
	*out = TAKE(spire);
	return CODE_OK;
}

enum code spire_open_dump(const struct spire_dump *dump, struct spire **out, struct err *err)
{
	OWN_STRUCT(dump_input) in = NULL;
	struct arena *arena;
	struct dump *d;
	enum code rc;

	TRY(dump_input_open(dump->in, dump->name, &in, err));
	arena = arena_new();
	d = arena_zalloc(arena, sizeof *d);
	d->s.in = in;
	d->s.dialect = dialect_of(dump->database_type);
	d->schemas = (struct dump_schemas){ .dump = dump, .arena = arena };
	rc = read_dump(d, out, err);
	buf_done(&d->s.text);
	buf_done(&d->value.text);
	dump_schemas_done(&d->schemas);
	return rc;
}
