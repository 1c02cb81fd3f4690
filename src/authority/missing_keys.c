/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/missing_keys.h"

#include "base/file.h"
#include "base/file_later.h"
#include "base/string_list.h"

#include <stdio.h>
#include <string.h>

enum { SLOTS = 2 };

/* The authorities of one kind. */
struct census {
	const char *key_prefix;
	bool is_seen[SLOTS];
	const char *missing[SLOTS];
	size_t n_missing;
	bool lacks_active, has_key, lacks_self_signed;
};

static bool has_key(struct key_manager *keys, const char *prefix, const char *slot, EVP_PKEY *public_key)
{
	OWN_STRUCT(key) key = NULL;
	char id[32];

	snprintf(id, sizeof id, "%s-%s", prefix, slot);
	return keys != NULL && public_key != NULL && key_manager_get(keys, id, &key, NULL) == CODE_OK &&
	       EVP_PKEY_eq(key_public(key), public_key) == 1;
}

struct entry {
	const char *slot, *authority_id;
	Pb__Journal__Status status;
	bool is_expired, is_self_signed;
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
	census->lacks_self_signed |= entry.is_self_signed;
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

	if (journal == NULL)
		return missing;
	for (size_t i = journal->n_x509; i-- > 0;) {
		const Pb__Journal__X509Authority *ca = journal->x509[i];

		count(&x509, keys,
		      (struct entry){ ca->slot, ca->authority_id, ca->status, ca->not_after <= now_s,
				      ca->n_upstream_chain == 0 },
		      key_of_cert(&ca->certificate));
	}
	for (size_t i = with_jwt ? journal->n_jwt : 0; i-- > 0;) {
		const Pb__Journal__JWTAuthority *key = journal->jwt[i];

		count(&jwt, keys, (struct entry){ key->slot, key->authority_id, key->status, key->not_after <= now_s },
		      key_of_public(&key->public_key));
	}
	add_missing(&x509, &missing);
	missing.has_ca = x509.has_key;
	missing.lacks_ca = missing.n > 0;
	missing.is_self_signed = x509.lacks_self_signed;
	add_missing(&jwt, &missing);
	return missing;
}

/* Each ID in such a file stands between two line breaks. */
static const char *record_path(enum missing_keys_record record, const char *data_dir, struct arena *arena)
{
	return arena_printf(arena, "%s/node/%s-authorities", data_dir,
			    record == KEYS_ABANDONED ? "abandoned" : "unchecked");
}

static bool is_recorded(enum missing_keys_record record, const char *data_dir, const char *id)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span text;

	return file_read(record_path(record, data_dir, arena), arena, &text, NULL) == CODE_OK &&
	       strstr((const char *)text.data, arena_printf(arena, "\n%s\n", id)) != NULL;
}

enum code missing_keys_record(const struct missing_keys *missing, enum missing_keys_record record, const char *data_dir,
			      struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF text = { 0 };

	if (missing->n == 0)
		return CODE_OK;
	buf_puts(&text, "\n");
	for (size_t i = 0; i < missing->n; i++)
		buf_printf(&text, "%s\n", missing->ids[i]);
	return file_replace(record_path(record, data_dir, arena), buf_span(&text), NULL, err);
}

static bool locks_out_agents(const struct missing_keys *missing, const struct config *config)
{
	if (config->key_manager->is_volatile || !missing->lacks_ca || missing->has_ca)
		return false;
	return missing->is_self_signed || config->upstream == NULL;
}

static enum code refuse(const struct config *config, const char *const *ids, size_t n, struct arena *arena,
			struct err *err)
{
	const struct key_manager_plugin *plugin = config->key_manager;
	const char *check = plugin->file != NULL ? arena_printf(arena, "check keys_path (%s)", plugin->file)
						 : "check its region, account and key identifier";

	return err_set(err, CODE_FAILED_PRECONDITION,
		       "KeyManager \"%s\" lacks the key of this server's CA, and a new CA would lock out all agents; "
		       "%s, or return to the previous KeyManager; if the key is lost, set abandon_authorities = "
		       "[\"%s\"] in the server block, and give each agent a new bootstrap bundle "
		       "(docs/deploy/key-storage.md)",
		       plugin->name, check, strings_join(arena, ids, n, "\", \""));
}

enum code missing_keys_note_store(const struct missing_keys *missing, const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/node/volatile-keys", config->data_dir);
	struct span ignored;
	bool were_volatile = file_read(path, arena, &ignored, NULL) == CODE_OK;

	if (config->key_manager->is_volatile && !were_volatile)
		file_replace(path, (struct span){ (const uint8_t *)"\n", 1 }, NULL, NULL); /* it only saves a refusal */
	if (config->key_manager->is_volatile || !were_volatile)
		return CODE_OK;
	TRY(missing_keys_record(missing, KEYS_UNCHECKED, config->data_dir, err));
	file_remove_later(path);
	return CODE_OK;
}

/* The consent names the authority, so it cannot cover a later loss if it stays in the configuration. */
static bool has_consent(const struct key_manager *keys, const struct config *config, const char *id)
{
	return strings_have(&config->abandon_authorities, id) || is_recorded(KEYS_ABANDONED, config->data_dir, id) ||
	       (keys->ops->allow_missing == NULL && is_recorded(KEYS_UNCHECKED, config->data_dir, id));
}

enum code missing_keys_check(const struct missing_keys *missing, struct key_manager *keys, const struct config *config,
			     bool others_sign, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *ids[MISSING_KEYS_MAX];
	size_t n = 0;

	for (size_t i = 0; i < missing->n; i++)
		if (!has_consent(keys, config, missing->ids[i]))
			ids[n++] = missing->ids[i];
	if (n == 0)
		return CODE_OK;
	if (keys->ops->allow_missing != NULL)
		return keys->ops->allow_missing(keys, ids, n, err);
	return others_sign || !locks_out_agents(missing, config) ? CODE_OK : refuse(config, ids, n, arena, err);
}
