/* SPDX-License-Identifier: Apache-2.0 */
/* JWT-SVIDs: the claims are written as SPIRE's encoder writes them, keys sorted and HTML-safe, then signed once. */

#include "ca/jwt.h"

#include "base/buf.h"
#include "base/gotime.h"
#include "base/json_writer.h"
#include "base/metric.h"
#include "base/rand.h"

/* 22 characters: 16 octets of a random UUID (version 4) in base64url. */
static void put_jti(struct buf *out)
{
	uint8_t uuid[16];

	rand_bytes(uuid, sizeof uuid);
	uuid[6] = (uint8_t)(0x40 | (uuid[6] & 0x0f));
	uuid[8] = (uint8_t)(0x80 | (uuid[8] & 0x3f));
	json_write(out, J_BASE64URL("jti", uuid, sizeof uuid));
}

/* Answers how many audiences there are. */
static size_t put_claims(struct buf *out, const struct jwt_request *request, int64_t expires_s)
{
	size_t n = 0;

	json_write(out, J_BEGIN_OBJECT(NULL), J_BEGIN_ARRAY("aud"));
	for (size_t i = 0; i < request->n_audience; i++) {
		json_write(out, J_OPT(NULL, request->audience[i]));
		n += request->audience[i][0] != '\0';
	}
	json_write(out, J_END_ARRAY, J_NUM("exp", expires_s), J_NUM("iat", request->now_s),
		   J_OPT("iss", request->issuer));
	if (request->jti)
		put_jti(out);
	json_write(out, J_STR("sub", request->spiffe_id), J_END_OBJECT);
	return n;
}

static enum code check_expiry(int64_t expires_s, int64_t now_s, struct err *err)
{
	char text[GO_TIME_MAX];

	if (expires_s > now_s)
		return CODE_OK;
	return err_set(err, CODE_INTERNAL, "invalid JWT-SVID \"exp\" claim: already expired as of %s",
		       go_time_rfc3339(expires_s, text));
}

static struct metric_counter signed_svids;

enum code jwt_issue(const struct jwt_authority *authority, const struct jwt_request *request, struct arena *arena,
		    struct jwt_svid *out, struct err *err)
{
	OWN_BUF claims = { 0 }, token = { 0 };
	uint8_t signature[SIGNATURE_MAX];
	size_t signature_len;
	int64_t issued_s = request->now_s, expires_s;

	if (authority == NULL)
		return err_set(err, CODE_INTERNAL, "JWT key is not available for signing");
	expires_s = request->now_s + request->ttl_s;
	if (expires_s > authority->not_after_s)
		expires_s = authority->not_after_s;
	buf_reserve(&claims, 512);
	if (put_claims(&claims, request, expires_s) == 0)
		return err_set(err, CODE_INTERNAL, "invalid JWT-SVID audience: cannot be empty");
	if (request->compose != NULL)
		TRY(request->compose(request->compose_ctx, request->spiffe_id, &claims, &issued_s, &expires_s, err));
	TRY(check_expiry(expires_s, request->now_s, err));

	buf_reserve(&token, 1024);
	buf_puts(&token, authority->header);
	buf_put(&token, '.');
	buf_base64(&token, claims.data, claims.len, 1);
	TRY(key_sign_jws(authority->key, (struct span){ token.data, token.len }, signature, &signature_len, err));
	buf_put(&token, '.');
	buf_base64(&token, signature, signature_len, 1);

	out->token = arena_strndup(arena, (const char *)token.data, token.len);
	out->issued_at_s = issued_s;
	out->expires_at_s = expires_s;
	metric_count(&signed_svids, "server_ca_sign_jwt_svid", NULL);
	return CODE_OK;
}

void jwt_new_kid(char out[33])
{
	static const char alphabet[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
	uint8_t random[32];

	rand_bytes(random, sizeof random);
	for (size_t i = 0; i < sizeof random; i++)
		out[i] = alphabet[random[i] % 62];
	out[32] = '\0';
}
