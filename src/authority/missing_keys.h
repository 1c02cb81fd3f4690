/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_MISSING_KEYS_H
#define AUTHORITY_MISSING_KEYS_H

#include "authority/slots.h"

enum { MISSING_KEYS_MAX = 4 }; /* two slots for each kind of authority */

/* The unexpired authorities that a node would have to replace at once because their keys are missing. */
struct missing_keys {
	const char *ids[MISSING_KEYS_MAX]; /* borrowed from the journal */
	size_t n;
};

/* Call it after journal_claim_keys. Finds nothing without a journal, or if the KeyManager has no `allow_missing`
 * (ca/key_manager.h). JWT authorities count only with `with_jwt`. */
struct missing_keys missing_keys_find(const Pb__Journal *journal, struct key_manager *keys, bool with_jwt,
				      int64_t now_s);

/* For a restore: records in the new data directory that the server may replace these authorities. */
enum code missing_keys_abandon(const struct missing_keys *missing, const char *data_dir, struct err *err);

/* At a start: returns the KeyManager's decision about the authorities that no restore has abandoned. */
enum code missing_keys_check(const struct missing_keys *missing, struct key_manager *keys, const char *data_dir,
			     struct err *err);

#endif
