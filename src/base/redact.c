/* SPDX-License-Identifier: Apache-2.0 */
/* Each rule marks bytes of the original text, and one pass then replaces the marked ranges. So the rules do not depend
 * on their order, and secrets may overlap. No rule reads a byte more than a few times. */
#include "base/redact.h"

#include "base/gotext.h"
#include "base/json_writer.h"
#include "base/token_text.h"

#include <ctype.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define WORD LETTERS "0123456789_-"
#define SEGMENT WORD "." /* of a SPIFFE ID; also a token or a JWT */
#define AGENT_PATH "/spire/agent/join_token/"
#define HASHED "sha256-"

enum {
	RANDOM_WORD_MIN = 8,
	LONG_VALUE = 16,    /* is removed even from the inside of a word */
	QUOTING_LEVELS = 2, /* an error quotes the value, and the log quotes the error */
	UUID_LEN = 36,
	HASH_SHOWN = 6,      /* bytes */
	CREDENTIAL_MIN = 20, /* characters before the next dot */
};

enum mark { KEEP, HASH, REMOVE };

struct scan {
	const char *text; /* ends with its only NUL */
	size_t len;
	uint8_t *marks; /* an enum mark for each byte */
};

/* --- known values --- */

static void add_secret(struct redactor *redactor, const char *value, const char *public_text, struct arena *arena)
{
	if (strlen(value) < REDACT_MIN || strstr(public_text, value) != NULL)
		return;
	ARENA_PUSH(arena, redactor->secrets, redactor->n_secrets, value);
}

static bool looks_random(const char *word, size_t len)
{
	bool irregular = len >= LONG_VALUE;

	for (size_t i = 0; i < len; i++)
		irregular |= isdigit((unsigned char)word[i]) || (i > 0 && isupper((unsigned char)word[i]));
	return irregular && len >= RANDOM_WORD_MIN;
}

static const char *without_quotes(const char *quoted, struct arena *arena)
{
	return arena_strndup(arena, quoted + 1, strlen(quoted) - 2);
}

/* The text format of the log escapes other characters than its JSON format. */
static void add_escaped(struct redactor *redactor, const char *value, int levels, const char *public_text,
			struct arena *arena)
{
	const char *as_text, *as_json;

	add_secret(redactor, value, public_text, arena);
	if (levels == 0)
		return;
	as_text = without_quotes(go_quoted(arena, value), arena);
	as_json = without_quotes(json_text(arena, J_STR(NULL, value)), arena);
	if (strcmp(as_text, value) != 0)
		add_escaped(redactor, as_text, levels - 1, public_text, arena);
	if (strcmp(as_json, value) != 0 && strcmp(as_json, as_text) != 0)
		add_escaped(redactor, as_json, levels - 1, public_text, arena);
}

void redactor_add(struct redactor *redactor, const char *value, const char *public_text, struct arena *arena)
{
	add_escaped(redactor, value, QUOTING_LEVELS, public_text, arena);
	for (const char *at = value; *at != '\0'; at += strcspn(at, WORD)) {
		size_t len = strspn(at, WORD);

		if (looks_random(at, len) && (at != value || at[len] != '\0'))
			add_secret(redactor, arena_strndup(arena, at, len), public_text, arena);
		at += len;
	}
}

/* --- the rules --- */

static void mark(const struct scan *scan, const char *from, size_t len, enum mark how)
{
	uint8_t *marks = scan->marks + (from - scan->text);

	for (size_t i = 0; i < len; i++)
		if (marks[i] < how)
			marks[i] = (uint8_t)how;
}

static const char *find(const struct scan *scan, const char *from, const char *part)
{
	return memmem(from, scan->len - (size_t)(from - scan->text), part, strlen(part));
}

static bool is_alphanumeric(char c)
{
	return isalnum((unsigned char)c) || c == '_';
}

/* The letter of an escape such as \n does not count as a part of the next word. */
static bool continues_word(const struct scan *scan, const char *at)
{
	return at > scan->text && is_alphanumeric(at[-1]) && !(at - 1 > scan->text && at[-2] == '\\');
}

/* A long error is shortened in the middle or at its end, which can leave the start or the end of a long word. */
static void mark_cut_word(const struct scan *scan, const char *word, size_t len)
{
	const char *end = scan->text + scan->len, *tail = word + len - LONG_VALUE, *at;
	size_t n;

	for (at = scan->text; (at = memmem(at, (size_t)(end - at), word, LONG_VALUE)) != NULL; at += n) {
		for (n = LONG_VALUE; n < len && at[n] == word[n];)
			n++;
		mark(scan, at, n, REMOVE);
	}
	for (at = scan->text; (at = memmem(at, (size_t)(end - at), tail, LONG_VALUE)) != NULL; at += LONG_VALUE) {
		for (n = 0; tail - n > word && at - n > scan->text && *(at - n - 1) == *(tail - n - 1);)
			n++;
		mark(scan, at - n, n + LONG_VALUE, REMOVE);
	}
}

static void mark_value(const struct scan *scan, const char *value)
{
	size_t len = strlen(value);

	if (len >= 2 * LONG_VALUE && strspn(value, WORD) == len) {
		mark_cut_word(scan, value, len);
		return;
	}
	for (const char *at = scan->text; (at = find(scan, at, value)) != NULL; at += len >= LONG_VALUE ? len : 1)
		if (len >= LONG_VALUE || (!continues_word(scan, at) && !is_alphanumeric(at[len])))
			mark(scan, at, len, REMOVE);
}

