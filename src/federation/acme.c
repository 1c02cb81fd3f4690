/* SPDX-License-Identifier: Apache-2.0 */
/* Straight down RFC 8555: directory, nonce, account (7.3), order (7.4), authorization and challenge (7.5),
 * finalization. Each request is a JWS (section 6.2) with the nonce that the answer before has brought; one that has
 * grown old is replaced and the request made again (6.5). An account is asked for anew each time: the CA answers with
 * the one that the key has. */
#include "federation/acme.h"

#include "base/clock.h"
#include "base/gojson.h"
#include "base/json_writer.h"
#include "base/task.h"
#include "ca/key.h"
#include "net/tls.h"

#include <openssl/core_names.h>
#include <openssl/sha.h>
#include <string.h>

enum {
	ANSWER_MAX = 256 << 10,
	REQUEST_MS = 30 * 1000,
	POLL_LEAST_MS = 500,
	POLL_MOST_MS = 10 * 1000,
	WAIT_MOST_S = 7 * 24 * 3600,
	NONCES = 10, /* tries with a new one: each costs a round trip, giving up a minute */
	SHOWN_MAX = 300,
};

OWNABLE(BIGNUM, BN_free)

struct acme {
	struct fetcher *fetcher;
	const struct acme_request *request;
	struct arena *arena;
	int64_t end_ms;
	const char *new_nonce, *new_account, *new_order, *terms;
	const char *nonce; /* to be used once; NULL: get one */
	const char *jwk;   /* of the account's key, in the order of its thumbprint (RFC 7638) */
	const char *kid;   /* the account's URL; NULL: not known yet */
	int64_t wait_ms;   /* what the last refusal asked for */
};

/* An answer that is JSON. */
struct answer {
	const struct json *doc;
	const char *body, *location;
	int64_t retry_ms; /* the CA's wish; 0: none */
};

/* --- JSON and JWS --- */

static const char *base64url(const void *data, size_t len, struct arena *arena)
{
	OWN_BUF out = { 0 };

	buf_base64(&out, data, len, 1);
	return arena_strdup(arena, buf_text(&out));
}

static enum code coordinate(EVP_PKEY *key, const char *name, struct arena *arena, const char **out, struct err *err)
{
	uint8_t bytes[32];
	BIGNUM *number = NULL;
	OWN(BIGNUM) held = NULL;
	bool good = EVP_PKEY_get_bn_param(key, name, &number) == 1;

	held = number;
	if (!good || BN_bn2binpad(number, bytes, sizeof bytes) != sizeof bytes)
		return tls_err(err, CODE_INTERNAL, "the ACME account key is not a P-256 key");
	*out = base64url(bytes, sizeof bytes, arena);
	return CODE_OK;
}

static enum code write_jwk(EVP_PKEY *key, struct arena *arena, const char **out, struct err *err)
{
	const char *x, *y;

	TRY(coordinate(key, OSSL_PKEY_PARAM_EC_PUB_X, arena, &x, err));
	TRY(coordinate(key, OSSL_PKEY_PARAM_EC_PUB_Y, arena, &y, err));
	*out = json_object_text(arena, J_STR("crv", "P-256"), J_STR("kty", "EC"), J_STR("x", x), J_STR("y", y));
	return CODE_OK;
}

/* ES256 (RFC 7518 section 3.4). write_jwk has checked the key's type. */
static enum code sign(EVP_PKEY *pair, const char *text, struct arena *arena, const char **out, struct err *err)
{
	OWN_STRUCT(key) key = NULL;
	uint8_t signature[SIGNATURE_MAX];
	size_t len;

	TRY(key_of_pair(pair, &key, err));
	TRY(key_sign_jws(key, (struct span){ (const uint8_t *)text, strlen(text) }, signature, &len, err));
	*out = base64url(signature, len, arena);
	return CODE_OK;
}

static enum code write_jws(struct acme *acme, const char *url, const char *payload, const char **out, struct err *err)
{
	struct arena *arena = acme->arena;
	const char *head = json_object_text(
		arena, J_STR("alg", "ES256"), J_IF(acme->kid == NULL, J_RAW("jwk", acme->jwk)),
		J_IF(acme->kid != NULL, J_STR("kid", acme->kid)), J_STR("nonce", acme->nonce), J_STR("url", url));
	const char *protected = base64url(head, strlen(head), arena), *signature = NULL;
	const char *body = base64url(payload, strlen(payload), arena);

