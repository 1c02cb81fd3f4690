/* SPDX-License-Identifier: Apache-2.0 */
/* The dialects differ in strings: MySQL always has backslash escapes, SQLite never, and PostgreSQL in E'' strings and
 * in the rows of COPY. A dump usually shows its dialect before its first string. */
#include "store/spire/dump_scan.h"

#include "base/gotext.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum { TOKEN_MAX = 40 << 20 }; /* SPIRE's longest value is a blob of 16 MiB, in hex */
enum { SKIPPED_MAX = 256, DOLLAR_TAG_MAX = 66 };

/* --- errors --- */

enum code scan_refuse(const struct scanner *s, struct err *err, const char *fmt, ...)
{
	OWN_BUF why = { 0 };
	va_list args;

	va_start(args, fmt);
	buf_vprintf(&why, fmt, args);
	va_end(args);
	return err_set(err, CODE_INVALID_ARGUMENT, "dump \"%s\", line %lu: %s", s->in->name, s->in->line,
		       buf_text(&why));
}

enum code scan_truncated(const struct scanner *s, struct err *err)
{
	if (s->in->failure.code != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", s->in->failure.text);
	return scan_refuse(s, err, "the dump is truncated: create a new dump");
}

enum code scan_unexpected(const struct scanner *s, const char *wanted, struct err *err)
{
	if (s->kind == TOKEN_END)
		return scan_truncated(s, err);
	return scan_refuse(s, err, "expected %s: the dump must be unmodified plain-text output of pg_dump or mysqldump",
			   wanted);
}

enum code scan_interrupted(const struct scanner *s, struct err *err)
{
	return scan_refuse(s, err,
			   "other text, such as a message of the dump tool, interrupts a statement: create a new dump "
			   "without 2>&1");
}

bool scan_is(struct scanner *s, const char *word_or_sign)
{
	return (s->kind == TOKEN_WORD || s->kind == TOKEN_SIGN) && strcasecmp(buf_text(&s->text), word_or_sign) == 0;
}

enum code scan_expect(struct scanner *s, const char *wanted, struct err *err)
{
	return scan_is(s, wanted) ? scan_token(s, err) : scan_unexpected(s, wanted, err);
}

/* --- what a dump says about itself --- */

void scan_show_dialect(struct scanner *s, enum dump_dialect dialect)
{
	if (!s->dialect_shown)
		s->dialect = dialect;
	s->dialect_shown = true;
}

void scan_bracket(struct scanner *s, enum dump_bracket bracket, bool opens)
{
	if (opens) {
		s->opened |= bracket;
	} else {
		s->closed |= s->opened & bracket;
		s->opened &= ~(unsigned)bracket;
	}
}

bool scan_is_unfinished(const struct scanner *s)
{
	const unsigned comments = BRACKET_COMMENT | BRACKET_CLUSTER;

	/* The comments enclose everything that matters, whereas \unrestrict follows the last one. */
	return (s->opened & ((s->closed & comments) != 0 ? comments : ~0U)) != 0;
}

bool scan_is_complete(const struct scanner *s)
{
	return (s->closed & ~(unsigned)BRACKET_LOCK) != 0 && !scan_is_unfinished(s);
}

void scan_note_comment(struct scanner *s, const char *comment)
{
	static const struct {
		const char *phrase; /* the first match counts */
		enum dump_dialect dialect;
		enum dump_bracket bracket;
		bool opens;
	} marks[] = {
		{ "-- PostgreSQL database cluster dump complete", DIALECT_POSTGRES, BRACKET_CLUSTER, false },
		{ "-- PostgreSQL database cluster dump", DIALECT_POSTGRES, BRACKET_CLUSTER, true },
		{ "-- PostgreSQL database dump complete", DIALECT_POSTGRES, BRACKET_COMMENT, false },
		{ "-- PostgreSQL database dump", DIALECT_POSTGRES, BRACKET_COMMENT, true },
		{ "\\restrict ", DIALECT_POSTGRES, BRACKET_RESTRICT, true },
		{ "\\unrestrict ", DIALECT_POSTGRES, BRACKET_RESTRICT, false },
		{ "-- MySQL dump", DIALECT_MYSQL, BRACKET_COMMENT, true },
		{ "-- MariaDB dump", DIALECT_MYSQL, BRACKET_COMMENT, true },
		{ "-- Dump complete", DIALECT_MYSQL, BRACKET_COMMENT, false },
		{ "/*!40101 SET @OLD_SQL_MODE=", DIALECT_MYSQL, BRACKET_SQL_MODE, true },
		{ "/*!40101 SET SQL_MODE=@OLD_SQL_MODE", DIALECT_MYSQL, BRACKET_SQL_MODE, false },
		{ "/*!40101 SET SQL_MODE=IFNULL(@OLD_SQL_MODE", DIALECT_MYSQL, BRACKET_SQL_MODE, false },
		{ "/*!", DIALECT_MYSQL },
		{ "/*M!", DIALECT_MYSQL },
	};

	for (size_t i = 0; i < sizeof marks / sizeof marks[0]; i++)
		if (strstr(comment, marks[i].phrase) != NULL) {
			scan_show_dialect(s, marks[i].dialect);
			scan_bracket(s, marks[i].bracket, marks[i].opens);
			return;
		}
}

/* \connect NAME, or for unusual names: \connect -reuse-previous=on "dbname='NAME'" */
static void note_connect(struct scanner *s, const char *line)
{
	static const char command[] = "\\connect ", key[] = "dbname='";
	const char *name = strstr(line, key);

	if (strncmp(line, command, strlen(command)) != 0)
		return;
	name = name != NULL ? name + strlen(key) : line + strlen(command);
	name += name[0] == '"';
	snprintf(s->database, sizeof s->database, "%.*s", (int)strcspn(name, "'\""), name);
}

/* --- blanks, comments and lines --- */

static int next(struct scanner *s)
{
	return dump_input_next(s->in);
}

static int peek(struct scanner *s, size_t ahead)
{
	return dump_input_peek(s->in, ahead);
}

static bool takes(struct scanner *s, int wanted)
{
	return peek(s, 0) == wanted && next(s) == wanted;
}

static void end_line(char *line, size_t len)
{
	while (len > 0 && isspace((unsigned char)line[len - 1]))
		len--;
	line[len] = '\0';
}

bool scan_take_line(struct scanner *s, char line[SCAN_LINE_MAX])
{
	size_t len = 0;
	int c;

	while ((c = next(s)) != EOF && c != '\n')
		if (len < SCAN_LINE_MAX - 1)
			line[len++] = (char)c;
	s->added_crs = s->in->line_end_crs;
	end_line(line, len);
	return c != EOF || len > 0;
}

/* A line that begins with a backslash is a command of psql, and has no semicolon. */
static void skip_line_comment(struct scanner *s)
{
	char line[SCAN_LINE_MAX] = "";

	scan_take_line(s, line);
	scan_note_comment(s, line);
	note_connect(s, line);
}

static void skip_block_comment(struct scanner *s)
{
	char text[64] = { (char)next(s) };
	size_t len = 1;
	int c;

	text[len++] = (char)next(s);
	while ((c = next(s)) != EOF && !(c == '*' && takes(s, '/')))
		if (len < sizeof text - 1)
			text[len++] = (char)c;
	scan_note_comment(s, text);
	if (c == EOF)
		scan_bracket(s, BRACKET_COMMENT, true);
}

static void skip_blanks(struct scanner *s)
{
	for (;;) {
		int c = peek(s, 0);

		if (c == '\\' || (c == '-' && peek(s, 1) == '-') || (c == '#' && s->dialect == DIALECT_MYSQL))
			skip_line_comment(s);
		else if (c == '/' && peek(s, 1) == '*')
			skip_block_comment(s);
		else if (!isspace(c))
			return;
		else if (next(s) == '\n')
			s->added_crs = s->in->line_end_crs;
	}
}

bool scan_peek_line(struct scanner *s, char line[SCAN_LINE_MAX])
{
	const uint8_t *end;
	struct span rest;
	size_t len;

	skip_blanks(s);
	rest = dump_input_fill(s->in, SCAN_LINE_MAX);
	len = rest.len < SCAN_LINE_MAX - 1 ? rest.len : SCAN_LINE_MAX - 1;
	end = memchr(rest.data, '\n', len);
	memcpy(line, rest.data, len);
	end_line(line, end != NULL ? (size_t)(end - rest.data) : len);
	return end != NULL || len == rest.len;
}

/* --- strings --- */

static inline enum code keep(struct scanner *s, int c, struct err *err)
{
	if (c == EOF)
		return scan_truncated(s, err);
	if (s->skipping && s->text.len >= SKIPPED_MAX)
		return CODE_OK;
	if (s->text.len >= TOKEN_MAX)
		return scan_refuse(s, err, "a value is longer than %d MiB, which is too long for a SPIRE datastore",
				   TOKEN_MAX >> 20);
	if (s->text.len == s->text.cap)
		buf_reserve(&s->text, 1);
	s->text.data[s->text.len++] = (uint8_t)c;
	return CODE_OK;
}

static int translate(int c, const char *letters, const char *bytes)
{
	const char *at = c > 0 ? strchr(letters, c) : NULL;

	return at == NULL ? c : bytes[at - letters];
}

static uint32_t take_number(struct scanner *s, int base, int digits)
{
	uint32_t value = 0;

	for (; digits > 0 && hex_digit(peek(s, 0)) >= 0 && hex_digit(peek(s, 0)) < base; digits--)
		value = value * (uint32_t)base + (uint32_t)hex_digit(next(s));
	return value;
}

/* Reads what follows a backslash. */
static enum code keep_postgres_escape(struct scanner *s, struct err *err)
{
	int c = peek(s, 0);
	OWN_BUF rune = { 0 };