static bool is_hashed(const char *token, size_t len)
{
	size_t prefix = strlen(HASHED);

	return len == prefix + 2 * HASH_SHOWN && strncmp(token, HASHED, prefix) == 0 &&
	       strspn(token + prefix, "0123456789abcdef") == 2 * HASH_SHOWN;
}

static void mark_agent_ids(const struct scan *scan)
{
	for (const char *at = scan->text; (at = find(scan, at, AGENT_PATH)) != NULL; at++) {
		const char *token = at + strlen(AGENT_PATH);
		size_t len = strspn(token, SEGMENT);

		if (!is_hashed(token, len))
			mark(scan, token, len, HASH);
	}
}

static bool is_uuid(const char *at)
{
	for (size_t i = 0; i < UUID_LEN; i++)
		if (i == 8 || i == 13 || i == 18 || i == 23 ? at[i] != '-' : !isxdigit((unsigned char)at[i]))
			return false;
	return true;
}

static void mark_join_tokens(const struct scan *scan, const struct redactor *redactor)
{
	char uuid[UUID_LEN + 1] = "";

	for (const char *at = scan->text; *at != '\0'; at++) {
		if (!is_uuid(at))
			continue;
		memcpy(uuid, at, UUID_LEN);
		if (redactor->is_join_token(redactor->ctx, uuid))
			mark(scan, at, UUID_LEN, HASH);
	}
}

/* A short match is a host name, such as agent1.example.org. */
static void mark_credentials(const struct scan *scan)
{
	static const char age_key[] = "AGE-SECRET-KEY-1";

	for (const char *at = scan->text; *at != '\0'; at++) {
		const char *random = at;
		size_t len;

		if (!isalpha((unsigned char)*at) || continues_word(scan, at))
			continue;
		if (token_kind_of(at) != TOKEN_KINDS)
			random = at + strcspn(at, ".") + 1;
		else if (strncmp(at, "eyJ", 3) != 0 && strncasecmp(at, age_key, strlen(age_key)) != 0)
			continue;
		if (strspn(random, WORD) < CREDENTIAL_MIN)
			continue;
		len = strspn(at, SEGMENT);
		mark(scan, at, len, REMOVE);
		at += len - 1;
	}
}

/* A key whose end is missing extends to the end of the line. */
static void mark_private_keys(const struct scan *scan)
{
	static const char label[] = "PRIVATE KEY-----";
	const char *at = scan->text, *end;

	while ((at = find(scan, at, label)) != NULL) {
		at += strlen(label);
		end = *at == '\n' ? find(scan, at, label) : NULL;
		if (end == NULL)
			end = at + strcspn(at, "\n");
		mark(scan, at, (size_t)(end - at), REMOVE);
		at = *end == 'P' ? end + strlen(label) : end;
	}
}

/* A password can contain any character, so it extends to the last @. */
static void mark_urls(const struct scan *scan)
{
	for (const char *at = scan->text; (at = find(scan, at, "://")) != NULL;) {
		const char *start = at + strlen("://"), *user_end, *query;
		size_t len = strcspn(start, " \t\n\"");

		while (len > 0 && start[len - 1] == '\\') /* escapes the closing quote */
			len--;
		user_end = memrchr(start, '@', len);
		query = memchr(start, '?', len);
		if (user_end != NULL)
			mark(scan, start, (size_t)(user_end - start), REMOVE);
		if (query != NULL)
			mark(scan, query + 1, len - (size_t)(query + 1 - start), REMOVE);
		at = start + len;
	}
}

/* --- the result --- */

static void put_hashed(struct buf *out, const char *token, size_t len)
{
	uint8_t hash[SHA256_DIGEST_LENGTH];

	SHA256((const uint8_t *)token, len, hash);
	buf_puts(out, HASHED);
	buf_hex(out, hash, HASH_SHOWN);
}

static void put_marked(const struct scan *scan, struct buf *out)
{
	for (size_t at = 0, end; at < scan->len; at = end) {
		for (end = at; end < scan->len && scan->marks[end] == scan->marks[at];)
			end++;
		if (scan->marks[at] == KEEP)
			buf_append(out, scan->text + at, end - at);
		else if (scan->marks[at] == HASH)
			put_hashed(out, scan->text + at, end - at);
		else
			buf_puts(out, REDACTED);
	}
}

void redact(const struct redactor *redactor, struct span text, struct buf *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	char *copy = arena_zalloc(arena, text.len + 1);
	const struct scan scan = { copy, text.len, arena_zalloc(arena, text.len) };

	for (size_t i = 0; i < text.len; i++)
		copy[i] = text.data[i] != '\0' ? (char)text.data[i] : ' ';
	for (size_t i = 0; i < redactor->n_secrets; i++)
		mark_value(&scan, redactor->secrets[i]);
	mark_agent_ids(&scan);
	if (redactor->is_join_token != NULL)
		mark_join_tokens(&scan, redactor);
	mark_credentials(&scan);
	mark_private_keys(&scan);
	mark_urls(&scan);
	put_marked(&scan, out);
}

const char *redact_string(const struct redactor *redactor, const char *text, struct arena *arena)
{
	OWN_BUF out = { 0 };

	redact(redactor, (struct span){ (const uint8_t *)text, strlen(text) }, &out);
	return arena_strdup(arena, buf_text(&out));
}
