/* SPDX-License-Identifier: Apache-2.0 */
/* Every conversion makes a value shorter, so all of them work in place. */
#include "store/spire/dump_value.h"

#include "base/utf8.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { REPLACE_MAX = 2 }; /* sqlite3 replaces CR and LF */

void dump_value_take(struct scanner *s, struct dump_value *value)
{
	struct buf spare = value->text;

	value->kind = s->kind;
	value->text = s->text;
	s->text = spare;
}

/* --- function calls --- */

static void replace_all(struct buf *text, struct span pattern, uint8_t byte)
{
	size_t len = 0;

	for (size_t at = 0; at < text->len;) {
		bool found = text->len - at >= pattern.len && memcmp(text->data + at, pattern.data, pattern.len) == 0;

		text->data[len++] = found ? byte : text->data[at];
		at += found ? pattern.len : 1;
	}
	text->len = len;
}

/* Reads the rest of replace(TEXT,'\n',char(10)). */
static enum code read_replacement(struct scanner *s, struct buf *text, struct err *err)
{
	enum { PATTERN_MAX = 32 };
	OWN_BUF pattern = { 0 };

	TRY(scan_expect(s, ",", err));
	if (s->kind != TOKEN_TEXT || s->text.len == 0 || s->text.len > PATTERN_MAX)
		return scan_unexpected(s, "a short string", err);
	buf_append(&pattern, s->text.data, s->text.len);
	TRY(scan_token(s, err));
	TRY(scan_expect(s, ",", err));
	TRY(scan_expect(s, "char", err));
	TRY(scan_expect(s, "(", err));
	if (!scan_is(s, "10") && !scan_is(s, "13"))
		return scan_unexpected(s, "10 or 13", err);
	replace_all(text, buf_span(&pattern), scan_is(s, "10") ? '\n' : '\r');
	TRY(scan_token(s, err));
	TRY(scan_expect(s, ")", err));
	return scan_expect(s, ")", err);
}

static bool parse_digits(const char *text, int base, size_t digits, uint32_t *out)
{
	*out = 0;
	for (size_t i = 0; i < digits; i++) {
		int digit = hex_digit((unsigned char)text[i]);

		if (digit < 0 || digit >= base)
			return false;
		*out = *out * (uint32_t)base + (uint32_t)digit;
	}
	return true;
}

/* Decodes two backslashes, and a backslash followed by `prefix` and a number that is at most `max`. */
static bool decode_escapes(struct buf *text, const char *prefix, int base, size_t digits, uint32_t max)
{
	const char *from = buf_text(text);
	size_t len = 0, skip = 1 + strlen(prefix);

	for (size_t at = 0; at < text->len; len++) {
		uint32_t byte = (uint8_t)from[at];

		if (byte != '\\')
			at++;
		else if (from[at + 1] == '\\')
			at += 2;
		else if (strncmp(from + at + 1, prefix, skip - 1) == 0 &&
			 parse_digits(from + at + skip, base, digits, &byte) && byte <= max)
			at += skip + digits;
		else
			return false;
		text->data[len] = (uint8_t)byte;
	}
	text->len = len;
	return true;
}

/* unistr('\u000a') of sqlite3 3.50, which escapes only control characters, and UNHEX('0A17') of Adminer. */
static enum code read_call(struct scanner *s, struct dump_value *value, struct err *err)
{
	bool hex = scan_is(s, "UNHEX");

	TRY(scan_token(s, err));
	TRY(scan_expect(s, "(", err));
	if (s->kind != TOKEN_TEXT || (!hex && !decode_escapes(&s->text, "u", 16, 4, 0x7f)))
		return scan_unexpected(s, "a string", err);
	dump_value_take(s, value);
	value->kind = hex ? TOKEN_HEX : TOKEN_TEXT;
	TRY(scan_token(s, err));
	return scan_expect(s, ")", err);
}

enum code dump_value_read(struct scanner *s, struct dump_value *value, struct err *err)
{
	int replacements = 0;

	if (scan_is(s, "_binary"))
		TRY(scan_token(s, err));
	if (scan_is(s, "unistr") || scan_is(s, "UNHEX"))
		return read_call(s, value, err);
	for (; replacements < REPLACE_MAX && scan_is(s, "replace"); replacements++) {
		TRY(scan_token(s, err));
		TRY(scan_expect(s, "(", err));
	}
	dump_value_take(s, value);
	TRY(scan_token(s, err));
	for (; replacements > 0; replacements--)
		TRY(read_replacement(s, &value->text, err));
	return CODE_OK;
}

/* --- types --- */