	if (c >= '0' && c <= '7')
		return keep(s, (uint8_t)take_number(s, 8, 3), err);
	next(s);
	if ((c != 'x' && c != 'u' && c != 'U') || hex_digit(peek(s, 0)) < 0)
		return keep(s, translate(c, "bfnrtv", "\b\f\n\r\t\v"), err);
	if (c == 'x')
		return keep(s, (uint8_t)take_number(s, 16, 2), err);
	go_put_rune(&rune, take_number(s, 16, c == 'u' ? 4 : 8));
	for (size_t i = 0; i < rune.len; i++)
		TRY(keep(s, rune.data[i], err));
	return CODE_OK;
}

static enum code keep_escape(struct scanner *s, struct err *err)
{
	if (s->dialect != DIALECT_MYSQL)
		return keep_postgres_escape(s, err);
	return keep(s, translate(next(s), "bnrtZ0", "\b\n\r\t\x1a"), err);
}

/* A line end in a string has gained as many CRs as the line ends outside of it. */
static void drop_added_crs(struct scanner *s)
{
	size_t crs = s->in->line_end_crs < s->added_crs ? s->in->line_end_crs : s->added_crs;

	for (; crs > 0 && s->text.len > 0 && s->text.data[s->text.len - 1] == '\r'; crs--)
		s->text.len--;
}

/* With `2>&1`, a tool's message lands wherever the tool last flushed its output, which is often inside a string.
 * Returns whether the line that has just ended in the current token has such a message. */
static bool ends_with_message(const struct scanner *s)
{
	static const char *const marks[] = { "pg_dump: ",
					     "pg_dumpall: ",
					     "pg_restore: ",
					     "mysqldump: ",
					     "mariadb-dump: ",
					     "-- Retrieving ",
					     "-- Sending SELECT",
					     "-- Disconnecting ",
					     "-- Connecting to ",
					     "-- Setting savepoint",
					     "-- Rolling back to savepoint",
					     "-- Releasing savepoint",
					     "-- Starting transaction" };
	size_t start = s->text.len;

	while (start > 0 && s->text.data[start - 1] != '\n')
		start--;
	for (size_t i = 0; start < s->text.len && i < sizeof marks / sizeof marks[0]; i++)
		if (memmem(s->text.data + start, s->text.len - start, marks[i], strlen(marks[i])) != NULL)
			return true;
	return false;
}

static enum code scan_quoted(struct scanner *s, enum token_kind kind, bool escapes, struct err *err)
{
	int quote = next(s);

