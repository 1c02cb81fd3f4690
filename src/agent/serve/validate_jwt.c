/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/serve/validate_jwt.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/id.h"
#include "base/reason.h"
#include "bundle/jws.h"
#include "proto/struct_json.h"

#include <openssl/err.h>
#include <stdlib.h>

enum { LEEWAY_S = 60 /* for clocks, as SPIRE has it */ };

#define BAD(...) err_set(err, CODE_INVALID_ARGUMENT, __VA_ARGS__)

/* --- claims as a google.protobuf.Struct --- */

static bool is_named(const struct json *member, const char *name)
{
	return member->name_len == strlen(name) && strcmp(member->name, name) == 0;
}

/* `allowed`: beside sub, exp and aud; NULL: all. */
static enum code put_claims(struct buf *out, const struct json *claims, const struct json *audiences, const struct strings *allowed, struct err *err)
{
	for (const struct json *at = claims->first; at != NULL; at = at->next) {
		bool passes = allowed == NULL || is_named(at, "sub") || is_named(at, "exp") || is_named(at, "aud") ||
			      (is_named(at, at->name) && strings_have(allowed, at->name));

		if (passes && !struct_put_field(out, at, is_named(at, "aud") ? audiences : at))
			return BAD("token claims are nested more than %d levels deep", STRUCT_DEPTH_MAX);
	}
	return CODE_OK;
}

/* --- the judgement --- */

static const char *text_of(const struct json *value)
{
	return value != NULL && value->kind == JSON_STRING && strlen(value->text) == value->len ? value->text : "";
}

static enum code check_signature(const struct identities *ids, const char *td, const struct jws *jws, struct arena *arena, struct err *err)
{
	const struct bundle *bundle = NULL;
	OWN(EVP_PKEY) public = NULL;
	const Pb__JWTKey *key;
	const uint8_t *at;

	for (size_t i = 0; i < ids->n_bundles; i++)
		if (strcmp(ids->bundles[i]->message->trust_domain, td) == 0)
			bundle = ids->bundles[i];
	if (bundle == NULL)
		return err_because(err, CODE_INVALID_ARGUMENT, REASON_NO_BUNDLE,
				   "no keys found for trust domain \"%s\"", td);
	key = bundle_jwt_key(bundle, jws->kid);
	if (key == NULL)
		return BAD("public key %s not found in trust domain \"%s\"", go_quoted(arena, jws->kid), td);
	at = key->public_key.data;
	public = d2i_PUBKEY(NULL, &at, (long)key->public_key.len);
	ERR_clear_error();
	return public != NULL && jws_is_signed_by(jws, public) ? CODE_OK : BAD("go-jose/go-jose: error in cryptographic primitive");
}

static enum code check_times(const struct json *claims, struct err *err)
{
	const struct json *end = json_get(claims, "exp"), *begins[] = { json_get(claims, "nbf"), json_get(claims, "iat") };
	double now_s = (double)clock_wall_s();

	if (end == NULL || end->kind != JSON_NUMBER)
		return BAD("token missing exp claim");
	if (now_s - LEEWAY_S >= strtod(end->text, NULL))
		return BAD("token has expired");
	for (size_t i = 0; i < 2; i++)
		if (begins[i] != NULL && begins[i]->kind != JSON_NULL && (begins[i]->kind != JSON_NUMBER || now_s + LEEWAY_S < strtod(begins[i]->text, NULL)))
			return BAD("go-jose/go-jose/jwt: validation %s", i == 0 ? "failed, token not valid yet (nbf)" : "field, token issued in the future (iat)");
	return CODE_OK;
}

/* Always a list. */
static const struct json *audiences_of(const struct json *claims, struct arena *arena)
{
	const struct json *given = json_get(claims, "aud");
	struct json list = { .kind = JSON_ARRAY };

	if (given != NULL && given->kind == JSON_ARRAY)
		return given;
	if (given != NULL) {
		list.first = arena_memdup(arena, given, sizeof *given);
		list.first->next = NULL;
	}
	return arena_memdup(arena, &list, sizeof list);
}

static enum code check_audience(const struct json *audiences, const char *wanted, struct arena *arena, struct err *err)
{
	OWN_BUF all = { 0 };

	for (const struct json *at = audiences->first; at != NULL; at = at->next) {
		if (strcmp(text_of(at), wanted) == 0)
			return CODE_OK;
		buf_puts(&all, at == audiences->first ? "" : " ");
		go_quote(&all, text_of(at));
	}
	return BAD("expected audience in [%s] (audience=[%s])", go_quoted(arena, wanted), buf_text(&all));
}

static enum code parse(const char *token, struct arena *arena, struct jws *jws, const struct json **claims, struct err *err)
{
	const char *dot = strchr(token, '.');

	if (dot == NULL || strchr(dot + 1, '.') != strrchr(token, '.'))
		return BAD("go-jose/go-jose: compact JWS format must have three parts");
	TRY(jws_read(token, arena, jws, err));
	return jws_claims(jws, arena, claims, err);
}

enum code validate_jwt(const struct config *config, const struct identities *ids, const Pb__WorkloadValidateRequest *request, struct arena *arena,
		       Pb__WorkloadValidateResponse *out, struct err *err)
{
	const struct json *claims, *audiences;
	OWN_BUF bytes = { 0 };
	struct spiffe_id id;
	struct jws jws;

	if (parse(request->svid, arena, &jws, &claims, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse JWT token");
	if (jws.kid[0] == '\0')
		return BAD("token header missing key id");
	if (text_of(json_get(claims, "sub"))[0] == '\0')
		return BAD("token missing subject claim");
	if (id_parse(text_of(json_get(claims, "sub")), arena, &id, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "token has in invalid subject claim");
	TRY(check_signature(ids, id.td, &jws, arena, err));
	audiences = audiences_of(claims, arena);
	TRY(check_audience(audiences, request->audience, arena, err));
	TRY(check_times(claims, err));
	TRY(put_claims(&bytes, claims, audiences, strcmp(id.td, config->trust_domain) == 0 ? NULL : &config->agent->foreign_jwt_claims, err));
	out->spiffe_id = id.text;
	out->claims = (ProtobufCBinaryData){ bytes.len, arena_memdup(arena, bytes.data, bytes.len) };
	return CODE_OK;
}
