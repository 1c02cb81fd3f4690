/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_MISSING_KEYS_H
#define AUTHORITY_MISSING_KEYS_H

#include "authority/slots.h"

/* At a start, after journal_claim_keys: finds the unexpired authorities that this node would have to replace at once
 * because their keys are missing, and returns the KeyManager's decision (`allow_missing` in ca/key_manager.h).
 * JWT authorities count only with `with_jwt`. */
enum code missing_keys_check(const Pb__Journal *journal, struct key_manager *keys, bool with_jwt, int64_t now_s,
			     struct err *err);

#endif
