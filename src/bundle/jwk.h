/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_JWK_H
#define BUNDLE_JWK_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/gojson.h"
#include "ca/ml_dsa.h"

#include <openssl/types.h>
#include <stdbool.h>

/* One entry of `keys` in a bundle document (bundle/jwks.h), as far as a bundle needs it. */
struct jwk {
	const char *use, *kid;
	EVP_PKEY *key; /* NULL: oct, or the ML-DSA key of an x509-svid entry */
	size_t n_certs;
	struct span cert; /* DER, the first of x5c */
};

void jwk_done(struct jwk *jwk);
#define OWN_JWK __attribute__((cleanup(jwk_done))) struct jwk

/* Texts are go-jose's. UNIMPLEMENTED: a type of key or a curve that is not known here; INVALID_ARGUMENT: no such key.
 * `first_only`: of several certificates in x5c the others are not looked at. */
enum code jwk_read(const struct json *entry, bool first_only, struct arena *arena, struct jwk *jwk, struct err *err);

bool jwk_is_ml_dsa(const struct json *entry);

/* A member that is a string, "" if it is absent or null. */
enum code jwk_string(const struct json *entry, const char *name, const char **out, struct err *err);
enum code jwk_not_of_type(const struct json *value, const char *type, struct err *err);

/* Appends the members of a public key to an open JSON object. An empty `kid` is omitted. */
enum code jwk_put(struct buf *out, EVP_PKEY *key, const char *kid, struct err *err);
void jwk_put_ml_dsa(struct buf *out, const struct ml_dsa_key *key, const char *kid);

#endif
