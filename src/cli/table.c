/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/table.h"

#include "base/arena.h"
#include "base/buf.h"
#include "cli/print.h"

#include <assert.h>
#include <stdarg.h>
#include <stdlib.h>

enum { COLUMNS_MAX = 16, GAP = 2 };
enum { PADDED_MAX = 120 }; /* a wider cell shifts its own row, and does not widen all others */

struct text_cell {
	const char *text;
	int width;
	enum terminal_style style;
};

struct text_table {
	struct arena *arena;
	struct text_cell *cells; /* row by row, beginning with the headers */
	size_t n_cells, capacity, n_columns;
	int widths[COLUMNS_MAX];
	bool to_right[COLUMNS_MAX];
};

struct text_table *table_new(const char *const *headers)
{
	struct text_table *table = xcalloc(1, sizeof *table);

	table->arena = arena_new();
	while (headers[table->n_columns] != NULL)
		table->n_columns++;
	assert(table->n_columns > 0 && table->n_columns <= COLUMNS_MAX);
	for (size_t i = 0; i < table->n_columns; i++) {
		table->to_right[i] = headers[i][0] == '>';
		table_cell(table, headers[i] + table->to_right[i]);
	}
	return table;
}

void table_free(struct text_table *table)
{
	if (table == NULL)
		return;
	arena_free(table->arena);
	free(table->cells);
	free(table);
}

static int count_characters(const char *text)
{
	int n = 0;

	for (; *text != '\0'; text++)
		n += ((unsigned char)*text & 0xc0) != 0x80;
	return n;
}

void table_cell(struct text_table *table, const char *text)
{
	struct text_cell cell = { arena_strdup(table->arena, text[0] == '\0' ? "-" : printable(text)) };
	int *width = &table->widths[table->n_cells % table->n_columns];

	cell.width = count_characters(cell.text);
	if (cell.width > *width && cell.width <= PADDED_MAX)
		*width = cell.width;
	if (table->n_cells == table->capacity) {
		table->capacity = 2 * table->capacity + COLUMNS_MAX;
		table->cells = xrealloc(table->cells, table->capacity * sizeof *table->cells);
	}
	table->cells[table->n_cells++] = cell;
}

void table_cellf(struct text_table *table, const char *fmt, ...)
{
	OWN_BUF text = { 0 };
	va_list args;

	va_start(args, fmt);
	buf_vprintf(&text, fmt, args);
	va_end(args);
	table_cell(table, buf_text(&text));
}

void table_style(struct text_table *table, enum terminal_style style)
{
	table->cells[table->n_cells - 1].style = style;
}

int table_width(const struct text_table *table)
{
	int width = -GAP;

	for (size_t i = 0; i < table->n_columns; i++)
		width += table->widths[i] + GAP;
	return width;
}

void table_print(const struct text_table *table, FILE *out)
{
	assert(table->n_cells % table->n_columns == 0);
	for (size_t i = 0; i < table->n_cells; i++) {
		const struct text_cell *cell = &table->cells[i];
		size_t column = i % table->n_columns;
		int padding = table->widths[column] > cell->width ? table->widths[column] - cell->width : 0;
		int before = table->to_right[column] ? padding : 0;

		fprintf(out, "%*s", before, "");
		terminal_print(out, cell->style, cell->text);
		if (column + 1 == table->n_columns)
			fputc('\n', out);
		else
			fprintf(out, "%*s", padding - before + GAP, "");
	}
}
