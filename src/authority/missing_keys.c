/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/missing_keys.h"

#include <stdio.h>
#include <string.h>

enum { SLOTS = 2 };

/* The authorities of one kind. */
struct census {
	const char *key_prefix;
	bool is_seen[SLOTS];
	const char *missing[SLOTS];
	size_t n_missing;
	bool lacks_active, has_key;
};

static bool has_key(struct key_manager *keys, const char *prefix, const char *slot, EVP_PKEY *public_key)
{
	OWN_STRUCT(key) key = NULL;
	char id[32];

	snprintf(id, sizeof id, "%s-%s", prefix, slot);
	return public_key != NULL && key_manager_get(keys, id, &key, NULL) == CODE_OK &&
	       EVP_PKEY_eq(key_public(key), public_key) == 1;
}

struct entry {
	const char *slot, *authority_id;
	Pb__Journal__Status status;
	bool is_expired;
};

/* Call it for the newest entry first, because only the newest entry of a slot counts. Frees `public_key`. */
static void count(struct census *census, struct key_manager *keys, struct entry entry, EVP_PKEY *public_key)
{
	OWN(EVP_PKEY) wanted = public_key;
	bool *is_seen = &census->is_seen[strcmp(entry.slot, "A") != 0];

	if (*is_seen)
		return;
	*is_seen = true;
	if (entry.status == PB__JOURNAL__STATUS__OLD || entry.is_expired)
		return;
	if (has_key(keys, census->key_prefix, entry.slot, wanted)) {
		census->has_key = true;
		return;
	}
	census->missing[census->n_missing++] = entry.authority_id;
	census->lacks_active |= entry.status == PB__JOURNAL__STATUS__ACTIVE;
}

/* A prepared authority can be prepared again without harm while the active one still signs. */
static void add_missing(const struct census *census, const char **ids, size_t *n)
{
	for (size_t i = 0; (census->lacks_active || !census->has_key) && i < census->n_missing; i++)
		ids[(*n)++] = census->missing[i];
}

enum code missing_keys_check(const Pb__Journal *journal, struct key_manager *keys, bool with_jwt, int64_t now_s,
			     struct err *err)
{
	struct census x509 = { X509_KEY }, jwt = { JWT_KEY };
	const char *ids[2 * SLOTS];
	size_t n = 0;

	if (keys->ops->allow_missing == NULL)
		return CODE_OK;
	for (size_t i = journal->n_x509; i-- > 0;) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		count(&x509, keys, (struct entry){ ca->slot, ca->authority_id, ca->status, ca->not_after <= now_s },
		      key_of_cert(&ca->certificate));
	}
	for (size_t i = with_jwt ? journal->n_jwt : 0; i-- > 0;) {
		const Pb__Journal__JWTAuthority *key = journal->jwt[i];

		count(&jwt, keys, (struct entry){ key->slot, key->authority_id, key->status, key->not_after <= now_s },
		      key_of_public(&key->public_key));
	}
	add_missing(&x509, ids, &n);
	add_missing(&jwt, ids, &n);
	return n == 0 ? CODE_OK : keys->ops->allow_missing(keys, ids, n, err);
}
