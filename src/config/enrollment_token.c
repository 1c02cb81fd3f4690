/* SPDX-License-Identifier: Apache-2.0 */
/* The payload of an enrollment token. It is not protobuf, because people copy the token and every byte counts, and
 * because the configuration loader is below that layer. A new format needs a new prefix (base/token_text.h).
 *
 *   5 bytes   expiration time in Unix seconds, big-endian
 *   16 bytes  join token
 *   string    trust domain
 *   string    path of the alias
 *   1 byte    number of addresses, and then a string for each
 *   1 byte    number of pins, and then 16 bytes for each: the beginning of the SHA-256 of a root certificate
 *
 * A string is one byte for its length, followed by its characters. The last pin is one of `follow_pins`, except in a
 * token of release 0.3.0. That release rejects further fields, but ignores a pin that matches no root. */
#include "config/enrollment_token.h"

#include "base/gotext.h"
#include "base/gotime.h"
#include "base/id.h"

#include <openssl/sha.h>
#include <string.h>

enum { TIME_LEN = 5, UUID_LEN = 16, UUID_TEXT_LEN = 36, STRING_MAX = 255 };
#define LATEST_TIME INT64_C(253402300799) /* the end of the year 9999 */
#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
#define INVALID(...) err_set(err, CODE_INVALID_ARGUMENT, __VA_ARGS__)

static const struct enrollment_pin follow_pins[] = {
	[FOLLOW_NEVER] = { "fixed_addresses" }, [FOLLOW_ALWAYS] = { "follow_members" }
};

struct enrollment_pin enrollment_pin_of(struct span root_der)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	struct enrollment_pin pin;

	SHA256(root_der.data, root_der.len, digest);
	memcpy(pin.bytes, digest, sizeof pin.bytes);
	return pin;
}

bool enrollment_token_pins(const struct enrollment_token *token, struct span root_der)
{
	const struct enrollment_pin pin = enrollment_pin_of(root_der);

	for (size_t i = 0; i < token->n_pins; i++)
		if (memcmp(token->pins[i].bytes, pin.bytes, sizeof pin.bytes) == 0)
			return true;
	return false;
}

/* --- validation, for both directions --- */

bool enrollment_is_address(const char *text)
{
	bool bracketed = text[0] == '[';
	size_t len = strspn(text + bracketed, bracketed ? ALPHANUMERIC ".:%" : ALPHANUMERIC "._-");
	const char *rest = text + bracketed + len;

	if (len == 0 || (bracketed && (*rest++ != ']' || memchr(text, ':', len + 1) == NULL)))
		return false;
	return rest == strrchr(text, ':') && token_is_address(text);
}

static bool is_uuid(const char *text)
{
	for (size_t i = 0; i < UUID_TEXT_LEN; i++) {
		bool is_dash = i == 8 || i == 13 || i == 18 || i == 23;

		if (text[i] == '\0' || strchr(is_dash ? "-" : "0123456789abcdef", text[i]) == NULL)
			return false;
	}
	return text[UUID_TEXT_LEN] == '\0';
}

static enum code validate(const struct enrollment_token *token, struct arena *arena, struct err *err)
{
	const char *alias = arena_printf(arena, "spiffe://%s%s", token->trust_domain, token->alias_path);
	struct spiffe_id id;

	if (strlen(token->trust_domain) > STRING_MAX || strlen(token->alias_path) > STRING_MAX)
		return INVALID("the trust domain and the path of the alias can have at most %d characters", STRING_MAX);
	if (id_parse(alias, arena, &id, err) != CODE_OK || strcmp(id.td, token->trust_domain) != 0)
		return INVALID("%s is not a valid SPIFFE ID", go_quoted(arena, alias));
	if (!is_uuid(token->join_token))
		return INVALID("the join token is not a UUID");
	if (token->expires_at <= 0 || token->expires_at > LATEST_TIME)
		return INVALID("the expiration time is out of range");
	if (token->n_addresses < 1 || token->n_addresses > ENROLLMENT_ADDRESSES_MAX)
		return INVALID("expected 1 to %d addresses", ENROLLMENT_ADDRESSES_MAX);
	for (size_t i = 0; i < token->n_addresses; i++)
		if (!enrollment_is_address(token->addresses[i]))
			return INVALID("the address %s is not HOST:PORT", go_quoted(arena, token->addresses[i]));
	if (token->n_pins < 1 || token->n_pins > ENROLLMENT_PINS_MAX + (size_t)(token->follow == FOLLOW_IF_DIRECT))
		return INVALID("expected 1 to %d pins", ENROLLMENT_PINS_MAX);
	return CODE_OK;
}

/* --- writing --- */

static void put_string(struct buf *out, const char *text)
{
	buf_put(out, (uint8_t)strlen(text));
	buf_puts(out, text);
}

static void put_uuid(struct buf *out, const char *text)
{
	for (size_t i = 0; i < UUID_LEN; i++, text += 2) {
		text += *text == '-';
		buf_put(out, (uint8_t)(hex_digit(text[0]) << 4 | hex_digit(text[1])));
	}
}

enum code enrollment_token_encode(const struct enrollment_token *token, struct arena *arena, const char **out,
				  struct err *err)
{
	OWN_BUF payload = { 0 }, text = { 0 };

