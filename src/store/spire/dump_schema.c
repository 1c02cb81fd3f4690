/* SPDX-License-Identifier: Apache-2.0 */
#include "store/spire/dump_schema.h"

#include <string.h>

static enum code too_many(const struct dump_schemas *all, int limit, const char *what, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "dump \"%s\" contains more than %d %s: dump only SPIRE's database",
		       all->dump->name, limit, what);
}

enum code dump_schema_get(struct dump_schemas *all, const char *database, const char *name, struct dump_schema **out,
			  struct err *err)
{
	struct dump_schema **at = &all->first;

	if (strcmp(name, "public") == 0)
		name = "";
	while (*at != NULL && (strcmp((*at)->database, database) != 0 || strcmp((*at)->name, name) != 0))
		at = &(*at)->next;
	if (*at == NULL) {
		if (all->n++ == DUMP_SCHEMAS_MAX)
			return too_many(all, DUMP_SCHEMAS_MAX, "schemas with the table names of SPIRE", err);
		*at = arena_zalloc(all->arena, sizeof **at);
		(*at)->database = arena_strdup(all->arena, database);
		(*at)->name = arena_strdup(all->arena, name);
	}
	*out = *at;
	return CODE_OK;
}

const struct dump_columns *dump_schema_declared(const struct dump_schema *schema, const struct spire_table *table)
{
	const struct dump_columns *at = schema->declared;

	while (at != NULL && at->table != table)
		at = at->next;
	return at;
}

void dump_schema_declare(struct dump_schemas *all, struct dump_schema *schema, const struct dump_columns *columns)
{
	struct dump_columns *copy;

	if (dump_schema_declared(schema, columns->table) != NULL)
		return;
	copy = arena_memdup(all->arena, columns, sizeof *columns);
	for (size_t i = 0; i < copy->n; i++)
		copy->names[i] = arena_strdup(all->arena, columns->names[i]);
	copy->next = schema->declared;
	schema->declared = copy;
}

void dump_schema_note_problem(struct dump_schemas *all, struct dump_schema *schema, const struct err *problem)
{
	if (schema->problem != NULL)
		return;
	schema->problem = arena_strdup(all->arena, problem->text);
	schema->problem_code = problem->code;
}

enum code dump_schema_match(struct dump_schemas *all, struct dump_schema *schema, const struct dump_columns *columns,
			    const struct spire_column *mapped[DUMP_COLUMNS_MAX], bool *matches, struct err *err)
{
	struct err problem;
	unsigned seen = 0;

	for (size_t i = 0; i < columns->n; i++) {
		mapped[i] = spire_column(columns->table, columns->names[i]);
		if (mapped[i] != NULL)
			seen |= 1U << (mapped[i] - columns->table->columns);
	}
	*matches = spire_check_seen(all->dump->name, 0, columns->table, seen, &problem) == CODE_OK;
	if (!*matches) {
		dump_schema_note_problem(all, schema, &problem);
		return CODE_OK;
	}
	if (schema->spire == NULL && all->n_datastores++ == DUMP_DATASTORES_MAX)
		return too_many(all, DUMP_DATASTORES_MAX, "SPIRE datastores", err);
	if (schema->spire == NULL)
		TRY(spire_open_scratch(all->dump->name, &schema->spire, err));
	for (size_t i = 0; i < columns->n; i++)
		if (mapped[i] == NULL)
			spire_see_column(schema->spire, columns->table, columns->names[i], &seen);
	return CODE_OK;
}

/* --- choosing --- */

/* Higher is more likely SPIRE's. */
static int rank(const struct dump_schemas *all, const struct dump_schema *schema)
{
	const char *database = all->dump->database;
	bool named = database != NULL && database[0] != '\0' && strcmp(schema->database, database) == 0;

	if (schema->spire == NULL)
		return schema->problem == NULL ? 0 : 1 + named;
	return 3 + (spire_read_about(schema->spire, NULL) != CODE_INVALID_ARGUMENT) + 2 * named;
}

static enum code refuse_both(const struct dump_schemas *all, const struct dump_schema *a, const struct dump_schema *b,
			     struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "dump \"%s\" contains several SPIRE datastores (database \"%s\", schema \"%s\", and database "
		       "\"%s\", schema \"%s\"): dump only one database and one schema",
		       all->dump->name, a->database, a->name, b->database, b->name);
}

enum code dump_schemas_choose(struct dump_schemas *all, struct spire **out, struct err *err)
{
	struct dump_schema *best = NULL, *rival = NULL;
	int best_rank = 0;

	for (struct dump_schema *at = all->first; at != NULL; at = at->next) {
		int its = rank(all, at);

		if (its > best_rank) {
			best = at;
			best_rank = its;
			rival = NULL;
		} else if (its == best_rank && at->spire != NULL) {
			rival = at;
		}
	}
	if (best == NULL)
		return spire_refuse_empty(all->dump->name, err);
	if (rival != NULL)
		return refuse_both(all, best, rival, err);
	if (best->problem != NULL)
		return err_set(err, best->problem_code, "%s", best->problem);
	TRY(spire_read_about(best->spire, err));
	*out = TAKE(best->spire);
	return CODE_OK;
}

void dump_schemas_done(struct dump_schemas *all)
{
	for (struct dump_schema *at = all->first; at != NULL; at = at->next)
		spire_close(at->spire);
	arena_free(all->arena);
}
