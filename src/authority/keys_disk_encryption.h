/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_KEYS_DISK_ENCRYPTION_H
#define AUTHORITY_KEYS_DISK_ENCRYPTION_H

#include "ca/key_cipher.h"
#include "config/config.h"

/* The parts of KeyManager "disk" that only matter with an encryption key. */

#define FOREIGN_FILE_STAYS_PLAIN                                                                                       \
	"Another server's key file stays unencrypted, because this server never modifies it; delete the file when no " \
	"server needs it"

/* Validates the settings, and opens no file. `encrypt` is true if the configuration says encrypt = true. */
enum code disk_encryption_check(const struct key_encryption *settings, bool encrypt, struct err *err);

/* Like key_cipher_open. Warns if the key is stored with the files that it protects, or also decrypts backups. */
enum code disk_encryption_open(const struct config *config, const char *keys_path,
			       const struct key_encryption *settings, struct key_cipher *out, struct err *err);

/* The same for `validate`. If only the server may be able to read the key, warns, sets *hidden and returns OK. */
enum code disk_encryption_look(const struct config *config, const char *keys_path,
			       const struct key_encryption *settings, struct key_cipher *out, bool *hidden,
			       struct err *err);

/* Converts the copies of keys that an import or a removal from the cluster has left. Warns of files at and next to
 * keys_path that another server may use, and does not change them. `own` is the file that this server writes. The
 * server needs none of the others, so a failure is a warning. */
void disk_encryption_convert_copies(const struct key_cipher *cipher, const char *data_dir, const char *keys_path,
				    const char *own);

#endif
