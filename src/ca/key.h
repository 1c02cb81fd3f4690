/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_KEY_H
#define CA_KEY_H

#include "base/buf.h"
#include "base/err.h"
#include "base/own.h"
#include "ca/crypto.h"

#include <openssl/evp.h>

#include <stdbool.h>

/* Pairs of keys, and keys that sign. Where a node's are kept is said in ca/key_manager.h. */

OWNABLE(EVP_PKEY, EVP_PKEY_free)

/* --- pairs --- */

enum key_type { KEY_EC_P256, KEY_EC_P384, KEY_RSA_2048, KEY_RSA_4096 };

enum code key_type_parse(const char *text, enum key_type *out,
			 struct err *err); /* "ec-p256" ... as ca_key_type, in any case */
const char *key_type_name(enum key_type type);
/* INVALID_ARGUMENT for a key that is none of these. */
enum code key_type_of(EVP_PKEY *key, enum key_type *out, struct err *err);
/* An RSA key takes seconds, and may not be generated on a loop's thread: see ca/new_pair.h. */
enum code key_generate(enum key_type type, EVP_PKEY **out, struct err *err);
/* The same, but the generation of an RSA key fails soon after `cancelled` returns true. */
typedef bool key_cancelled_fn(void);
enum code key_generate_cancellable(enum key_type type, key_cancelled_fn *cancelled, EVP_PKEY **out, struct err *err);
/* These append DER: a SubjectPublicKeyInfo, and an unencrypted PKCS #8 key, which the caller must wipe. */
enum code key_public_der(EVP_PKEY *key, struct buf *out, struct err *err);
enum code key_private_der(EVP_PKEY *key, struct buf *out, struct err *err);

/* Reads the first private key of a text or a file (ca/pem_file.h). Errors are INVALID_ARGUMENT and quote `name` or
 * `path`. key_load_pem also logs further keys and damaged blocks; in a task it waits for a worker thread. */
enum code key_parse_pem(struct span pem, const char *name, EVP_PKEY **out, struct err *err);
enum code key_load_pem(const char *path, EVP_PKEY **out, struct err *err);

/* RFC 5280 4.2.1.2 method 1: SHA-1 over the content of the subjectPublicKey BIT STRING. */
enum { KEY_ID_SIZE = 20 };
enum code key_subject_key_id(EVP_PKEY *key, uint8_t out[KEY_ID_SIZE], struct err *err);

/* --- keys that sign --- */

/* The public half, and what makes signatures: the private half in this process, or a holder elsewhere, whose answer is waited for.
 * Immutable and shared: any thread may sign with it. */
struct key;

enum { SIGNATURE_MAX = 1024 }; /* RSA with 8192 bits */
enum { KEY_BATCH_MAX = 64 };

/* Of a pair, which it takes a reference of. INVALID_ARGUMENT for one that is not RSA, ECDSA on a NIST curve or Ed25519. */
enum code key_of_pair(EVP_PKEY *pair, struct key **out, struct err *err);

struct key_holder {
	/* The signature of a digest as certificates want it: ECDSA as a SEQUENCE of r and s, RSA PKCS #1 v1.5. `out` has room for
	 * SIGNATURE_MAX. In a task with nothing pinned, maybe in several at once; it waits by task_wait alone, and not for ever.
	 * UNAVAILABLE, DEADLINE_EXCEEDED: another time, or another member of the cluster; the text is for callers.
	 * key_sign turns any other failure into UNAVAILABLE with REASON_KEY_STORE. */
	enum code (*sign)(void *ctx, enum digest digest, struct span hashed, uint8_t *out, size_t *out_len,
			  struct err *err);
	/* For health checks, which must not cost a signature: is it in reach, as far as is known? At once, on any thread. NULL: it is. */
	enum code (*check)(void *ctx, struct err *err);
	void (*release)(void *ctx); /* with the last reference, on any thread */
	void *ctx;
	/* The key process has this instead of `sign`, and its signatures are not verified. `digests` has `n` digests.
	 * The signatures in `out` point into `storage`, which begins empty. */
	enum code (*sign_many)(void *ctx, struct span digests, size_t n, struct buf *storage, struct span *out,
			       struct err *err);
};
/* INVALID_ARGUMENT for a key of no type above; nothing is released then. */
enum code key_held_elsewhere(EVP_PKEY *public_key, const struct key_holder *holder, struct key **out, struct err *err);

struct key *key_ref(const struct key *key);
void key_unref(struct key *key); /* the last one wipes and frees; NULL is fine */
OWNABLE_STRUCT(key, key_unref)

/* Are its signatures waited for? Then only in a task, with no view open, and each may cost money. */
bool key_waits(const struct key *key);
bool key_is_in_key_process(const struct key *key);
/* The holder's word, at once; a private half that is here is in reach. */
enum code key_check(const struct key *key, struct err *err);
EVP_PKEY *key_public(const struct key *key); /* the key's own reference; for what needs the public half */
EVP_PKEY *key_pair(const struct key *key);   /* likewise; NULL: the private half is elsewhere */

struct span key_algorithm(const struct key *key);     /* AlgorithmIdentifier of its signatures in certificates, DER */
const char *key_jws_algorithm(const struct key *key); /* "ES256", "ES384", "RS256"; NULL: not for tokens */

/* As certificates want it; `out` has room for SIGNATURE_MAX. */
enum code key_sign(const struct key *key, struct span data, uint8_t *out, size_t *out_len, struct err *err);
/* The same for a digest. The private key must be in this process, and only one thread may use `key`. */
enum code key_sign_digest(const struct key *key, struct span digest, uint8_t *out, size_t *out_len, struct err *err);
/* Whether key_sign_many is available, and takes at most a few milliseconds. */
bool key_signs_batches(const struct key *key);
/* Up to KEY_BATCH_MAX signatures in one request to the key process. They point into `storage`, which begins empty. */
enum code key_sign_many(const struct key *key, const struct span *data, size_t n, struct buf *storage, struct span *out,
			struct err *err);
/* As JWS wants it: ECDSA as r and s of fixed width one after the other. */
enum code key_sign_jws(const struct key *key, struct span data, uint8_t *out, size_t *out_len, struct err *err);

#endif