	TRY(sign(acme->request->account, arena_printf(arena, "%s.%s", protected, body), arena, &signature, err));
	*out = json_object_text(arena, J_STR("protected", protected), J_STR("payload", body),
				J_STR("signature", signature));
	return CODE_OK;
}

/* --- requests --- */

static enum code round_trip(struct acme *acme, struct fetch_request *request, const char *what,
			    struct fetch_answer *out, struct err *err)
{
	const char *nonce;
	int64_t left_ms = acme->end_ms - clock_mono_ms();
	enum code rc;

	if (left_ms <= 0)
		return err_set(err, CODE_DEADLINE_EXCEEDED, "%s: timed out", what);
	request->max = ANSWER_MAX;
	request->timeout_ms = left_ms < REQUEST_MS ? left_ms : REQUEST_MS;
	rc = fetch(acme->fetcher, request, out, err);
	if (rc != CODE_OK)
		return err_wrap(err, rc == CODE_CANCELLED ? rc : CODE_UNAVAILABLE, "%s", what);
	nonce = fetch_header(out, "Replay-Nonce", acme->arena);
	if (nonce != NULL)
		acme->nonce = nonce;
	return CODE_OK;
}

/* A problem document (RFC 7807): its type and its detail. */
static enum code refused(const struct fetch_answer *answer, const struct json *doc, const char *what, struct err *err)
{
	enum code code = answer->status == 429 || answer->status >= 500 ? CODE_UNAVAILABLE : CODE_PERMISSION_DENIED;

	return err_set(err, code, "%s: status %d: %.100s: %.*s", what, answer->status, json_text_of(doc, "type"),
		       SHOWN_MAX, json_text_of(doc, "detail"));
}

int64_t acme_retry_ms(const char *text, int64_t now_s)
{
	int64_t wait_s = fetch_retry_after_ms(text, now_s) / 1000;

	return (wait_s < WAIT_MOST_S ? wait_s : WAIT_MOST_S) * 1000;
}

static enum code read_answer(struct acme *acme, struct fetch_answer *answer, const char *what, struct answer *out,
			     struct err *err)
{
	static const struct json nothing = { .kind = JSON_NULL };
	bool good = answer->status >= 200 && answer->status < 300;

	*out = (struct answer){ .doc = &nothing };
	out->location = fetch_header(answer, "Location", acme->arena);
	out->body = arena_memdup(acme->arena, buf_text(&answer->body), answer->body.len + 1);
	out->retry_ms = acme_retry_ms(fetch_header(answer, "Retry-After", acme->arena), clock_wall_s());
	acme->wait_ms = good ? 0 : out->retry_ms;
	if (json_parse(out->body, answer->body.len, acme->arena, &out->doc, err) != CODE_OK)
		out->doc = &nothing; /* a certificate is none */
	return good ? CODE_OK : refused(answer, out->doc, what, err);
}

static enum code get_nonce(struct acme *acme, struct err *err)
{
	struct fetch_request request = { .url = acme->new_nonce, .method = "HEAD" };
	OWN_FETCH_ANSWER answer = { 0 };

	TRY(round_trip(acme, &request, "newNonce", &answer, err));
	return acme->nonce != NULL ? CODE_OK
				   : err_set(err, CODE_UNAVAILABLE, "newNonce: the response contains no nonce");
}

/* `payload` "": POST-as-GET (section 6.3). */
static enum code post(struct acme *acme, const char *url, const char *payload, const char *what, struct answer *out,
		      struct err *err)
{
	static const char *const headers[] = { "Content-Type: application/jose+json" };

