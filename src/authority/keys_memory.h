/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_KEYS_MEMORY_H
#define AUTHORITY_KEYS_MEMORY_H

#include "base/buf.h"

/* For the parent of the key process. Maps memory in which KeyManager "memory" of each child leaves its keys for the
 * next one, so that a restart of the key process loses no key. Also sets key_cipher_piped. Returns that memory. */
struct span keys_memory_share_with_children(void);

#endif
