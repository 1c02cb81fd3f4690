/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SPIRE_DUMP_SCHEMA_H
#define STORE_SPIRE_DUMP_SCHEMA_H

#include "store/spire/inside.h"

/* A dump may contain several databases and schemas, and other applications have tables with names such as "migrations"
 * too. So each schema's rows are kept apart, and SPIRE's schema is chosen at the end of the dump. */

enum { DUMP_COLUMNS_MAX = 64, DUMP_SCHEMAS_MAX = 1000, DUMP_DATASTORES_MAX = 32 };

struct dump_columns {
	const struct spire_table *table;
	const char *names[DUMP_COLUMNS_MAX];
	size_t n;
	struct dump_columns *next;
};

struct dump_schema {
	const char *database, *name;   /* empty if the dump does not name them */
	struct dump_columns *declared; /* by CREATE TABLE */
	struct spire *spire;           /* NULL until a table has SPIRE's columns */
	const char *problem;           /* the first table that cannot be read; an error if this schema is SPIRE's */
	enum code problem_code;
	struct dump_schema *next;
};

struct dump_schemas {
	const struct spire_dump *dump;
	struct arena *arena;
	struct dump_schema *first;
	size_t n, n_datastores;
};

/* Finds or adds a schema. */
enum code dump_schema_get(struct dump_schemas *all, const char *database, const char *name, struct dump_schema **out,
			  struct err *err);

/* Records the columns of a CREATE TABLE, and copies their names. A later one for the same table is ignored. */
void dump_schema_declare(struct dump_schemas *all, struct dump_schema *schema, const struct dump_columns *columns);
const struct dump_columns *dump_schema_declared(const struct dump_schema *schema, const struct spire_table *table);

/* Maps the names to SPIRE's columns, or to NULL, and opens schema->spire. If one of SPIRE's columns is missing, records
 * that as the schema's problem and sets *matches to false. */
enum code dump_schema_match(struct dump_schemas *all, struct dump_schema *schema, const struct dump_columns *columns,
			    const struct spire_column *mapped[DUMP_COLUMNS_MAX], bool *matches, struct err *err);
void dump_schema_note_problem(struct dump_schemas *all, struct dump_schema *schema, const struct err *problem);

/* Takes SPIRE's datastore out of the set. Fails if there is none, or several. */
enum code dump_schemas_choose(struct dump_schemas *all, struct spire **out, struct err *err);
void dump_schemas_done(struct dump_schemas *all);

#endif