	for (int n = 0;; n++) {
		struct fetch_request request = { .url = url, .method = "POST", .headers = headers, .n_headers = 1 };
		OWN_FETCH_ANSWER answer = { 0 };
		const char *jws;
		enum code rc;

		if (acme->nonce == NULL)
			TRY(get_nonce(acme, err));
		TRY(write_jws(acme, url, payload, &jws, err));
		acme->nonce = NULL;
		request.body = (struct span){ (const uint8_t *)jws, strlen(jws) };
		TRY(round_trip(acme, &request, what, &answer, err));
		rc = read_answer(acme, &answer, what, out, err);
		if (rc == CODE_OK || n == NONCES ||
		    strcmp(json_text_of(out->doc, "type"), "urn:ietf:params:acme:error:badNonce") != 0)
			return rc;
	}
}

/* Asks again until the status is none of the two that mean waiting. */
static enum code poll(struct acme *acme, const char *url, const char *wait1, const char *wait2, const char *what,
		      struct answer *out, struct err *err)
{
	for (int64_t ms = POLL_LEAST_MS;; ms *= 2) {
		const char *status;

		TRY(post(acme, url, "", what, out, err));
		status = json_text_of(out->doc, "status");
		if (strcmp(status, wait1) != 0 && strcmp(status, wait2) != 0)
			return CODE_OK;
		if (out->retry_ms > ms)
			ms = out->retry_ms;
		if (ms > POLL_MOST_MS)
			ms = POLL_MOST_MS;
		if (clock_mono_ms() + ms >= acme->end_ms)
			return err_set(err, CODE_DEADLINE_EXCEEDED, "%s: timed out while the status was still %.32s",
				       what, status);
		if (task_sleep(ms) != CODE_OK)
			return err_set(err, CODE_CANCELLED, "%s: canceled", what);
	}
}

/* --- the steps --- */

static enum code read_directory(struct acme *acme, struct err *err)
{
	struct fetch_request request = { .url = acme->request->directory_url };
	OWN_FETCH_ANSWER answer = { 0 };
	struct answer directory;

	TRY(round_trip(acme, &request, "directory", &answer, err));
	TRY(read_answer(acme, &answer, "directory", &directory, err));
	acme->new_nonce = json_text_of(directory.doc, "newNonce");
	acme->new_account = json_text_of(directory.doc, "newAccount");
	acme->new_order = json_text_of(directory.doc, "newOrder");
	acme->terms = json_text_of(json_get(directory.doc, "meta"), "termsOfService");
	if (acme->new_nonce[0] == '\0' || acme->new_account[0] == '\0' || acme->new_order[0] == '\0')
		return err_set(err, CODE_PERMISSION_DENIED, "%s is not an ACME directory",
			       acme->request->directory_url);
	if (acme->terms[0] != '\0' && !acme->request->tos_accepted)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the CA requires you to accept its terms of service (%.200s); read them, then set "
			       "tos_accepted = true",
			       acme->terms);
	return CODE_OK;
}

static enum code find_account(struct acme *acme, struct err *err)
{
	const char *email = acme->request->email, *contact = NULL, *account;
	struct answer answer;

	if (email != NULL && email[0] != '\0')
		contact = arena_printf(acme->arena, "mailto:%s", email);
	account = json_object_text(acme->arena, J_BOOL("termsOfServiceAgreed", true),
				   J_IF(contact != NULL, J_ARRAY("contact", J_STR(NULL, contact))));
	TRY(post(acme, acme->new_account, account, "newAccount", &answer, err));
	acme->kid = answer.location;
	return acme->kid != NULL ? CODE_OK
				 : err_set(err, CODE_UNAVAILABLE, "newAccount: the response contains no account URL");
}

static enum code answer_challenge(struct acme *acme, const char *url, const struct json *challenge, struct err *err)
{
	const char *token = json_text_of(challenge, "token"), *authorization;
	uint8_t thumbprint[SHA256_DIGEST_LENGTH], digest[SHA256_DIGEST_LENGTH];
	struct answer answer;
	enum code rc;

