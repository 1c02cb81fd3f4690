/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_KEY_CHOICE_H
#define AUTHORITY_KEY_CHOICE_H

#include "authority/slots.h"
#include "config/config.h"

/* Chooses the type of every new CA key and JWT key. The server's own SVID gets the type of a new CA key.
 *
 * 1. The configured type. As in SPIRE, ca_key_type also applies to JWT keys unless jwt_key_type is set.
 * 2. The type of the node's active key, or else of its newest key.
 * 3. The same among all journals. This applies to a node that has joined, or was restored or imported without keys.
 * 4. For a JWT key, the type of a new CA key. For a CA key, P-256.
 *
 * `own` is the node's journal, and may be NULL. */
enum key_type key_choice(const struct config *config, enum authority_kind kind, const Pb__Journal *own,
			 Pb__Journal *const *all, size_t n);

#endif
