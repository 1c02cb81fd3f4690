/* SPDX-License-Identifier: Apache-2.0 */
/* The checksum is the first four bytes of the payload's SHA-256. */
#include "base/token_text.h"

#include "base/id.h"

#include <ctype.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>

enum { CHECKSUM_LEN = 4, WORD_MAX = 255 };
#define FORMAT "1."

static const struct {
	const char *prefix, *name, *described;
	const char *command, *where; /* that creates one */
	const char *reader, *if_empty;
} kinds[TOKEN_KINDS] = {
	[TOKEN_CLUSTER] = { "join", "cluster token", "a cluster token, for `" NAME " join`", NAME " cluster token",
			    "on any member", "node", ", or start the first node of a new cluster with -bootstrap" },
	[TOKEN_AGENT] = { "agent", "enrollment token", "an enrollment token, for `" NAME "-agent enroll`",
			  NAME " agent token", "on a server", "agent", "" },
	[TOKEN_LOGIN] = { "login", "login token", "a login token, for `" NAME " login`", NAME " login token",
			  "on a server", "program", "" },
};

void token_encode(enum token_kind kind, struct span payload, struct buf *out)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	OWN_BUF bytes = { 0 };

	SHA256(payload.data, payload.len, digest);
	buf_reserve(&bytes, payload.len + CHECKSUM_LEN);
	buf_append(&bytes, payload.data, payload.len);
	buf_append(&bytes, digest, CHECKSUM_LEN);
	buf_printf(out, "%s" FORMAT, kinds[kind].prefix);
	buf_base64(out, bytes.data, bytes.len, 1);
	OPENSSL_cleanse(bytes.data, bytes.len);
}

enum code token_malformed(enum token_kind kind, const char *what, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "the %s %s: copy the whole token, or create a new one with `%s`",
		       kinds[kind].name, what, kinds[kind].command);
}

enum token_kind token_kind_of(const char *text)
{
	enum token_kind kind;

	for (kind = 0; kind < TOKEN_KINDS; kind++) {
		size_t len = strlen(kinds[kind].prefix);
		size_t digits = strncmp(text, kinds[kind].prefix, len) == 0 ? strspn(text + len, "0123456789") : 0;

		if (digits > 0 && text[len + digits] == '.')
			break;
	}
	return kind;
}

const char *token_describe(enum token_kind kind)
{
	return kinds[kind].described;
}

static enum code check_prefix(enum token_kind kind, const char *text, struct err *err)
{
	enum token_kind found = token_kind_of(text);
	const char *article = kind == TOKEN_AGENT ? "an" : "a";

	if (found == TOKEN_KINDS)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "this is not %s %s (it must start with \"%s" FORMAT "\"): create one with `%s` %s",
			       article, kinds[kind].name, kinds[kind].prefix, kinds[kind].command, kinds[kind].where);
	if (found != kind)
		return err_set(err, CODE_INVALID_ARGUMENT, "this is not %s %s, but %s: create one with `%s` %s",
			       article, kinds[kind].name, kinds[found].described, kinds[kind].command,
			       kinds[kind].where);
	if (strncmp(text + strlen(kinds[kind].prefix), FORMAT, strlen(FORMAT)) != 0)
		return err_set(err, CODE_UNIMPLEMENTED,
			       "the %s was created by a newer version: upgrade this %s to that version",
			       kinds[kind].name, kinds[kind].reader);
	return CODE_OK;
}

/* Finds the base64url part. */
static enum code strip(enum token_kind kind, const char *text, struct span *out, struct err *err)
{
	size_t len, skip = strlen(kinds[kind].prefix) + strlen(FORMAT);

	while (isspace((unsigned char)*text))
		text++;
	len = strnlen(text, TOKEN_TEXT_MAX + 1);
	if (len == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the %s is empty: create one with `%s` %s%s",
			       kinds[kind].name, kinds[kind].command, kinds[kind].where, kinds[kind].if_empty);
	if (len > TOKEN_TEXT_MAX)
		return token_malformed(kind, "is too long", err);
	while (isspace((unsigned char)text[len - 1]))
		len--;
	for (size_t i = 0; i < len; i++)
		if (isspace((unsigned char)text[i]))
			return token_malformed(kind, "contains a space or a line break", err);
	TRY(check_prefix(kind, text, err));
	*out = (struct span){ (const uint8_t *)text + skip, len - skip };
	return CODE_OK;
}

enum code token_decode(enum token_kind kind, const char *text, struct arena *arena, struct span *payload,
		       struct err *err)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	struct span encoded = { 0 };
	OWN_BUF bytes = { 0 };
	size_t len;

	TRY(strip(kind, text, &encoded, err));
	if (buf_unbase64(&bytes, (const char *)encoded.data, encoded.len, 1) == 0 || bytes.len <= CHECKSUM_LEN)
		return token_malformed(kind, "is truncated or contains an invalid character", err);
	len = bytes.len - CHECKSUM_LEN;
	SHA256(bytes.data, len, digest);
	if (memcmp(digest, bytes.data + len, CHECKSUM_LEN) != 0)
		return token_malformed(kind, "is incomplete or was altered", err);
	*payload = (struct span){ arena_memdup(arena, bytes.data, len), len };
	OPENSSL_cleanse(bytes.data, bytes.len);
	return CODE_OK;
}

bool token_is_word(const char *text)
{
	size_t len = strlen(text);

	for (size_t i = 0; i < len; i++)
		if ((unsigned char)text[i] <= ' ' || (unsigned char)text[i] >= 0x7f)
			return false;
	return len > 0 && len <= WORD_MAX;
}

bool token_is_address(const char *text)
{
	const char *colon = strrchr(text, ':');
	char *end;
	long port;

	if (!token_is_word(text) || colon == NULL || colon == text || !isdigit((unsigned char)colon[1]))
		return false;
	port = strtol(colon + 1, &end, 10);
	return *end == '\0' && port >= 1 && port <= 65535;
}

const char *token_trim_jwt(const char *text, struct arena *arena)
{
	const char *token = text + strspn(text, " \t\r\n");
	size_t len = id_segment_length(token), dots = 0; /* base64url and dots */

	for (size_t i = 0; i < len; i++)
		dots += token[i] == '.';
	if (token[0] != 'e' || dots != 2 || token[len + strspn(token + len, " \t\r\n")] != '\0')
		return NULL;
	return arena_strndup(arena, token, len);
}
