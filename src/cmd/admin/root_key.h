/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_ROOT_KEY_H
#define CMD_ADMIN_ROOT_KEY_H

#include "base/arena.h"
#include "ca/key.h"

/* Key files that may have a passphrase, in the formats of OpenSSL. A server never reads such a file. In all functions,
 * an empty passphrase means that there is none. */

/* Appends the first line of the file to `out`, which the caller must wipe. Fails if that line is not a passphrase that
 * `openssl -passin file:` would also accept. */
enum code root_key_read_passphrase(const char *path, struct buf *out, struct err *err);

/* Appends the key as PKCS #8 in PEM. The caller must wipe `out`. */
enum code root_key_encode(EVP_PKEY *key, struct span passphrase, struct buf *out, struct err *err);

/* Reads the first private key of a file. An unencrypted key is accepted even if there is a passphrase. */
enum code root_key_load(const char *path, struct span passphrase, EVP_PKEY **out, struct err *err);

#endif