	SHA256((const uint8_t *)acme->jwk, strlen(acme->jwk), thumbprint);
	authorization =
		arena_printf(acme->arena, "%s.%s", token, base64url(thumbprint, sizeof thumbprint, acme->arena));
	SHA256((const uint8_t *)authorization, strlen(authorization), digest);
	acme->request->show(acme->request->ctx, digest);
	rc = post(acme, json_text_of(challenge, "url"), "{}", "challenge", &answer, err);
	if (rc == CODE_OK)
		rc = poll(acme, url, "pending", "processing", "authorization", &answer, err);
	acme->request->hide(acme->request->ctx);
	TRY(rc);
	if (strcmp(json_text_of(answer.doc, "status"), "valid") == 0)
		return CODE_OK;
	for (const struct json *one = json_first(answer.doc, "challenges", JSON_ARRAY); one != NULL; one = one->next)
		if (json_get(one, "error") != NULL)
			return err_set(err, CODE_PERMISSION_DENIED, "the CA could not validate %s: %.*s",
				       acme->request->domain, SHOWN_MAX,
				       json_text_of(json_get(one, "error"), "detail"));
	return err_set(err, CODE_PERMISSION_DENIED, "authorization failed with status %.32s",
		       json_text_of(answer.doc, "status"));
}

static enum code authorize(struct acme *acme, const char *url, struct err *err)
{
	struct answer answer;

	TRY(post(acme, url, "", "authorization", &answer, err));
	if (strcmp(json_text_of(answer.doc, "status"), "valid") == 0)
		return CODE_OK;
	for (const struct json *at = json_first(answer.doc, "challenges", JSON_ARRAY); at != NULL; at = at->next)
		if (strcmp(json_text_of(at, "type"), "tls-alpn-01") == 0)
			return answer_challenge(acme, url, at, err);
	return err_set(err, CODE_PERMISSION_DENIED, "the CA does not offer the tls-alpn-01 challenge for %s",
		       acme->request->domain);
}

static enum code place_order(struct acme *acme, struct answer *order, struct err *err)
{
	const char *request = json_object_text(
		acme->arena,
		J_ARRAY("identifiers", J_OBJECT(NULL, J_STR("type", "dns"), J_STR("value", acme->request->domain))));
	const struct json *list;

	TRY(post(acme, acme->new_order, request, "newOrder", order, err));
	list = json_get(order->doc, "authorizations");
	if (order->location == NULL || list == NULL || list->kind != JSON_ARRAY ||
	    json_text_of(order->doc, "finalize")[0] == '\0')
		return err_set(err, CODE_UNAVAILABLE, "newOrder: the response is not a valid order");
	for (const struct json *at = list->first; at != NULL; at = at->next)
		if (at->kind == JSON_STRING)
			TRY(authorize(acme, at->text, err));
	return CODE_OK;
}

static enum code finalize(struct acme *acme, const struct answer *order, const char **chain, struct err *err)
{
	const struct span csr = acme->request->csr;
	struct answer answer;

	TRY(post(acme, json_text_of(order->doc, "finalize"),
		 json_object_text(acme->arena, J_BASE64URL("csr", csr.data, csr.len)), "finalize", &answer, err));
	TRY(poll(acme, order->location, "processing", "pending", "order", &answer, err));
	if (strcmp(json_text_of(answer.doc, "status"), "valid") != 0 ||
	    json_text_of(answer.doc, "certificate")[0] == '\0')
		return err_set(err, CODE_PERMISSION_DENIED, "order has status %.32s and no certificate: %.*s",
			       json_text_of(answer.doc, "status"), SHOWN_MAX,
			       json_text_of(json_get(answer.doc, "error"), "detail"));
	TRY(post(acme, json_text_of(answer.doc, "certificate"), "", "certificate", &answer, err));
	*chain = answer.body;
	return CODE_OK;
}

static enum code obtain(struct acme *acme, const char **chain, struct err *err)
{
	struct answer order;

	TRY(write_jwk(acme->request->account, acme->arena, &acme->jwk, err));
	TRY(read_directory(acme, err));
	TRY(find_account(acme, err));
	TRY(place_order(acme, &order, err));
	return finalize(acme, &order, chain, err);
}

enum code acme_obtain(struct fetcher *fetcher, const struct acme_request *request, struct arena *arena,
		      const char **chain, int64_t *wait_ms, struct err *err)
{
	struct acme acme = {
		.fetcher = fetcher, .request = request, .arena = arena, .end_ms = clock_mono_ms() + request->timeout_ms
	};
	enum code rc = obtain(&acme, chain, err);

	*wait_ms = acme.wait_ms;
	return rc;
}
