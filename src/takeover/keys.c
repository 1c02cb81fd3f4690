/* SPDX-License-Identifier: Apache-2.0 */
/* No private key is ever overwritten without a copy. */
#include "takeover/keys.h"

#include "authority/slots.h"
#include "base/secret.h"
#include "base/task.h"
#include "takeover/publish.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* --- a KeyManager that is a program --- */

struct use {
	keys_use_fn *use;
	void *ctx;
	struct key_manager *manager;
	const Pb__Journal *published; /* has the names of the keys from an earlier -publish */
	enum code code;
	struct err *err;
};

static void run_use(void *arg)
{
	struct use *u = arg;

	u->code = u->manager == NULL ? CODE_OK : journal_claim_keys(u->published, u->manager, "", u->err);
	if (u->code == CODE_OK)
		u->code = u->use(u->ctx, u->manager, u->err);
	loop_stop(loop_self());
}

enum code keys_with_manager(const struct config *config, keys_use_fn *use, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct use u = { .use = use, .ctx = ctx, .published = published_journal(config->data_dir, arena), .err = err };
	struct loop *loop;

	if (config->key_manager->external)
		TRY(config->key_manager->open(config, config->key_manager->keys, &u.manager, err));
	loop = loop_new("keys");
	if (task_spawn(loop, "keys", run_use, &u) == NULL)
		out_of_memory(0);
	loop_run(loop);
	loop_free(loop);
	key_manager_close(u.manager);
	return u.code;
}

static enum code ask_manager(void *ctx, struct key_manager *manager, struct err *err __attribute__((unused)))
{
	struct keys *keys = ctx;

	for (size_t i = 0; i < KEY_SLOTS; i++) {
		OWN_STRUCT(key) spires = NULL;
		OWN_STRUCT(key) ours = NULL;

		if (manager->ops->get_spires(manager, key_slot_name(i), &spires, NULL) == CODE_OK)
			key_table_put(&keys->spires, key_slot_name(i), key_public(spires), true);
		if (key_manager_get(manager, key_slot_name(i), &ours, NULL) == CODE_OK)
			key_table_put(&keys->ours, key_slot_name(i), key_public(ours), true);
	}
	return CODE_OK;
}

/* --- finding --- */

enum code keys_read(const struct config *config, const char *file, struct arena *arena, struct keys *out, struct err *err)
{
	const struct key_manager_plugin *manager = config->key_manager;

