/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SPIRE_INSIDE_H
#define STORE_SPIRE_INSIDE_H

#include "store/spire/spire.h"
#include "store/state.h"

#define SCHEME "spiffe://"

enum column_type { COLUMN_ID, COLUMN_INT, COLUMN_BIGINT, COLUMN_BOOL, COLUMN_TEXT, COLUMN_BLOB, COLUMN_TIME };
enum { COLUMNS_MAX = 24, STATEMENTS_MAX = 24, AGENT_BACKDATE_S = 10 /* an SVID begins so long before it is signed */ };

struct spire_table {
	const char *name;
	struct spire_column {
		const char *name; /* NULL: the end */
		enum column_type type;
		/* The field of Entry that the column holds. Outside registered_entries, this is a repeated string
		 * with a row for each value, and the table has the columns of dns_names. */
		const char *field;
		/* SPIRE_SCHEMA lacks the column, so it is imported if present. It is exported if it has a field: an
		 * older SPIRE ignores it, and a later one adds only the missing columns. Later columns come last, and
		 * those with a field precede the others. */
		bool later;
	} columns[COLUMNS_MAX];
	bool is_hint; /* for SPIRE's caches: not read, and left empty */
	bool later;   /* as for a column */
};
extern const struct spire_table spire_tables[]; /* ended by one without a name */

struct spire {
	struct db db; /* its handle, and for errors its path */
	struct arena *arena;
	struct spire_about about;
	struct {
		const char *sql;
		sqlite3_stmt *statement;
	} kept[STATEMENTS_MAX];
};

/* open.c */
enum code spire_open_scratch(const char *name, struct spire **out, struct err *err); /* temporary, with the columns of all schemas */
enum code spire_refuse_empty(const char *name, struct err *err);
enum code spire_read_about(struct spire *spire, struct err *err);
/* Each `sql` is compiled once; `values` has one for each of its parameters, and lives as long as the query. */
enum code spire_query(struct spire *spire, const char *sql, const struct cell *values, struct query *out, struct err *err);
enum code spire_query_once(struct spire *spire, const char *sql, struct query *out, struct err *err);
enum code spire_run(struct spire *spire, const char *sql, const struct cell *values, struct err *err);
enum code spire_damaged(const struct spire *spire, const char *what, const char *whose, struct err *err);

/* tables.c */
const struct spire_table *spire_table(const char *name); /* NULL: none of SPIRE's */
const ProtobufCFieldDescriptor *spire_field(const struct spire_column *column); /* NULL: it holds no field of Entry */
const struct spire_column *spire_list_column(const struct spire_table *table);  /* NULL: it holds no list of Entry */
const struct spire_column *spire_column(const struct spire_table *table, const char *name); /* NULL if unknown */
/* A column that the source has: it counts in *seen. NULL: an unknown one, which is noted. */
const struct spire_column *spire_see_column(struct spire *spire, const struct spire_table *table, const char *name, unsigned *seen);
enum code spire_check_seen(const char *name, int schema, const struct spire_table *table, unsigned seen,
			   struct err *err);
enum code spire_make_tables(struct spire *spire, bool scratch, struct err *err);
bool spire_parse_time(const char *text, int64_t *unix_ms);
#define SQL_TIME(seconds) "strftime('%Y-%m-%d %H:%M:%S+00:00', " seconds ", 'unixepoch')"
#define SQL_NOW_TWICE "datetime() || '+00:00', datetime() || '+00:00'" /* created_at, updated_at */

#endif
