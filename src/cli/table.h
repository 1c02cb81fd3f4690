/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_TABLE_H
#define CLI_TABLE_H

#include "base/own.h"
#include "cli/terminal.h"

#include <stdio.h>

/* A table with one line for each row, and columns as wide as their cells. Cells are escaped (cli/print.h), and an empty
 * cell is printed as "-".
 *
 *   OWN_STRUCT(text_table) table = TABLE_NEW("NAME", ">LAG");
 *   table_cell(table, member->name);
 *   table_cellf(table, "%d", member->lag);
 *   table_print(table, stdout);
 */
struct text_table;

/* A header that begins with '>' aligns its column to the right. The list ends with NULL. */
struct text_table *table_new(const char *const *headers);
#define TABLE_NEW(...) table_new((const char *const[]){ __VA_ARGS__, NULL })
void table_free(struct text_table *table); /* NULL is fine */
OWNABLE_STRUCT(text_table, table_free)

/* Adds the next cell. After a row's last cell, the next row begins. */
void table_cell(struct text_table *table, const char *text);
void table_cellf(struct text_table *table, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void table_style(struct text_table *table, enum terminal_style style); /* of the cell that was added last */

int table_width(const struct text_table *table); /* in columns of a terminal */
void table_print(const struct text_table *table, FILE *out);

#endif
