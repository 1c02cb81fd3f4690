/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_PKCS11_KEYS_H
#define AUTHORITY_PKCS11_KEYS_H

#include "authority/pkcs11_token.h"
#include "ca/key.h"

/* The operations on key pairs in a token, for pkcs11_token_run. Their arguments point to nothing of the caller's,
 * because a hung call can return long after the caller has given up.
 *
 * Both objects of a pair have the same CKA_LABEL and CKA_ID. An object whose CKA_ID has another format is never listed,
 * and so never destroyed. */

enum { PKCS11_LABEL_MAX = 128, PKCS11_ORIGIN_LEN = 6 };

/* A CKA_ID. This format is stored in tokens. */
struct pkcs11_key_id {
	uint8_t magic[4];
	uint8_t created_ms[8];             /* Unix time, big-endian */
	uint8_t origin[PKCS11_ORIGIN_LEN]; /* identifies the data directory of the server that generated the key */
	uint8_t random[6];
};

struct pkcs11_key_id pkcs11_key_id_new(const uint8_t origin[PKCS11_ORIGIN_LEN]);
int64_t pkcs11_key_id_created_ms(const struct pkcs11_key_id *id);
bool pkcs11_key_id_equal(const struct pkcs11_key_id *a, const struct pkcs11_key_id *b);

struct pkcs11_key_name {
	char label[PKCS11_LABEL_MAX];
	struct pkcs11_key_id id;
};

struct pkcs11_list {
	char label[PKCS11_LABEL_MAX];
	struct pkcs11_listed_key {
		struct pkcs11_key_id id;
		EVP_PKEY *public_key; /* NULL: one object of the pair is missing or unusable */
	} *keys;                      /* out: the newest first */
	size_t n;
};
pkcs11_operation pkcs11_list;
void pkcs11_list_done(void *list);

/* The private key is sensitive and not extractable, and can only sign. In a TPM, an RSA key can also decrypt. */
struct pkcs11_generate {
	struct pkcs11_key_name name;
	enum key_type type;
	EVP_PKEY *public_key; /* out */
};
pkcs11_operation pkcs11_generate;
void pkcs11_generate_done(void *generate);

/* The signature has the form that struct key_holder describes. */
struct pkcs11_sign {
	struct pkcs11_key_name name;
	enum key_type type;
	uint8_t digest[EVP_MAX_MD_SIZE]; /* SHA-256 for an RSA key */
	size_t digest_len;
	uint8_t signature[SIGNATURE_MAX]; /* out */
	size_t signature_len;
};
pkcs11_operation pkcs11_sign;

/* Takes a struct pkcs11_key_name. Succeeds if the key does not exist. */
pkcs11_operation pkcs11_destroy;

#endif
