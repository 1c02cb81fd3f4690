/* SPDX-License-Identifier: Apache-2.0 */
/* KeyManager "pkcs11": the private keys are generated in an HSM and never leave it (docs/deploy/hsm.md).
 *
 * A key has the label PREFIX:NODE:SLOT. A slot can have several keys in the token, and the journal's public key decides
 * which one is current. So no object is ever renamed, and a crash between two steps leaves only an extra key.
 *
 * Extra keys are destroyed after `noted`, when the state has this process's journal. A key that another data directory
 * generated is kept until its authority must have expired: this node may have been restored from an older backup, and
 * a newer backup, or the original server, may still need that key. */
#include "authority/keys_pkcs11.h"

#include "authority/pkcs11_keys.h"
#include "authority/pkcs11_workers.h"
#include "authority/slots.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/file_later.h"
#include "base/list.h"
#include "base/offload.h"
#include "base/rand.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
	SIGN_MS = 10 * 1000,
	MANAGE_MS = 30 * 1000,
	GENERATE_RSA_MS = 5 * 60 * 1000, /* a small HSM needs minutes for an RSA key of 4096 bits */
	GRACE_S = 30 * 24 * 3600,        /* beyond ca_ttl, for the keys of another data directory */
	SPARES = 2,                      /* the extra keys of a slot that survive a failed rotation */
};

struct slot_key {
	struct key *key;         /* NULL: none */
	struct pkcs11_key_id id; /* all zeros if the key came from a file */
};

struct key_slot {
	char label[PKCS11_LABEL_MAX];
	struct slot_key current, prepared;
};

/* Only the rotation's task changes a manager. */
struct hsm {
	struct key_manager manager;
	const struct config *config;
	const struct pkcs11_config *own;
	struct pkcs11_workers *workers;
	pthread_mutex_t lock; /* for the `current` keys */
	struct key_slot slots[KEY_SLOTS];
	struct pkcs11_key_id last_id; /* of the last key that this data directory began to generate */
	struct buf imported_path;     /* the keys from an import or a restore; empty if there are none */
};

static struct hsm *hsm_of(struct key_manager *manager)
{
	return LIST_ITEM(manager, struct hsm, manager);
}

static struct key_slot *find_slot(struct hsm *hsm, const char *id)
{
	for (size_t i = 0; i < KEY_SLOTS; i++)
		if (strcmp(key_slot_name(i), id) == 0)
			return &hsm->slots[i];
	return NULL;
}

static struct pkcs11_key_name name_of(const struct key_slot *slot, const struct pkcs11_key_id *id)
{
	struct pkcs11_key_name name = { .id = *id };

	memcpy(name.label, slot->label, sizeof name.label);
	return name;
}

/* Every refusal becomes UNAVAILABLE, because another member may be able to sign. */
static enum code call_token(struct pkcs11_workers *workers, struct pkcs11_call call, struct err *err)
{
	enum code rc = pkcs11_workers_call(workers, &call, err);

	if (rc == CODE_FAILED_PRECONDITION)
		rc = CODE_UNAVAILABLE;
	return rc == CODE_OK ? CODE_OK : err_wrap(err, rc, "keymanager(pkcs11)");
}

/* --- one key --- */

struct signer {
	struct pkcs11_workers *workers;
	struct pkcs11_key_name name;
	enum key_type type;
	_Atomic int64_t logged_ms;
};

/* In a cluster another member signs instead, so no failed request would show the cause. */
static void log_failure(struct signer *signer, const struct err *err)
{
	int64_t before_ms = signer->logged_ms, logged_ms = before_ms;

	if (log_is_due(&logged_ms, 60 * 1000) &&
	    atomic_compare_exchange_strong(&signer->logged_ms, &before_ms, logged_ms))
		log_error("The PKCS #11 token failed to sign", PKCS11_SUBSYSTEM, KV("label", signer->name.label),
			  KV("error", err->text));
}

static enum code sign(void *ctx, enum digest digest __attribute__((unused)), struct span hashed, uint8_t *out,
		      size_t *out_len, struct err *err)
{
	struct signer *signer = ctx;
	struct pkcs11_sign request = { .name = signer->name, .type = signer->type, .digest_len = hashed.len };
	const struct pkcs11_call call = { pkcs11_sign, &request, sizeof request,
					  .timeout_ms = fault_number("pkcs11.sign_ms", SIGN_MS) };
	enum code rc;

	assert(hashed.len <= sizeof request.digest);
	memcpy(request.digest, hashed.data, hashed.len);
	rc = call_token(signer->workers, call, err);
	if (rc == CODE_UNAVAILABLE && err != NULL)
		log_failure(signer, err);
	TRY(rc);
	memcpy(out, request.signature, request.signature_len);
	*out_len = request.signature_len;
	return CODE_OK;
}