static bool parse_number(const char *text, int64_t *out)
{
	char *end;

	*out = strcmp(text, "t") == 0 || strcasecmp(text, "true") == 0;
	if (*out || strcmp(text, "f") == 0 || strcasecmp(text, "false") == 0)
		return true;
	errno = 0;
	*out = strtoll(text, &end, 10);
	return errno == 0 && end != text && *end == '\0';
}

static bool decode_hex(struct buf *text, size_t prefix)
{
	const char *digits = buf_text(text) + prefix;
	size_t len = text->len - prefix;
	uint32_t byte;

	for (text->len = 0; 2 * text->len < len; text->len++) {
		if (!parse_digits(digits + 2 * text->len, 16, 2, &byte))
			return false;
		text->data[text->len] = (uint8_t)byte;
	}
	return true;
}

/* X'0a17', 0x0a17 and the bytes themselves in MySQL, '\x0a17' and '\012\027' in PostgreSQL. */
static bool decode_blob(const struct scanner *s, struct dump_value *value)
{
	const char *text = buf_text(&value->text);

	if (value->kind == TOKEN_HEX)
		return decode_hex(&value->text, 0);
	if (value->kind != TOKEN_TEXT)
		return value->kind == TOKEN_WORD && strncmp(text, "0x", 2) == 0 && decode_hex(&value->text, 2);
	if (strncmp(text, "\\x", 2) == 0) /* no protobuf message of SPIRE's begins like this */
		return decode_hex(&value->text, 2);
	return s->dialect != DIALECT_POSTGRES || decode_escapes(&value->text, "", 8, 3, UINT8_MAX);
}

/* PowerShell decodes a program's output with the console's code page. That turns each non-ASCII character into several
 * of them, or into an East Asian one, and destroys binary data. */
static bool may_be_garbled(struct span text, bool binary)
{
	enum { FIRST_EAST_ASIAN = 0x2e80 };
	uint32_t rune, previous = 0;

	for (size_t at = 0, len; at < text.len; at += len, previous = rune) {
		len = utf8_next((const char *)text.data + at, text.len - at, &rune);
		if (len == 0 || (rune >= 0x80 && (binary || previous >= 0x80 || rune >= FIRST_EAST_ASIAN)))
			return true;
	}
	return false;
}

static enum code check_encoding(const struct scanner *s, struct dump_value *value, const struct spire_table *table,
				const struct spire_column *column, struct err *err)
{
	bool binary = column->type == COLUMN_BLOB;

	if (s->in->reencoded && may_be_garbled(buf_span(&value->text), binary))
		return scan_refuse(s, err,
				   "the dump is not UTF-8, and PowerShell's `>` may have changed a value of %s.%s: let "
				   "the dump tool write the file (pg_dump -f, mysqldump -r)",
				   table->name, column->name);
	if (!binary && !utf8_valid(buf_text(&value->text), value->text.len))
		return scan_refuse(s, err,
				   "a value of %s.%s is not UTF-8: create the dump with pg_dump -E UTF8 or mysqldump "
				   "--default-character-set=utf8mb4",
				   table->name, column->name);
	return CODE_OK;
}

static bool bind(const struct scanner *s, struct dump_value *value, enum column_type type, struct query *insert, int at)
{
	struct buf *text = &value->text;
	int64_t number;

	if (type == COLUMN_TEXT || type == COLUMN_TIME)
		return value->kind == TOKEN_TEXT && sqlite3_bind_text(insert->statement, at, buf_text(text),
								      (int)text->len, SQLITE_TRANSIENT) == SQLITE_OK;
	if (type == COLUMN_BLOB)
		return decode_blob(s, value) && sqlite3_bind_blob64(insert->statement, at, buf_text(text), text->len,
								    SQLITE_TRANSIENT) == SQLITE_OK;
	if (value->kind == TOKEN_HEX || !parse_number(buf_text(text), &number))
		return false;
	query_int(insert, at, number);
	return true;
}

enum code dump_value_bind(struct scanner *s, struct dump_value *value, const struct spire_table *table,
			  const struct spire_column *column, struct query *insert, struct err *err)
{
	OWN_BUF wanted = { 0 };

	if (value->kind == TOKEN_WORD && strcasecmp(buf_text(&value->text), "NULL") == 0)
		return CODE_OK;
	TRY(check_encoding(s, value, table, column, err));
	if (bind(s, value, column->type, insert, (int)(column - table->columns) + 1))
		return CODE_OK;
	buf_printf(&wanted, "a value for %s.%s", table->name, column->name);
	return scan_unexpected(s, buf_text(&wanted), err);
}
