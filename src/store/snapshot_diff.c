/* SPDX-License-Identifier: Apache-2.0 */
/* What is there now is held in memory, sorted; the other file is read past it. */
#include "store/snapshot_diff.h"

#include "store/codec.h"
#include "store/snapshot_token.h"

#include <stdlib.h>
#include <string.h>

struct row {
	enum snapshot_kind kind;
	const char *name;
	struct span bytes;
	bool stays;
};

struct diff {
	const char *trust_domain;
	struct arena *arena;
	struct row *rows;
	size_t n, room;
	struct known_tokens *tokens;
	struct snapshot_change **end;
};

static int by_name(const void *a, const void *b)
{
	const struct row *x = a, *y = b;

	return x->kind != y->kind ? (int)x->kind - (int)y->kind : strcmp(x->name, y->name);
}

/* NULL: a restore leaves it alone. */
static const char *name_of(const struct diff *d, enum snapshot_kind kind, const void *message)
{
	if (kind == SNAPSHOT_ENTRY)
		return ((const Pb__Entry *)message)->id;
	if (kind == SNAPSHOT_RELATIONSHIP)
		return ((const Pb__FederationRelationship *)message)->trust_domain;
	if (kind == SNAPSHOT_BUNDLE && strcmp(((const Pb__Bundle *)message)->trust_domain, d->trust_domain) != 0)
		return ((const Pb__Bundle *)message)->trust_domain;
	return NULL;
}

static struct row kept(const struct diff *d, struct row row)
{
	row.name = arena_strdup(d->arena, row.name);
	row.bytes.data = arena_memdup(d->arena, row.bytes.data, row.bytes.len);
	return row;
}

static void add_change(struct diff *d, enum snapshot_action action, struct row row)
{
	*d->end = arena_alloc(d->arena, sizeof **d->end);
	**d->end = (struct snapshot_change){ action, row.kind, row.name, row.bytes, NULL };
	d->end = &(*d->end)->next;
}

static void note(struct diff *d, struct row row, const void *message, struct arena *passing __attribute__((unused)))
{
	if (row.kind == SNAPSHOT_AGENT)
		known_tokens_add_agent(d->tokens, ((const Pb__SnapshotAgent *)message)->id);
	if (row.kind == SNAPSHOT_ENTRY)
		known_tokens_add_entry(d->tokens, row.bytes);
	if (row.name == NULL)
		return;
	if (d->n == d->room)
		d->rows = xrealloc(d->rows, (d->room = 2 * d->room + 64) * sizeof *d->rows);
	d->rows[d->n++] = kept(d, row);
}

/* Of an entry without revision and date: one that was deleted and made again is the same to its workloads. */
static struct span meaning(const struct row *row, struct arena *passing)
{
	Pb__Entry *entry = row->kind == SNAPSHOT_ENTRY ? snapshot_message(row->kind, row->bytes, passing) : NULL;

	if (entry == NULL)
		return row->bytes;
	entry->revision_number = entry->created_at = 0;
	return message_pack_arena(entry, passing);
}

static bool is_same(const struct row *a, const struct row *b, struct arena *passing)
{
	struct span x = meaning(a, passing), y = meaning(b, passing);

	return x.len == y.len && (x.len == 0 || memcmp(x.data, y.data, x.len) == 0);
}

static void compare(struct diff *d, struct row row, const void *message __attribute__((unused)), struct arena *passing)
{
	struct row *there;

	if (row.name == NULL)
		return;
	if (row.kind == SNAPSHOT_ENTRY)
		row.bytes = snapshot_show_token(d->tokens, row.bytes, passing);
	there = d->n == 0 ? NULL : bsearch(&row, d->rows, d->n, sizeof row, by_name);
	if (there != NULL)
		there->stays = true;
	if (there == NULL || !is_same(there, &row, passing))
		add_change(d, there == NULL ? SNAPSHOT_CREATE : SNAPSHOT_CHANGE, kept(d, row));
}

static enum code each_row(struct diff *d, const char *path, void (*see)(struct diff *, struct row, const void *, struct arena *),
			  struct err *err)
{
	OWN_STRUCT(snapshot) in = NULL;
	struct row row = { 0 };

	TRY(snapshot_open(path, &in, err));
	do {
		OWN_STRUCT(arena) passing = arena_new();
		const void *message;

		TRY(snapshot_next(in, &row.kind, &row.bytes, err));
		message = snapshot_message(row.kind, row.bytes, passing);
		if (message == NULL)
			return err_set(err, CODE_DATA_LOSS, "snapshot '%s' is damaged", path);
		row.name = name_of(d, row.kind, message);
		see(d, row, message, passing);
	} while (row.kind != SNAPSHOT_END);
	return CODE_OK;
}

static enum code find_changes(struct diff *d, const char *now, const char *wanted, struct err *err)
{
	TRY(each_row(d, now, note, err));
	known_tokens_sort(d->tokens);
	if (d->n > 1)
		qsort(d->rows, d->n, sizeof *d->rows, by_name);
	TRY(each_row(d, wanted, compare, err));
	for (size_t i = 0; i < d->n; i++)
		if (!d->rows[i].stays)
			add_change(d, SNAPSHOT_DELETE, d->rows[i]);
	return CODE_OK;
}

enum code snapshot_diff(const char *now, const char *wanted, const char *trust_domain, struct arena *arena, struct snapshot_change **out,
			struct err *err)
{
	struct diff d = { .trust_domain = trust_domain, .arena = arena, .tokens = known_tokens_new(arena), .end = out };
	enum code rc;

	*out = NULL;
	rc = find_changes(&d, now, wanted, err);
	free(d.rows);
	return rc;
}