	TRY(validate(token, arena, err));
	for (int i = TIME_LEN - 1; i >= 0; i--)
		buf_put(&payload, (uint8_t)(token->expires_at >> (8 * i)));
	put_uuid(&payload, token->join_token);
	put_string(&payload, token->trust_domain);
	put_string(&payload, token->alias_path);
	buf_put(&payload, (uint8_t)token->n_addresses);
	for (size_t i = 0; i < token->n_addresses; i++)
		put_string(&payload, token->addresses[i]);
	buf_put(&payload, (uint8_t)(token->n_pins + (token->follow != FOLLOW_IF_DIRECT)));
	buf_append(&payload, token->pins, token->n_pins * sizeof *token->pins);
	if (token->follow != FOLLOW_IF_DIRECT)
		buf_append(&payload, &follow_pins[token->follow], sizeof *follow_pins);
	token_encode(TOKEN_AGENT, buf_span(&payload), &text);
	if (text.len > TOKEN_TEXT_MAX)
		return INVALID("the token would have more than %d characters; use fewer addresses", TOKEN_TEXT_MAX);
	*out = arena_strdup(arena, buf_text(&text));
	return CODE_OK;
}

/* --- reading --- */

struct reader {
	struct span rest;
	struct arena *arena;
	bool has_failed;
};

/* Beyond the end, the reader fails and returns zeros. */
static const uint8_t *take(struct reader *reader, size_t len)
{
	const uint8_t *bytes = reader->rest.data;

	if (len > reader->rest.len) {
		reader->has_failed = true;
		return arena_zalloc(reader->arena, len);
	}
	reader->rest = (struct span){ bytes + len, reader->rest.len - len };
	return bytes;
}

static const char *take_string(struct reader *reader)
{
	size_t len = *take(reader, 1);
	const char *text = arena_strndup(reader->arena, (const char *)take(reader, len), len);

	reader->has_failed |= strlen(text) != len;
	return text;
}

static const char *take_uuid(struct reader *reader)
{
	const char *hex = arena_hex(reader->arena, take(reader, UUID_LEN), UUID_LEN);

	return arena_printf(reader->arena, "%.8s-%.4s-%.4s-%.4s-%s", hex, hex + 8, hex + 12, hex + 16, hex + 20);
}

static enum follow_members take_follow_pin(struct enrollment_token *token)
{
	for (enum follow_members follow = FOLLOW_NEVER; token->n_pins > 0 && follow <= FOLLOW_ALWAYS; follow++) {
		if (memcmp(&token->pins[token->n_pins - 1], &follow_pins[follow], sizeof *follow_pins) == 0) {
			token->n_pins--;
			return follow;
		}
	}
	return FOLLOW_IF_DIRECT;
}

enum code enrollment_token_decode(const char *text, struct arena *arena, struct enrollment_token *out, struct err *err)
{
	struct reader reader = { .arena = arena };
	struct enrollment_token token = { 0 };
	const char **addresses;
	struct err ignored;

	TRY(token_decode(TOKEN_AGENT, text, arena, &reader.rest, err));
	for (int i = 0; i < TIME_LEN; i++)
		token.expires_at = token.expires_at << 8 | *take(&reader, 1);
	token.join_token = take_uuid(&reader);
	token.trust_domain = take_string(&reader);
	token.alias_path = take_string(&reader);
	token.n_addresses = *take(&reader, 1);
	token.addresses = addresses = arena_alloc(arena, token.n_addresses * sizeof *addresses);
	for (size_t i = 0; i < token.n_addresses; i++)
		addresses[i] = take_string(&reader);
	token.n_pins = *take(&reader, 1);
	token.pins = (const struct enrollment_pin *)take(&reader, token.n_pins * sizeof *token.pins);
	token.follow = take_follow_pin(&token);
	if (reader.has_failed || reader.rest.len > 0 || validate(&token, arena, &ignored) != CODE_OK)
		return token_malformed(TOKEN_AGENT, "has invalid contents", err);
	*out = token;
	return CODE_OK;
}

enum code enrollment_token_check(const struct enrollment_token *token, const char *trust_domain, int64_t now_s,
				 struct err *err)
{
	char expired[GO_TIME_MAX], now[GO_TIME_MAX];

	if (strcmp(token->trust_domain, trust_domain) != 0)
		return INVALID("the enrollment token is for trust domain \"%s\", but the agent is configured for "
			       "\"%s\": correct trust_domain, or create a token on one of the right servers",
			       token->trust_domain, trust_domain);
	if (token->expires_at <= now_s) /* the servers reject the token from the beginning of that second */
		return INVALID("the enrollment token expired at %s (this machine's time is %s): create a new one with "
			       "`" NAME " agent token`, or correct the clock",
			       go_time_rfc3339(token->expires_at, expired), go_time_rfc3339(now_s, now));
	return CODE_OK;
}

enum code enrollment_token_unwrap(const char *text, struct arena *arena, const struct enrollment_token **out,
				  struct err *err)
{
	enum token_kind kind = token_kind_of(text);
	struct enrollment_token token;

	if (kind == TOKEN_KINDS) {
		*out = NULL;
		return CODE_OK;
	}
	if (kind != TOKEN_AGENT)
		return INVALID("this is not an agent join token, but %s: create one with `" NAME
			       " agent token` on a server",
			       token_describe(kind));
	TRY(enrollment_token_decode(text, arena, &token, err));
	*out = arena_memdup(arena, &token, sizeof token);
	return CODE_OK;
}
