/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_CRYPTO_H
#define CA_CRYPTO_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include <openssl/evp.h>
#include <stdbool.h>

/* Digests that were looked up once. `out` has room for EVP_MAX_MD_SIZE. A failure ends the process (there is no input
 * to blame). */
enum digest { DIGEST_SHA1, DIGEST_SHA256, DIGEST_SHA384, DIGEST_SHA512 };
const EVP_MD *digest_md(enum digest digest);
size_t digest_of(enum digest digest, const void *data, size_t len, uint8_t *out);
const char *digest_hex(enum digest digest, const void *data, size_t len, struct arena *arena);

struct span cert_der(const X509 *cert, struct arena *arena);
int64_t cert_time(const ASN1_TIME *time); /* Unix time in seconds; 0 if the time is malformed */
/* Copies the subject's first attribute of that type, cut to fit. Returns false if the attribute is missing or empty. */
bool cert_subject_text(const X509 *cert, int nid, char *out, size_t size);

bool crypto_is_fips(void); /* the system's configuration restricts OpenSSL to its FIPS provider */

/* Drains OpenSSL's error queue: sets "<fmt>: <its first reason>". */
#define err_crypto(err, code, ...) (err_crypto_text((err), (code), __VA_ARGS__), err_same_code(code)) /* base/err.h */
void err_crypto_text(struct err *err, enum code code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

#endif
