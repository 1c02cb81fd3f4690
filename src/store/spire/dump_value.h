/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SPIRE_DUMP_VALUE_H
#define STORE_SPIRE_DUMP_VALUE_H

#include "store/spire/dump_scan.h"
#include "store/spire/inside.h"

/* A value in a row of a dump. */
struct dump_value {
	enum token_kind kind; /* TOKEN_SIGN if it is not a literal */
	struct buf text;
};

/* Moves the current token into `value`. */
void dump_value_take(struct scanner *s, struct dump_value *value);

/* Reads the value of an INSERT that begins with the current token, and the token after it. The value is a literal, or
 * one of the function calls with which the tools write special characters. */
enum code dump_value_read(struct scanner *s, struct dump_value *value, struct err *err);

/* Converts the value to the column's type, and binds it to the column's parameter of `insert`. */
enum code dump_value_bind(struct scanner *s, struct dump_value *value, const struct spire_table *table,
			  const struct spire_column *column, struct query *insert, struct err *err);

#endif
