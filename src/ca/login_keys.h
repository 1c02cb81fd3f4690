/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_LOGIN_KEYS_H
#define CA_LOGIN_KEYS_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include <openssl/x509.h>
#include <stdbool.h>

/* The keys of a login (docs/design/logins.md). None of them depends on a CA.
 *
 *   token secret   is only in the login token. The next two keys are derived from it.
 *   token key      Ed25519. It signs the claim with which a client redeems the token. The cluster has the public half.
 *   proof key      HMAC-SHA256. The client and the cluster share it, and it authenticates the trust bundle to the
 *                  client. The token has one, and the client chooses a new one for the login.
 *   client key     ECDSA. It never leaves the client, and authenticates the client in TLS. The cluster has its hash.
 */

enum { LOGIN_KEY_LEN = 32, LOGIN_NONCE_LEN = 16, LOGIN_SIGNATURE_LEN = 64, LOGIN_ID_LEN = 12, LOGIN_NAME_LEN_MAX = 63 };

bool login_is_id(const char *text);   /* LOGIN_ID_LEN lowercase hex digits */
bool login_is_name(const char *text); /* of a login or a context; safe as a file name */
#define LOGIN_NAME_RULE "1 to 63 letters, digits and the characters . _ @ -, beginning with a letter or a digit"

struct login_token_keys {
	uint8_t private_key[LOGIN_KEY_LEN], public_key[LOGIN_KEY_LEN], proof_key[LOGIN_KEY_LEN];
};
enum code login_token_keys(const uint8_t secret[LOGIN_KEY_LEN], struct login_token_keys *out, struct err *err);

enum code login_sign_claim(const struct login_token_keys *keys, struct span claim, uint8_t out[LOGIN_SIGNATURE_LEN],
			   struct err *err);
bool login_claim_is_signed(struct span public_key, struct span claim, struct span signature);

/* The two directions have different proofs, so neither can be replayed as the other. */
enum login_side { LOGIN_CLIENT, LOGIN_SERVER };
void login_prove(enum login_side side, const uint8_t key[LOGIN_KEY_LEN], const uint8_t nonce[LOGIN_NONCE_LEN],
		 struct span message, uint8_t out[LOGIN_KEY_LEN]);
/* False also if a span has the wrong length. */
bool login_is_proven(enum login_side side, struct span key, struct span nonce, struct span message, struct span proof);

enum code login_key_hash(EVP_PKEY *key, uint8_t out[LOGIN_KEY_LEN], struct err *err);
/* Appends the self-signed certificate that carries the client key and the login's ID into a TLS handshake. */
enum code login_certificate(EVP_PKEY *key, const char *id, struct buf *out, struct err *err);
/* The ID in such a certificate, or NULL for any other certificate. */
const char *login_certificate_id(X509 *cert, struct arena *arena);

#endif
