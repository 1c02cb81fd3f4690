/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/missing_keys.h"

#include "base/file.h"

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
static void add_missing(const struct census *census, struct missing_keys *out)
{
	for (size_t i = 0; (census->lacks_active || !census->has_key) && i < census->n_missing; i++)
		out->ids[out->n++] = census->missing[i];
}

struct missing_keys missing_keys_find(const Pb__Journal *journal, struct key_manager *keys, bool with_jwt,
				      int64_t now_s)
{
	struct census x509 = { X509_KEY }, jwt = { JWT_KEY };
	struct missing_keys missing = { 0 };

	if (journal == NULL || keys->ops->allow_missing == NULL)
		return missing;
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
	add_missing(&x509, &missing);
	add_missing(&jwt, &missing);
	return missing;
}

/* Each ID in this file stands between two line breaks. */
static const char *abandoned_path(const char *data_dir, struct arena *arena)
{
	return arena_printf(arena, "%s/node/abandoned-authorities", data_dir);
}

enum code missing_keys_abandon(const struct missing_keys *missing, const char *data_dir, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF text = { 0 };

	if (missing->n == 0)
		return CODE_OK;
	buf_puts(&text, "\n");
	for (size_t i = 0; i < missing->n; i++)
		buf_printf(&text, "%s\n", missing->ids[i]);
	return file_replace(abandoned_path(data_dir, arena), (struct span){ text.data, text.len }, NULL, err);
}

enum code missing_keys_check(const struct missing_keys *missing, struct key_manager *keys, const char *data_dir,
			     struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *ids[MISSING_KEYS_MAX], *abandoned = "";
	struct span text;
	size_t n = 0;

	if (missing->n > 0 && file_read(abandoned_path(data_dir, arena), arena, &text, NULL) == CODE_OK)
		abandoned = (const char *)text.data;
	for (size_t i = 0; i < missing->n; i++)
		if (strstr(abandoned, arena_printf(arena, "\n%s\n", missing->ids[i])) == NULL)
			ids[n++] = missing->ids[i];
	return n == 0 ? CODE_OK : keys->ops->allow_missing(keys, ids, n, err);
}