static enum code token_key(struct hsm *hsm, const struct key_slot *slot, const struct pkcs11_key_id *id,
			   EVP_PKEY *public_key, struct slot_key *out, struct err *err)
{
	struct signer signer = { .workers = hsm->workers, .name = name_of(slot, id) };
	struct key_holder holder = { .sign = sign, .release = free };
	enum code rc;

	TRY(key_type_of(public_key, &signer.type, err));
	holder.ctx = xmemdup(&signer, sizeof signer);
	rc = key_held_elsewhere(public_key, &holder, &out->key, err);
	if (rc == CODE_OK)
		out->id = *id;
	else
		free(holder.ctx);
	return rc;
}

#define OWN_LIST __attribute__((cleanup(pkcs11_list_done))) struct pkcs11_list

static enum code list_slot(struct hsm *hsm, const struct key_slot *slot, struct pkcs11_list *out, struct err *err)
{
	memcpy(out->label, slot->label, sizeof out->label);
	return call_token(hsm->workers,
			  (struct pkcs11_call){ pkcs11_list, out, sizeof *out, pkcs11_list_done, MANAGE_MS }, err);
}

/* --- finding the keys at a start --- */

/* The encryption key is needed only for as long as the file exists. */
static enum code read_key_file(const struct pkcs11_config *own, const char *path, struct key_table *out,
			       struct err *err)
{
	OWN_KEY_CIPHER cipher = { 0 };

	if (access(path, F_OK) != 0 && errno == ENOENT)
		return CODE_OK;
	TRY(key_cipher_open(&own->encryption, &cipher, err));
	return key_cipher_read(&cipher, path, out, err);
}

enum code keys_pkcs11_read_previous(const struct pkcs11_config *own, const char *node, struct key_table *out,
				    struct err *err)
{
	char *beside;
	enum code rc;

	if (own->previous_keys_path == NULL)
		return CODE_OK;
	beside = key_file_beside(own->previous_keys_path, node);
	rc = read_key_file(own, access(beside, F_OK) == 0 ? beside : own->previous_keys_path, out, err);
	free(beside);
	return rc == CODE_OK ? CODE_OK : err_wrap(err, rc, "keymanager(pkcs11): cannot read previous_keys_path");
}

enum code keys_pkcs11_restore(const struct config *config, const void *own, const struct key_table *backup,
			      struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/" KEY_FILE_OF_TAKEOVER, config->data_dir);
	OWN_KEY_CIPHER cipher = { 0 };
	OWN_KEY_TABLE table = { 0 };

	TRY(key_cipher_open(&((const struct pkcs11_config *)own)->encryption, &cipher, err));
	TRY(key_cipher_read(&cipher, path, &table, err));
	TRY(key_table_merge(&table, backup, err));
	return key_cipher_write(&cipher, path, &table, err);
}

/* The keys of KeyManager "disk", and those of an import or a restore. */
struct key_files {
	struct hsm *hsm;
	const char *node;
	struct key_table tables[2];
};

static void key_files_done(struct key_files *files)
{
	key_table_done(&files->tables[0]);
	key_table_done(&files->tables[1]);
}

/* On a worker thread, because the server may be running already. */
static enum code read_key_files(void *arg, struct err *err)
{
	struct key_files *out = arg;
	struct hsm *hsm = out->hsm;

	TRY(keys_pkcs11_read_previous(hsm->own, out->node, &out->tables[0], err));
	hsm->imported_path.len = 0; /* a claim is repeated while the token is unreachable */
	buf_printf(&hsm->imported_path, "%s/" KEY_FILE_OF_TAKEOVER, hsm->config->data_dir);
	TRY(read_key_file(hsm->own, buf_text(&hsm->imported_path), &out->tables[1], err));
	if (!out->tables[1].there)
		buf_done(&hsm->imported_path);
	return CODE_OK;
}

