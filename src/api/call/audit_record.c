/* SPDX-License-Identifier: Apache-2.0 */
/* The chain's fields are read from the end of the line. A value that a caller has chosen cannot imitate them, because
 * a value with a space or a quote is quoted and escaped in both formats. */
#include "api/call/audit_record.h"

#include "base/arena.h"
#include "base/gojson.h"
#include "base/log.h"
#include "base/log_output.h"
#include "registrar/registrar.h"
#include "server/admin_ids.h"

#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>

#define FIELD_UNCONFIRMED "chain_unconfirmed"
#define FIELD_AFTER "chain_after"
#define FIELD_BEFORE "chain_before"
#define FIELD_FILE_RECORD "file_record"
#define FIELD_CHAIN "chain"
#define PAUSE "pause"
#define POWER_LOSS "power_loss"

enum { LINKS_LEN = 2 * AUDIT_LINK + 1 };

static void put_hash(struct buf *out, const void *data, size_t len)
{
	uint8_t hash[SHA256_DIGEST_LENGTH];

	SHA256(data, len, hash);
	buf_hex(out, hash, sizeof hash);
}

static void make_link(const char *previous, const void *line, size_t len, char out[AUDIT_LINK + 1])
{
	OWN_BUF both = { 0 }, link = { 0 };

	buf_puts(&both, previous);
	put_hash(&both, line, len);
	put_hash(&link, both.data, both.len);
	memcpy(out, buf_text(&link), AUDIT_LINK + 1);
}

void audit_record_seal(struct buf *line, struct audit_record *record)
{
	OWN_BUF links = { 0 };

	if (record->unconfirmed[0] != '\0')
		log_line_add_text(line, FIELD_UNCONFIRMED, record->unconfirmed);
	if (record->after_pause || record->after_power_loss)
		log_line_add_text(line, FIELD_AFTER, record->after_pause ? PAUSE : POWER_LOSS);
	if (record->before_pause)
		log_line_add_text(line, FIELD_BEFORE, PAUSE);
	if (record->file_record > 0)
		log_line_add_number(line, FIELD_FILE_RECORD, record->file_record);
	make_link(record->previous, line->data, line->len - 1, record->link);
	buf_printf(&links, "%s-%s", record->previous, record->link);
	log_line_add_text(line, FIELD_CHAIN, buf_text(&links));
}

bool audit_is_link(const char *text, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if (hex_digit(text[i]) < 0 || (text[i] >= 'A' && text[i] <= 'F'))
			return false;
	return len == AUDIT_LINK;
}

/* --- reading --- */

/* The part of a line that is not read yet. */
struct fields {
	const char *text;
	size_t len;
	bool json;
};

static bool take_suffix(struct fields *fields, const char *suffix)
{
	size_t len = strlen(suffix);

	if (fields->len < len || memcmp(fields->text + fields->len - len, suffix, len) != 0)
		return false;
	fields->len -= len;
	return true;
}

static bool is_value_character(char c)
{
	return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || c == '-' || c == '_';
}

/* Removes the last field if it has that key, and copies its value. Otherwise the value is empty. */
static bool take_field(struct fields *fields, const char *key, bool is_number, char value[LINKS_LEN + 1])
{
	const char *quote = fields->json && !is_number ? "\"" : "";
	struct fields rest = *fields;
	size_t start, end;

	value[0] = '\0';
	if (!take_suffix(&rest, quote))
		return false;
	for (end = rest.len; rest.len > 0 && end - rest.len < LINKS_LEN && is_value_character(rest.text[rest.len - 1]);)
		rest.len--;
	start = rest.len;
	if (!take_suffix(&rest, quote) || !take_suffix(&rest, rest.json ? "\":" : "=") || !take_suffix(&rest, key) ||
	    !take_suffix(&rest, rest.json ? ",\"" : " "))
		return false;
	memcpy(value, rest.text + start, end - start);
	value[end - start] = '\0';
	*fields = rest;
	return true;
}

static void take_hashed_fields(struct fields *fields, struct audit_record *out)
{
	char value[LINKS_LEN + 1];

	take_field(fields, FIELD_FILE_RECORD, true, value);
	out->file_record = strtoull(value, NULL, 10);
	out->before_pause = take_field(fields, FIELD_BEFORE, false, value);
	take_field(fields, FIELD_AFTER, false, value);
	out->after_pause = strcmp(value, PAUSE) == 0;
	out->after_power_loss = strcmp(value, POWER_LOSS) == 0;
	if (take_field(fields, FIELD_UNCONFIRMED, false, value) && audit_is_link(value, strlen(value)))
		memcpy(out->unconfirmed, value, AUDIT_LINK + 1);
	take_field(fields, LOG_RECORDS_LOST, true, value);
	out->lost = strtoull(value, NULL, 10);
}

