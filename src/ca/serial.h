/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_SERIAL_H
#define CA_SERIAL_H

#include "base/buf.h"

#include <stdbool.h>
#include <stdint.h>

/* Serial numbers of SVIDs. The state knows an agent's SVID by its serial number alone, so that number says what else
 * has to be known of it: whose authority has signed, and for which key. Who holds a CA's key cannot make another SVID
 * of the same number for a key of his own. What was signed before this was so, or by a member of an older version, has
 * a number by chance: it says neither.
 *
 *   2 bytes   the first ones of the authority's key id
 *   2 bytes   a counter, or a tag that the issuer chooses
 *   12 bytes  of the SHA-256 over those four, notBefore and the SHA-256 of the SubjectPublicKeyInfo */
enum { SERIAL_LEN = 16, SERIAL_KEY_LEN = 32 };

/* `tag` 0 selects the counter. */
void serial_make(const char *authority_id, uint16_t tag, int64_t not_before_s, struct span spki,
		 uint8_t out[SERIAL_LEN]);

bool serial_of_certificate(struct span der, uint8_t out[SERIAL_LEN]); /* false: malformed, or a longer number */

/* These take a serial number in decimal, as the state has it. */
bool serial_has_tag(const char *serial, uint16_t tag);
bool serial_is_for(const char *serial, int64_t not_before_s, struct span spki);
/* The same, with the SHA-256 of the SubjectPublicKeyInfo. */
bool serial_is_for_digest(const char *serial, int64_t not_before_s, const uint8_t key[SERIAL_KEY_LEN]);
bool serial_is_by(const char *serial, const char *authority_id); /* once in 65,536 times of another one, too */

#endif
