/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_JWS_H
#define BUNDLE_JWS_H

#include "base/arena.h"
#include "base/err.h"
#include "base/gojson.h"

/* A token that others have signed, in JWS's compact form (RFC 7515), by RSA or ECDSA. OK: one of the keys of the JWKS document `keys`
 * has signed it, and *claims is what it says; nothing of that is judged. INVALID_ARGUMENT: it is no such token; PERMISSION_DENIED: no
 * such key, or another signature.
 *
 * These are also INVALID_ARGUMENT: a duplicate member or an infinite number at any depth, the headers `crit` and `b64`,
 * a `typ` other than JWT or JOSE, and a registered claim of the wrong type. The caller must require a numeric `exp`. */
enum code jws_verify(const char *token, const struct json *keys, struct arena *arena, const struct json **claims,
		     struct err *err);

/* The same in steps, where the claims say whose keys to try. */
struct jws {
	const char *kid; /* "": none */
	const struct algorithm *algorithm;
	struct span text, claims, signature; /* `text` is the token's own */
};
struct evp_pkey_st;
enum code jws_read(const char *token, struct arena *arena, struct jws *out, struct err *err);
/* Also accepts another `typ`, such as the "at+jwt" of an OAuth access token (RFC 9068). */
enum code jws_read_as(const char *token, const char *other_type, struct arena *arena, struct jws *out, struct err *err);
enum code jws_claims(const struct jws *jws, struct arena *arena, const struct json **out, struct err *err);
const char *jws_algorithm_name(const struct jws *jws);
bool jws_is_signed_by(const struct jws *jws, struct evp_pkey_st *key);

#endif