	s->kind = kind;
	for (;;) {
		int c = next(s);

		if (c == quote && !takes(s, quote))
			return CODE_OK;
		if (c == '\n' && (kind == TOKEN_NAME || !s->skipping) && ends_with_message(s))
			return scan_interrupted(s, err);
		if (c == '\n')
			drop_added_crs(s);
		TRY(c == '\\' && escapes ? keep_escape(s, err) : keep(s, c, err));
	}
}

static bool is_letter(int c)
{
	return isalnum(c) || c == '_' || c >= 0x80;
}

/* The length of the $tag$ that the input continues with, or 0. */
static size_t dollar_tag_len(struct scanner *s)
{
	size_t len = 1;

	if (s->dialect == DIALECT_MYSQL || s->dialect == DIALECT_SQLITE || isdigit(peek(s, 1)))
		return 0;
	while (len < DOLLAR_TAG_MAX - 1 && is_letter(peek(s, len)))
		len++;
	return peek(s, len) == '$' ? len + 1 : 0;
}

static bool takes_tag(struct scanner *s, const uint8_t *tag, size_t len)
{
	struct span rest = dump_input_fill(s->in, len);

	if (rest.len < len || memcmp(rest.data, tag, len) != 0)
		return false;
	for (size_t i = 0; i < len; i++)
		next(s);
	return true;
}

static enum code scan_dollar_quoted(struct scanner *s, size_t len, struct err *err)
{
	uint8_t tag[DOLLAR_TAG_MAX];