/* Leaves `out` empty if the key is in neither place. */
static enum code find_key(struct hsm *hsm, const struct key_slot *slot, EVP_PKEY *wanted,
			  const struct pkcs11_list *list, const struct key_files *files, struct slot_key *out,
			  struct err *err)
{
	for (size_t i = 0; i < list->n; i++)
		if (list->keys[i].public_key != NULL && EVP_PKEY_eq(list->keys[i].public_key, wanted) == 1)
			return token_key(hsm, slot, &list->keys[i].id, wanted, out, err);
	for (size_t t = 0; t < sizeof files->tables / sizeof files->tables[0]; t++)
		for (size_t i = 0; i < files->tables[t].n; i++)
			if (EVP_PKEY_eq(files->tables[t].entries[i].key, wanted) == 1) {
				log_info("Using a key from a file until a key in the HSM replaces it", PKCS11_SUBSYSTEM,
					 KV("label", slot->label));
				return key_of_pair(files->tables[t].entries[i].key, &out->key, err);
			}
	return CODE_OK;
}

/* Changes nothing in the token or on disk, so an offline restore can use it to check a backup. */
static enum code claim(struct key_manager *manager, const char *node, const struct key_claim *known, size_t n,
		       struct err *err)
{
	struct hsm *hsm = hsm_of(manager);
	__attribute__((cleanup(key_files_done))) struct key_files files = { hsm, node };

	TRY(offload_call(read_key_files, &files, err));
	for (size_t i = 0; i < KEY_SLOTS; i++) {
		struct key_slot *slot = &hsm->slots[i];
		struct slot_key found = slot->current;
		OWN_LIST list = { 0 };

		snprintf(slot->label, sizeof slot->label, "%s:%s:%s", hsm->own->key_label_prefix, node,
			 key_slot_name(i));
		TRY(list_slot(hsm, slot, &list, err));
		for (size_t k = 0; k < n && found.key == NULL; k++)
			if (strcmp(known[k].id, key_slot_name(i)) == 0)
				TRY(find_key(hsm, slot, known[k].public_key, &list, &files, &found, err));
		pthread_mutex_lock(&hsm->lock);
		slot->current = found;
		pthread_mutex_unlock(&hsm->lock);
	}
	return CODE_OK;
}

/* The consent names the authorities, so it cannot cover a later loss if it stays in the configuration. */
static enum code allow_missing(struct key_manager *manager, const char *const *authority_ids, size_t n, struct err *err)
{
	struct hsm *hsm = hsm_of(manager);
	const char *label = hsm->slots[0].label;
	OWN_BUF ids = { 0 };
	bool allowed = true;

	for (size_t i = 0; i < n; i++) {
		allowed &= strings_have(&hsm->own->abandon_authorities, authority_ids[i]);
		buf_printf(&ids, "%s\"%s\"", i > 0 ? ", " : "", authority_ids[i]);
	}
	if (allowed)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "keymanager(pkcs11): the token lacks keys that this node signs with (their labels begin with "
		       "\"%.*s\"); check token_label and key_label_prefix; if this node used KeyManager \"disk\" "
		       "before, set previous_keys_path to its keys_path; if the keys are lost, set abandon_authorities "
		       "= [%s] to replace them, which can lock out agents (docs/deploy/hsm.md)",
		       (int)(strlen(label) - strlen(key_slot_name(0))), label, buf_text(&ids));
}

static enum code get(struct key_manager *manager, const char *id, struct key **out, struct err *err)
{
	struct hsm *hsm = hsm_of(manager);
	const struct key_slot *slot = find_slot(hsm, id);
	struct key *key = NULL;

	pthread_mutex_lock(&hsm->lock);
	if (slot != NULL && slot->current.key != NULL)
		key = key_ref(slot->current.key);
	pthread_mutex_unlock(&hsm->lock);
	if (key == NULL)
		return err_set(err, CODE_NOT_FOUND, "no such key \"%s\"", id);
	*out = key;
	return CODE_OK;
}

/* The token does not have the keys that came from a file, so they would be lost with the node. */
static void copy_keys(struct key_manager *manager, struct key_table *out)
{
	struct hsm *hsm = hsm_of(manager);

	*out = (struct key_table){ 0 };
	pthread_mutex_lock(&hsm->lock);
	for (size_t i = 0; i < KEY_SLOTS; i++) {
		const struct key *key = hsm->slots[i].current.key;

		if (key != NULL && key_pair(key) != NULL)
			key_table_put(out, key_slot_name(i), key_pair(key), true);
	}
	pthread_mutex_unlock(&hsm->lock);
}

/* --- destroying extra keys --- */

