/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SPIRE_DUMP_SCAN_H
#define STORE_SPIRE_DUMP_SCAN_H

#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>
#include <stdio.h>

/* The tokens of an SQL dump, one at a time: no more than one is ever held. */

enum token_kind {
	TOKEN_END,
	TOKEN_WORD, /* a keyword, a name, a number */
	TOKEN_NAME, /* in quotes or backquotes */
	TOKEN_TEXT,
	TOKEN_SIGN,
};

struct scanner {
	FILE *in;
	const char *name;
	unsigned long line;
	enum token_kind kind;
	struct buf text;  /* without quotes and escapes */
	bool backslashes; /* escape in texts, as in MySQL */
	bool unfinished;  /* the first comment of pg_dump or mysqldump has been seen, and not their last one */
};

enum code scan_begin(struct scanner *s, struct err *err); /* behind a byte-order mark */
enum code scan_token(struct scanner *s, struct err *err);
/* A field in the rows of COPY: a TOKEN_TEXT, the word NULL, or the sign "." behind the last row. *last: of its line. */
enum code scan_field(struct scanner *s, bool *last, struct err *err);
bool scan_is(struct scanner *s, const char *word_or_sign);
/* INVALID_ARGUMENT, with name and line. */
enum code scan_refuse(const struct scanner *s, struct err *err, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

#endif
