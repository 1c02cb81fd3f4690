/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SPIRE_DUMP_SCAN_H
#define STORE_SPIRE_DUMP_SCAN_H

#include "store/spire/dump_input.h"

/* The tokens of an SQL dump, one at a time: no more than one is ever held. */

enum token_kind {
	TOKEN_END,
	TOKEN_WORD, /* a keyword, a name, a number */
	TOKEN_NAME, /* in quotes or backquotes */
	TOKEN_TEXT,
	TOKEN_HEX, /* the digits of X'0a17' */
	TOKEN_SIGN,
};

enum dump_dialect { DIALECT_UNKNOWN, DIALECT_POSTGRES, DIALECT_MYSQL, DIALECT_SQLITE };

/* Pairs of lines that the tools write at the beginning and at the end of a dump. */
enum dump_bracket {
	BRACKET_COMMENT = 1,
	BRACKET_CLUSTER = 2, /* the comments of pg_dumpall */
	BRACKET_SQL_MODE = 4,
	BRACKET_RESTRICT = 8,
	BRACKET_TRANSACTION = 16,
	BRACKET_LOCK = 32, /* around one table, so it does not prove that the dump is complete */
};

enum { SCAN_LINE_MAX = 1024, SCAN_DATABASE_MAX = 256 };

struct scanner {
	struct dump_input *in;
	enum token_kind kind;
	struct buf text; /* without quotes and escapes */
	bool skipping;   /* the value of the next token is not needed, so it may have any length */

	enum dump_dialect dialect; /* that of the configuration, until the dump shows its own */
	bool dialect_shown;
	bool escapes_in_strings;          /* PostgreSQL's standard_conforming_strings is off */
	size_t added_crs;                 /* the CRs that a terminal or Windows has put before each LF */
	unsigned opened, closed;          /* sets of enum dump_bracket */
	char database[SCAN_DATABASE_MAX]; /* of the last \connect or USE; empty before the first */
};

enum code scan_token(struct scanner *s, struct err *err);
/* A field in the rows of COPY: a TOKEN_TEXT, the word NULL, or the sign "." behind the last row. *last: of its line. */
enum code scan_field(struct scanner *s, bool *last, struct err *err);
bool scan_is(struct scanner *s, const char *word_or_sign);
/* Reads the next token if the current one is as wanted. Otherwise fails like scan_unexpected. */
enum code scan_expect(struct scanner *s, const char *wanted, struct err *err);

/* Skips blanks and comments, and copies the line that follows without consuming it. The copy has no blanks at its end.
 * Returns false if the line does not fit. */
bool scan_peek_line(struct scanner *s, char line[SCAN_LINE_MAX]);
/* Consumes the rest of the line, and copies its beginning in the same way. Returns false at the end of the input. */
bool scan_take_line(struct scanner *s, char line[SCAN_LINE_MAX]);
/* Notes the brackets and the dialect that a comment shows. */
void scan_note_comment(struct scanner *s, const char *comment);

void scan_show_dialect(struct scanner *s, enum dump_dialect dialect); /* only the first call counts */
void scan_bracket(struct scanner *s, enum dump_bracket bracket, bool opens);
bool scan_is_unfinished(const struct scanner *s); /* a bracket is open */
bool scan_is_complete(const struct scanner *s);   /* an end of the dump was seen, and no bracket is open */

/* INVALID_ARGUMENT, with name and line. */
enum code scan_refuse(const struct scanner *s, struct err *err, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
enum code scan_unexpected(const struct scanner *s, const char *wanted, struct err *err);
/* The error for a statement that a message of the dump tool interrupts. */
enum code scan_interrupted(const struct scanner *s, struct err *err);
/* The error for an input that ends too early: the reader's, or that the dump is truncated. */
enum code scan_truncated(const struct scanner *s, struct err *err);

#endif