static void warn_of_extra_keys(const struct err *err)
{
	if (err->code != CODE_CANCELLED)
		log_warn("Cannot destroy an unused key in the PKCS #11 token; the next rotation tries again",
			 PKCS11_SUBSYSTEM, KV("error", err->text));
}

/* A failure is only a warning, so that rotation also works in a token that forbids destroying keys. */
static bool destroy(struct hsm *hsm, const struct key_slot *slot, const struct pkcs11_key_id *id)
{
	struct pkcs11_key_name name = name_of(slot, id);
	const struct pkcs11_call call = { pkcs11_destroy, &name, sizeof name, NULL, MANAGE_MS };
	struct err err = { 0 };

	if (call_token(hsm->workers, call, &err) != CODE_OK) {
		warn_of_extra_keys(&err);
		return false;
	}
	log_debug("Destroyed an unused key in the PKCS #11 token", PKCS11_SUBSYSTEM, KV("label", slot->label));
	return true;
}

static bool has_own_origin(const struct hsm *hsm, const struct pkcs11_key_id *id)
{
	return memcmp(id->origin, hsm->last_id.origin, sizeof id->origin) == 0;
}

static bool has_expired(const struct hsm *hsm, const struct pkcs11_key_id *id)
{
	int64_t age_s = (clock_wall_ms() - pkcs11_key_id_created_ms(id)) / 1000;

	return age_s >= fault_number("pkcs11.foreign_key_s", hsm->config->ca_ttl_s + GRACE_S);
}

static bool is_in_use(const struct key_slot *slot, const struct pkcs11_key_id *id)
{
	return pkcs11_key_id_equal(id, &slot->current.id) || pkcs11_key_id_equal(id, &slot->prepared.id);
}

/* Keeps the newest `spares` of this data directory's extra keys. The keys are chosen here and not on a worker thread,
 * where a call that was hung could act on an outdated view. */
static enum code sweep(struct hsm *hsm, const struct key_slot *slot, size_t spares, struct err *err)
{
	OWN_LIST list = { 0 };
	size_t n_own = 0;

	TRY(list_slot(hsm, slot, &list, err));
	for (size_t i = 0; i < list.n; i++) {
		const struct pkcs11_key_id *id = &list.keys[i].id;
		bool is_due;

		if (is_in_use(slot, id))
			continue;
		is_due = has_own_origin(hsm, id) ? ++n_own > spares : spares == 0 && has_expired(hsm, id);
		if (is_due && !destroy(hsm, slot, id))
			break;
	}
	return CODE_OK;
}

static void remove_imported_keys(struct hsm *hsm)
{
	for (size_t i = 0; i < KEY_SLOTS; i++)
		if (hsm->slots[i].current.key != NULL && !key_waits(hsm->slots[i].current.key))
			return;
	if (hsm->imported_path.len > 0)
		file_remove_later(buf_text(&hsm->imported_path));
	buf_done(&hsm->imported_path);
}

/* --- rotation --- */

/* A data directory that was rolled back or cloned, for example with its virtual machine, keeps its origin. The token
 * then has keys of that origin that are newer than `last_id`. */
static enum code find_newer_keys(struct hsm *hsm, bool *found, struct err *err)
{
	for (size_t i = 0; i < KEY_SLOTS; i++) {
		OWN_LIST list = { 0 };

		TRY(list_slot(hsm, &hsm->slots[i], &list, err));
		for (size_t k = 0; k < list.n; k++)
			*found |= has_own_origin(hsm, &list.keys[k].id) &&
				  pkcs11_key_id_created_ms(&list.keys[k].id) > pkcs11_key_id_created_ms(&hsm->last_id);
	}
	return CODE_OK;
}

/* Sets `last_id` to a new ID, and stores it before its key exists. A restore creates a new directory `node`, and so
 * gets another origin. A new origin is always safe. */
static enum code next_key_id(struct hsm *hsm, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/node/pkcs11-origin", hsm->config->data_dir);
	bool is_stored, is_copy = false;
	struct span stored;

	is_stored = file_read(path, arena, &stored, NULL) == CODE_OK && stored.len == sizeof hsm->last_id;
	if (is_stored) {
		memcpy(&hsm->last_id, stored.data, stored.len);
		TRY(find_newer_keys(hsm, &is_copy, err));
	}
	if (is_copy)
		log_warn("The PKCS #11 token has keys of this node that are newer than the data directory; keeping "
			 "them. Make sure that no copy of this node is running",
			 PKCS11_SUBSYSTEM);
	if (!is_stored || is_copy)
		rand_bytes(hsm->last_id.origin, sizeof hsm->last_id.origin);
	hsm->last_id = pkcs11_key_id_new(hsm->last_id.origin);
	return file_replace(path, (struct span){ (const uint8_t *)&hsm->last_id, sizeof hsm->last_id }, NULL, err);
}

