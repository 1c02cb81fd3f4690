/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_KEY_CIPHER_H
#define CA_KEY_CIPHER_H

#include "ca/age_key.h"
#include "ca/keyfile.h"

/* The server's key files (ca/keyfile.h), with optional encryption. An encrypted key file is the usual text in the age
 * format. The server reads and writes every file with CA or JWT keys through this module. All functions block. */

/* The settings of KeyManager "disk". At most one of `key_file` and `credential` is set. */
struct key_encryption {
	const char *key_file;   /* the path of an age identity file */
	const char *credential; /* the name of a systemd credential with such a file */
	bool decrypt_only;      /* files are written without encryption */
};

/* The zero value has no key. It reads and writes only unencrypted files. */
struct key_cipher {
	struct age_identities identities; /* each one decrypts, and the first one encrypts */
	char *path;                       /* of the identity file; NULL: there is none */
	bool encrypts;
};

/* A pipe can be read only once. So key processes leave its keys for their successors in this memory, if it is set. */
extern struct piped_identities {
	struct age_identity items[AGE_IDENTITIES_MAX];
	_Atomic size_t n;
} *key_cipher_piped;

/* Loads the identity file, if `settings` (which may be NULL) names one. NOT_FOUND: the credential is not available. */
enum code key_cipher_open(const struct key_encryption *settings, struct key_cipher *out, struct err *err);
void key_cipher_done(struct key_cipher *cipher);
#define OWN_KEY_CIPHER __attribute__((cleanup(key_cipher_done))) struct key_cipher

/* Like key_file_read, for an encrypted or an unencrypted file. UNAUTHENTICATED: the file is encrypted, and the cipher
 * has no key. PERMISSION_DENIED: no key matches. DATA_LOSS: the encrypted file is damaged. */
enum code key_cipher_read(const struct key_cipher *cipher, const char *path, struct key_table *out, struct err *err);

/* Like key_file_write. Encrypted content is decrypted again and compared before it replaces the file. */
enum code key_cipher_write(const struct key_cipher *cipher, const char *path, const struct key_table *table,
			   struct err *err);

/* The same two for the exact text of a key file, which the caller must wipe. A missing file has an empty text. */
enum code key_cipher_read_text(const struct key_cipher *cipher, const char *path, struct buf *out, struct err *err);
enum code key_cipher_write_text(const struct key_cipher *cipher, const char *path, struct span text, struct err *err);

/* Rewrites the file with the same text, unless it is missing or already stored as the cipher writes it. Removes the
 * temporary file of an interrupted write. After an error or a crash, the file is either the old one or the new one.
 * Does nothing if the cipher has no key. */
enum code key_cipher_convert(const struct key_cipher *cipher, const char *path, struct err *err);

#endif