	s->kind = TOKEN_TEXT;
	for (size_t i = 0; i < len; i++)
		tag[i] = (uint8_t)next(s);
	while (!takes_tag(s, tag, len)) {
		int c = next(s);

		if (c == '\n')
			drop_added_crs(s);
		TRY(keep(s, c, err));
	}
	return CODE_OK;
}

/* --- tokens --- */

static enum code scan_word(struct scanner *s, struct err *err)
{
	int c = peek(s, 0);
	bool number = isdigit(c) || c == '-';

	s->kind = TOKEN_WORD;
	do {
		TRY(keep(s, next(s), err));
		c = peek(s, 0);
	} while (is_letter(c) || c == '$' || (number && c == '.'));
	return c == ':' && peek(s, 1) == ' ' && strstr(buf_text(&s->text), "pg_") != NULL ? scan_interrupted(s, err)
											  : CODE_OK;
}

enum code scan_token(struct scanner *s, struct err *err)
{
	int c;

	skip_blanks(s);
	c = peek(s, 0);
	s->text.len = 0;
	if (c == EOF) {
		s->kind = TOKEN_END;
		return scan_is_unfinished(s) || s->in->failure.code != CODE_OK ? scan_truncated(s, err) : CODE_OK;
	}
	if (c == '`')
		scan_show_dialect(s, DIALECT_MYSQL);
	if (c == '"' || c == '`')
		return scan_quoted(s, TOKEN_NAME, false, err);
	if (c == '\'')
		return scan_quoted(s, TOKEN_TEXT, s->dialect == DIALECT_MYSQL || s->escapes_in_strings, err);
	if ((toupper(c) == 'E' || toupper(c) == 'X') && peek(s, 1) == '\'') {
		bool hex = toupper(next(s)) == 'X';

		return scan_quoted(s, hex ? TOKEN_HEX : TOKEN_TEXT, !hex, err);
	}
	if (c == '$' && dollar_tag_len(s) > 0)
		return scan_dollar_quoted(s, dollar_tag_len(s), err);
	if (is_letter(c) || c == '-')
		return scan_word(s, err);
	s->kind = TOKEN_SIGN;
	return keep(s, next(s), err);
}

enum code scan_field(struct scanner *s, bool *last, struct err *err)
{
	int c;

	s->text.len = 0;
	s->kind = TOKEN_TEXT;
	while ((c = next(s)) != '\t' && c != '\n')
		if (c == '\\' && s->text.len == 0 && takes(s, 'N')) {
			s->kind = TOKEN_WORD;
			buf_puts(&s->text, "NULL");
		} else if (c == '\\' && s->text.len == 0 && takes(s, '.')) {
			s->kind = TOKEN_SIGN;
			buf_puts(&s->text, ".");
		} else if (c != '\r') { /* of a terminal on its way: those of values are escaped */
			TRY(c == '\\' ? keep_postgres_escape(s, err) : keep(s, c, err));
		}
	*last = c == '\n';
	return CODE_OK;
}