static enum code prepare(struct key_manager *manager, const char *id, enum key_type type, struct key **out,
			 struct err *err)
{
	__attribute__((cleanup(pkcs11_generate_done))) struct pkcs11_generate request = { .type = type };
	const struct pkcs11_call call = { pkcs11_generate, &request, sizeof request, pkcs11_generate_done,
					  type == KEY_RSA_2048 || type == KEY_RSA_4096 ? GENERATE_RSA_MS : MANAGE_MS };
	struct hsm *hsm = hsm_of(manager);
	struct key_slot *slot = find_slot(hsm, id);

	assert(slot != NULL);
	TRY(next_key_id(hsm, err));
	key_unref(slot->prepared.key);
	slot->prepared = (struct slot_key){ 0 };
	/* Failing rotations must not fill the token. The newest keys stay, because a write that failed with an unknown
	 * outcome may have put one of them into the state. */
	TRY(sweep(hsm, slot, SPARES, err));
	request.name = name_of(slot, &hsm->last_id);
	TRY(call_token(hsm->workers, call, err));
	TRY(token_key(hsm, slot, &hsm->last_id, request.public_key, &slot->prepared, err));
	if (fault_at("pkcs11.generated"))
		return err_set(err, CODE_INTERNAL, "fault pkcs11.generated");
	*out = key_ref(slot->prepared.key);
	return CODE_OK;
}

static enum code destroy_replaced(struct hsm *hsm, const struct key_slot *slot, const struct slot_key *former,
				  struct err *err)
{
	if (fault_at("pkcs11.noted"))
		return err_set(err, CODE_INTERNAL, "fault pkcs11.noted");
	if (former->key != NULL && key_waits(former->key))
		destroy(hsm, slot, &former->id);
	for (size_t i = 0; i < KEY_SLOTS; i++)
		TRY(sweep(hsm, &hsm->slots[i], 0, err));
	return CODE_OK;
}

static enum code noted(struct key_manager *manager, const char *id, struct err *err __attribute__((unused)))
{
	struct hsm *hsm = hsm_of(manager);
	struct key_slot *slot = find_slot(hsm, id);
	struct err why = { 0 };
	struct slot_key former;

	assert(slot != NULL && slot->prepared.key != NULL);
	pthread_mutex_lock(&hsm->lock);
	former = slot->current;
	slot->current = slot->prepared;
	pthread_mutex_unlock(&hsm->lock);
	slot->prepared = (struct slot_key){ 0 };
	remove_imported_keys(hsm);
	if (destroy_replaced(hsm, slot, &former, &why) != CODE_OK)
		warn_of_extra_keys(&why);
	key_unref(former.key);
	return CODE_OK;
}

/* --- opening and closing --- */

static void close_hsm(struct key_manager *manager)
{
	struct hsm *hsm = hsm_of(manager);

	for (size_t i = 0; i < KEY_SLOTS; i++) {
		key_unref(hsm->slots[i].current.key);
		key_unref(hsm->slots[i].prepared.key);
	}
	pkcs11_workers_close(hsm->workers);
	buf_done(&hsm->imported_path);
	pthread_mutex_destroy(&hsm->lock);
	free(hsm);
}

static const struct key_manager_ops ops = {
	.claim = claim,
	.allow_missing = allow_missing,
	.get = get,
	.prepare = prepare,
	.noted = noted,
	.copy_keys = copy_keys,
	.close = close_hsm,
	.keeps_private = true,
};

enum code keys_pkcs11_open(const struct config *config, const struct pkcs11_config *own,
			   const struct pkcs11_settings *settings, struct key_manager **out, struct err *err)
{
	struct pkcs11_workers *workers;
	struct hsm *hsm;

	TRY(pkcs11_workers_open(settings, &workers, err));
	hsm = xcalloc(1, sizeof *hsm);
	*hsm = (struct hsm){ .manager.ops = &ops, .config = config, .own = own, .workers = workers };
	pthread_mutex_init(&hsm->lock, NULL);
	*out = &hsm->manager;
	return CODE_OK;
}