	if (manager->external && file != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "KeyManager \"%s\" cannot import keys from a file; omit -keys and use -publish",
			       manager->name);
	file = file != NULL ? file : manager->file;
	out->place = file != NULL ? file : arena_printf(arena, "KeyManager \"%s\"", manager->name);
	if (manager->external)
		return keys_with_manager(config, ask_manager, out, err);
	TRY(key_cipher_open(manager->encryption, &out->cipher, err));
	if (file != NULL && key_cipher_read(&out->cipher, file, &out->spires, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "cannot read the keys in \"%s\"", file);
	return key_cipher_read(&out->cipher, arena_printf(arena, "%s/" KEY_FILE_OF_TAKEOVER, config->data_dir),
			       &out->ours, err);
}

void keys_done(struct keys *keys)
{
	key_table_done(&keys->spires);
	key_table_done(&keys->ours);
	key_cipher_done(&keys->cipher);
}

static bool has(const struct key_table *table, const char *kind, const char *slot, const EVP_PKEY *key)
{
	OWN_BUF id = { 0 };
	const struct key_entry *entry;

	buf_printf(&id, "%s-%s", kind, slot);
	entry = key_table_find(table, buf_text(&id));
	return entry != NULL && key != NULL && EVP_PKEY_eq(entry->key, key) == 1;
}

bool keys_have_ca(const struct key_table *table, const Pb__Journal__X509Authority *ca)
{
	OWN(EVP_PKEY) key = key_of_cert(&ca->certificate);

	return has(table, X509_KEY, ca->slot, key);
}

bool keys_have_jwt(const struct key_table *table, const Pb__Journal__JWTAuthority *jwt)
{
	OWN(EVP_PKEY) key = key_of_public(&jwt->public_key);

	return has(table, JWT_KEY, jwt->slot, key);
}

/* --- moving --- */

static enum code keep_copy(const struct key_cipher *cipher, const char *path, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *copy = arena_printf(arena, "%s.spire", path);
	OWN_SECRET now = { 0 };

	TRY(key_cipher_read_text(cipher, path, &now, err));
	for (int n = 2; access(copy, F_OK) == 0; n++) {
		OWN_SECRET kept = { 0 };

		if (key_cipher_read_text(cipher, copy, &kept, NULL) == CODE_OK && kept.len == now.len &&
		    memcmp(kept.data, now.data, now.len) == 0)
			return key_cipher_convert(cipher, copy, err);
		copy = arena_printf(arena, "%s.spire.%d", path, n);
	}
	return key_cipher_write_text(cipher, copy, buf_span(&now), err);
}

static bool are_same(const struct key_table *a, const struct key_table *b)
{
	bool same = a->n == b->n;

	for (size_t i = 0; same && i < a->n; i++)
		same = strcmp(a->entries[i].id, b->entries[i].id) == 0 && EVP_PKEY_eq(a->entries[i].key, b->entries[i].key) == 1;
	return same;
}

/* `cipher` writes the copy, and `target` writes the file. */
static enum code install(const struct key_cipher *cipher, const struct key_cipher *target, const char *path,
			 const struct key_table *table, struct err *err)
{
	OWN_KEY_TABLE now = { 0 };

	TRY(key_cipher_read(cipher, path, &now, err));
	if (now.there)
		TRY(keep_copy(cipher, path, err));
	/* An unchanged file stays unencrypted until the first start, so that SPIRE can start after a failed import. */
	return are_same(&now, table) ? CODE_OK : key_cipher_write(target, path, table, err);
}

enum code keys_install(const struct config *config, const struct key_table *table, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = config->key_manager->file;
	OWN_KEY_CIPHER cipher = { 0 };

	if (config->key_manager->external)
		return CODE_OK; /* they have never left it */
	TRY(key_cipher_open(config->key_manager->encryption, &cipher, err));
	if (path == NULL)
		return key_cipher_write(&cipher, arena_printf(arena, "%s/" KEY_FILE_OF_TAKEOVER, config->data_dir),
					table, err);
	return install(&cipher, &cipher, path, table, err);
}

enum code keys_install_for_spire(const struct config *config, const struct keys *keys, struct err *err)
{
	struct key_cipher decrypting = keys->cipher; /* shares the identities */

	decrypting.encrypts = false;
	TRY(install(&keys->cipher, &decrypting, config->key_manager->file, &keys->spires, err));
	return key_cipher_convert(&decrypting, config->key_manager->file, err);
}

/* Takes `wanted` over. -> whether it has been put there. */
static bool gather(struct key_table *to, const struct key_table *from, const char *kind, const char *slot, EVP_PKEY *wanted)
{
	OWN(EVP_PKEY) key = wanted;
	OWN_BUF id = { 0 };

	buf_printf(&id, "%s-%s", kind, slot);
	for (size_t i = 0; key != NULL && i < from->n; i++)
		if (EVP_PKEY_eq(from->entries[i].key, key) == 1 && !has(to, kind, slot, key)) {
			key_table_put(to, buf_text(&id), from->entries[i].key, true);
			return true;
		}
	return false;
}

enum code keys_gather(const struct config *config, const char *node, const Pb__Journal *journal, struct keys *keys, bool *changed,
		      struct err *err)
{
	__attribute__((cleanup(key_table_done))) struct key_table own = { 0 };
	const char *path = config->key_manager->file;
	char *beside;
	enum code rc;

	*changed = false;
	if (path == NULL)
		return CODE_OK;
	beside = key_file_beside(path, node);
	rc = key_cipher_read(&keys->cipher, access(beside, F_OK) == 0 ? beside : path, &own, err);
	free(beside);
	for (size_t i = 0; i < journal->n_x509; i++)
		if (journal->x509[i]->status != PB__JOURNAL__STATUS__OLD)
			*changed |= gather(&keys->spires, &own, X509_KEY, journal->x509[i]->slot, key_of_cert(&journal->x509[i]->certificate));
	for (size_t i = 0; i < journal->n_jwt; i++)
		if (journal->jwt[i]->status != PB__JOURNAL__STATUS__OLD)
			*changed |= gather(&keys->spires, &own, JWT_KEY, journal->jwt[i]->slot, key_of_public(&journal->jwt[i]->public_key));
	return rc;
}
