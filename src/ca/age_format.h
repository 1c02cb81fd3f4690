/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_AGE_FORMAT_H
#define CA_AGE_FORMAT_H

#include "ca/age.h"

/* What the writer and the reader of the age format share: its constants and its key derivations.
 *
 *   age-encryption.org/v1
 *   -> X25519 SHARE          one stanza for each recipient: an ephemeral public key,
 *   BODY                     and the file key, encrypted with a key that is derived from the shared secret
 *   --- MAC                  of the header up to and including "---"
 *   nonce[16] chunk...       each chunk has 64 KiB of data (the last one may have less) and a tag
 *
 * The functions return false if OpenSSL fails or, in age_open, if the tag is wrong. */

#define AGE_VERSION_LINE "age-encryption.org/v1"

enum { AGE_FILE_KEY_LEN = 16, AGE_NONCE_LEN = 16, AGE_TAG_LEN = 16, AGE_MAC_LEN = 32, AGE_CHUNK = 64 << 10 };
enum { AGE_HEADER_MAX = 64 << 10 }; /* room for 668 recipients */

/* The key that encrypts the file key in a stanza. */
bool age_wrap_key(const uint8_t secret[AGE_KEY_LEN], const struct age_recipient *share,
		  const struct age_recipient *recipient, uint8_t out[AGE_KEY_LEN]);
bool age_header_mac(const uint8_t file_key[AGE_FILE_KEY_LEN], struct span header, uint8_t out[AGE_MAC_LEN]);
bool age_payload_key(const uint8_t file_key[AGE_FILE_KEY_LEN], const uint8_t nonce[AGE_NONCE_LEN],
		     uint8_t out[AGE_KEY_LEN]);

/* ChaCha20-Poly1305 with the nonce of a chunk. A stanza uses the nonce of chunk 0 that is not the last one. The
 * encrypted form is AGE_TAG_LEN bytes longer. */
bool age_seal(const uint8_t key[AGE_KEY_LEN], uint64_t chunk, bool last, struct span plain, uint8_t *out);
bool age_open(const uint8_t key[AGE_KEY_LEN], uint64_t chunk, bool last, struct span sealed, uint8_t *out);

#endif
