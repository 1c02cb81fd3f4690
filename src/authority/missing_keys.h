/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_MISSING_KEYS_H
#define AUTHORITY_MISSING_KEYS_H

#include "authority/slots.h"
#include "config/config.h"

enum { MISSING_KEYS_MAX = 4 }; /* two slots for each kind of authority */

/* The unexpired authorities that a node would have to replace at once because their keys are missing. */
struct missing_keys {
	const char *ids[MISSING_KEYS_MAX]; /* borrowed from the journal */
	size_t n;
	bool has_ca;         /* another unexpired CA of this node still has its key */
	bool lacks_ca;       /* one of the IDs is a CA */
	bool is_self_signed; /* one of these CAs */
};

/* Call it after journal_claim_keys. With `keys` NULL, all keys count as missing. Finds nothing without a journal. JWT
 * authorities count only with `with_jwt`. */
struct missing_keys missing_keys_find(const Pb__Journal *journal, struct key_manager *keys, bool with_jwt,
				      int64_t now_s);

/* For a restore: records in the new data directory that the server may replace these authorities. */
enum missing_keys_record {
	KEYS_ABANDONED,
	KEYS_UNCHECKED, /* after a restore without -config, or KeyManager "memory"; does not count for an HSM */
};
enum code missing_keys_record(const struct missing_keys *missing, enum missing_keys_record record, const char *data_dir,
			      struct err *err);

/* At a start, before missing_keys_check: remembers whether the keys are volatile. After KeyManager "memory", the keys
 * are gone whatever the next KeyManager is, so they are recorded as KEYS_UNCHECKED. */
enum code missing_keys_note_store(const struct missing_keys *missing, const struct config *config, struct err *err);

/* At a start: may the server replace these authorities? A wrong key store must not lock out agents, or cost the CA for
 * good. So the server replaces its last CA only below an upstream CA, or if `others_sign` until agents know the new
 * one, or with the consent of a restore or of abandon_authorities. Otherwise FAILED_PRECONDITION. */
enum code missing_keys_check(const struct missing_keys *missing, struct key_manager *keys, const struct config *config,
			     bool others_sign, struct err *err);

#endif
