/* SPDX-License-Identifier: Apache-2.0 */
/* The payload of a cluster token (base/token_text.h) is a message of link.proto. */
#include "raft/link/join_token.h"

#include "base/rand.h"
#include "base/token_text.h"
#include "link.pb-c.h"
#include "proto/pb.h"
#include "store/codec.h"

#include <openssl/sha.h>

#include <assert.h>
#include <string.h>
#include <time.h>

enum { CLUSTER_ID_LEN = 36 };

void join_token_secret(struct join_token *token)
{
	rand_bytes(token->secret, sizeof token->secret);
}

void join_token_hash(const uint8_t secret[JOIN_SECRET_LEN], uint8_t out[32])
{
	static const char label[] = "join secret 1";
	uint8_t words[sizeof label + JOIN_SECRET_LEN];

	memcpy(words, label, sizeof label);
	memcpy(words + sizeof label, secret, JOIN_SECRET_LEN);
	SHA256(words, sizeof words, out);
	OPENSSL_cleanse(words, sizeof words);
}

/* --- writing --- */

void join_token_encode(const struct join_token *token, struct buf *out)
{
	ProtobufCBinaryData pins[JOIN_PINS_MAX];
	const char *addresses[JOIN_ADDRESSES_MAX];
	Pb__ClusterToken message = PB__CLUSTER_TOKEN__INIT;
	OWN_BUF bytes = { 0 };

	assert(token->n_addresses >= 1 && token->n_addresses <= JOIN_ADDRESSES_MAX);
	assert(token->n_pins >= 1 && token->n_pins <= JOIN_PINS_MAX);
	for (size_t i = 0; i < token->n_addresses; i++)
		addresses[i] = token->addresses[i];
	for (size_t i = 0; i < token->n_pins; i++)
		pins[i] = (ProtobufCBinaryData){ PIN_LEN, (uint8_t *)token->pins[i].bytes };
	message.n_addresses = token->n_addresses;
	message.addresses = addresses;
	message.n_pins = token->n_pins;
	message.pins = pins;
	message.cluster_id = token->cluster_id;
	message.trust_domain = token->trust_domain;
	message.expires_at = token->expires_at;
	message.secret = (ProtobufCBinaryData){ JOIN_SECRET_LEN, (uint8_t *)token->secret };
	pb_encode(&message, &bytes);
	token_encode(TOKEN_CLUSTER, buf_span(&bytes), out);
	OPENSSL_cleanse(bytes.data, bytes.len);
}

/* --- reading --- */

static enum code malformed(const char *what, struct err *err)
{
	return token_malformed(TOKEN_CLUSTER, what, err);
}

static enum code from_message(const Pb__ClusterToken *message, struct join_token *out, struct err *err)
{
	struct join_token token = { .cluster_id = message->cluster_id, .trust_domain = message->trust_domain };

	if (message->n_addresses < 1 || message->n_addresses > JOIN_ADDRESSES_MAX)
		return malformed("does not list between 1 and 9 members", err);
	for (size_t i = 0; i < message->n_addresses; i++) {
		if (!token_is_address(message->addresses[i]))
			return malformed("contains a member address that is not HOST:PORT", err);
		token.addresses[token.n_addresses++] = message->addresses[i];
	}
	if (message->n_pins < 1 || message->n_pins > JOIN_PINS_MAX)
		return malformed("does not contain the members' keys", err);
	for (size_t i = 0; i < message->n_pins; i++) {
		if (message->pins[i].len != PIN_LEN)
			return malformed("contains an invalid key", err);
		memcpy(token.pins[token.n_pins++].bytes, message->pins[i].data, PIN_LEN);
	}
	if (strlen(token.cluster_id) != CLUSTER_ID_LEN ||
	    strspn(token.cluster_id, "0123456789abcdef-") != CLUSTER_ID_LEN)
		return malformed("has no valid cluster ID", err);
	if (!token_is_word(token.trust_domain))
		return malformed("has no valid trust domain", err);
	if (message->expires_at <= 0 || message->expires_at > INT64_C(253402300799))
		return malformed("has no valid expiration time", err);
	if (message->secret.len != JOIN_SECRET_LEN)
		return malformed("has no valid secret", err);
	token.expires_at = message->expires_at;
	memcpy(token.secret, message->secret.data, JOIN_SECRET_LEN);
	*out = token;
	return CODE_OK;
}

enum code join_token_decode(const char *text, struct arena *arena, struct join_token *out, struct err *err)
{
	const Pb__ClusterToken *message;
	struct span payload;

	TRY(token_decode(TOKEN_CLUSTER, text, arena, &payload, err));
	message = message_unpack(&pb__cluster_token__descriptor, payload, arena);
	if (message == NULL)
		return malformed("cannot be decoded", err);
	return from_message(message, out, err);
}

static const char *when(int64_t unix_s, char out[32])
{
	time_t t = (time_t)unix_s;
	struct tm tm;

	gmtime_r(&t, &tm);
	strftime(out, 32, "%Y-%m-%dT%H:%M:%SZ", &tm);
	return out;
}

enum code join_token_check(const struct join_token *token, const char *trust_domain, int64_t now_s, struct err *err)
{
	char expired[32], now[32];

	if (strcmp(token->trust_domain, trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the cluster token is for trust domain \"%s\", but this node is configured for \"%s\": "
			       "correct trust_domain, or create a token on a member of the right cluster",
			       token->trust_domain, trust_domain);
	if (token->expires_at <= now_s)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the cluster token expired at %s (this node's time is %s): create a new one with "
			       "`" NAME " cluster token`, or correct the clock",
			       when(token->expires_at, expired), when(now_s, now));
	return CODE_OK;
}