/* Whether `mark` occurs outside of a quoted value of the text format. */
static bool has_unquoted(const char *line, size_t len, const char *mark)
{
	size_t mark_len = strlen(mark);
	bool quoted = false;

	if (memmem(line, len, mark, mark_len) == NULL)
		return false;
	for (size_t i = 0; i + mark_len <= len; i++) {
		if (!quoted && memcmp(line + i, mark, mark_len) == 0)
			return true;
		if (line[i] == '\\')
			i++;
		else if (line[i] == '"')
			quoted = !quoted;
	}
	return false;
}

static size_t skip_blanks(const char *line, size_t len, size_t at)
{
	while (at < len && (line[at] == ' ' || line[at] == '\t' || line[at] == '\r'))
		at++;
	return at;
}

/* Whether the line has this JSON member, even if the line as a whole is not JSON. Both texts include their quotes. */
static bool has_member(const char *line, size_t len, const char *key, const char *value)
{
	for (const char *found; (found = memmem(line, len, key, strlen(key))) != NULL;) {
		size_t at = skip_blanks(line, len, (size_t)(found - line) + strlen(key));

		if (at < len && line[at] == ':') {
			at = skip_blanks(line, len, at + 1);
			if (len - at >= strlen(value) && memcmp(line + at, value, strlen(value)) == 0)
				return true;
		}
		line += at;
		len -= at;
	}
	return false;
}

/* A reader of the log takes a line for a record if it has a record's message or type, so the verifier must too. */
static bool looks_like_record(const char *line, size_t len)
{
#define FORMS(message) { message, "msg=\"" message "\"", "\"" message "\"" }
	static const char *const marks[][3] = {
		FORMS(RECORD_CALL),       FORMS(RECORD_LOG_LEVEL),
		FORMS(RECORD_REGISTRAR),  FORMS(RECORD_REGISTRAR_EVICTION),
		FORMS(RECORD_CHAIN_ENDS), FORMS(RECORD_ADMIN_IDS),
	};
#undef FORMS
	size_t start = skip_blanks(line, len, 0);
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *object = NULL;

	if (start == len || line[start] != '{' || json_parse(line, len, arena, &object, NULL) != CODE_OK)
		object = NULL;
	for (size_t i = 0; i < sizeof marks / sizeof marks[0]; i++)
		if (strcmp(json_text_of(object, "msg"), marks[i][0]) == 0 ||
		    (object == NULL && memmem(line, len, marks[i][1], strlen(marks[i][1])) != NULL) ||
		    has_member(line, len, "\"msg\"", marks[i][2]))
			return true;
	return strcmp(json_text_of(object, "type"), "audit") == 0 || has_member(line, len, "\"type\"", "\"audit\"") ||
	       has_unquoted(line, len, " type=audit") || has_unquoted(line, len, " type=\"audit\"") ||
	       has_unquoted(line, len, " " FIELD_CHAIN "=");
}

enum audit_kind audit_record_read(const char *line, size_t len, struct audit_record *out)
{
	struct fields fields = { line, len, len > 0 && line[len - 1] == '}' };
	char links[LINKS_LEN + 1] = "", link[AUDIT_LINK + 1];
	OWN_BUF hashed = { 0 };

	*out = (struct audit_record){ 0 };
	fields.len -= fields.json;
	if (!take_field(&fields, FIELD_CHAIN, false, links) || strlen(links) != LINKS_LEN || links[AUDIT_LINK] != '-')
		return looks_like_record(line, len) ? AUDIT_UNCHAINED : AUDIT_OTHER_LINE;
	memcpy(out->previous, links, AUDIT_LINK);
	memcpy(out->link, links + AUDIT_LINK + 1, AUDIT_LINK);
	buf_append(&hashed, line, fields.len);
	if (fields.json)
		buf_put(&hashed, '}');
	make_link(out->previous, hashed.data, hashed.len, link);
	if (strcmp(link, out->link) != 0)
		return AUDIT_MODIFIED;
	take_hashed_fields(&fields, out);
	return AUDIT_INTACT;
}
