/* SPDX-License-Identifier: Apache-2.0 */
/* The KeyManager, the UpstreamAuthority and the backup stream that forward to the key process. */
#include "keys/client.h"

#include "authority/upstream.h"
#include "base/clock.h"
#include "base/metric.h"
#include "ca/csr.h"
#include "keys/signer.h"
#include "keys/supervisor.h"
#include "proto/pb.h"

#include <openssl/x509.h>

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { RELOAD_MS = 20 * 1000 };

static struct {
	pthread_mutex_t lock;
	struct key_table current, next; /* public keys */
	/* The data of the claim that makes a new key process find the same keys. The newest key comes first. */
	struct {
		char node[KEY_NODE_SIZE]; /* "": there has been no claim */
		struct key_slot_claim keys[KEY_CLAIMS_MAX];
	} claim;
	uint32_t n_claimed;
	char upstream_trouble[ERR_TEXT_MAX];
	_Atomic bool upstream_is_closed; /* the key process was replaced, and has not loaded the upstream CA since */
} self = { PTHREAD_MUTEX_INITIALIZER };

static bool key_process_has_manager(const struct config *config)
{
	return config->key_process && config->key_manager->is_local;
}

/* KEY_SLOTS: none. */
static uint8_t slot_of(const char *name)
{
	uint8_t slot = 0;

	while (slot < KEY_SLOTS && strcmp(key_slot_name(slot), name) != 0)
		slot++;
	return slot;
}

static void put_public_key(struct key_table *table, const char *name, struct span der)
{
	OWN(EVP_PKEY) key = d2i_PUBKEY(NULL, &der.data, (long)der.len);

	if (key != NULL)
		key_table_put(table, name, key, true);
}

static void put_public_keys(struct key_table *table, struct span reply)
{
	while (reply.len > 0) {
		const char *name = (const char *)key_next_field(&reply).data;

		put_public_key(table, name, key_next_field(&reply));
	}
}

/* --- the KeyManager --- */

/* Call it under the lock. */
static enum code signer_of(const struct key_table *table, const char *name, struct key **out, struct err *err)
{
	const struct key_entry *entry = key_table_find(table, name);

	if (entry == NULL)
		return err_set(err, CODE_NOT_FOUND, "no such key \"%s\"", name);
	return key_signer_new(slot_of(name), entry->key, out, err);
}

/* Call it under the lock. When a slot has too many claims, the new one replaces the oldest. */
static void add_claim(const char *name, EVP_PKEY *key)
{
	struct key_slot_claim one = { slot_of(name) }, *keys = self.claim.keys;
	size_t end = 0;

	if (one.slot == KEY_SLOTS || key_subject_key_id(key, one.key_id, NULL) != CODE_OK)
		return;
	for (size_t same = 0; end < self.n_claimed; end++)
		if (keys[end].slot == one.slot && ++same == KEY_CLAIMS_MAX / KEY_SLOTS)
			break;
	self.n_claimed += end == self.n_claimed;
	memmove(keys + 1, keys, end * sizeof *keys);
	keys[0] = one;
}

/* `data` stays empty before the first claim. */
static struct key_call claim_call(struct buf *data)
{
	struct key_request request = { KEY_OP_CLAIM };

	pthread_mutex_lock(&self.lock);
	request.count = self.n_claimed;
	if (self.claim.node[0] != '\0')
		buf_append(data, &self.claim, KEY_NODE_SIZE + self.n_claimed * sizeof *self.claim.keys);
	pthread_mutex_unlock(&self.lock);
	return (struct key_call){ request, buf_span(data) };
}

static enum code claim(struct key_manager *manager __attribute__((unused)), const char *node,
		       const struct key_claim *known, size_t n, struct err *err)
{
	OWN_KEY_CALL call = { 0 };
	OWN_BUF data = { 0 };

	pthread_mutex_lock(&self.lock);
	snprintf(self.claim.node, sizeof self.claim.node, "%s", node);
	for (self.n_claimed = 0; n > 0; n--)
		add_claim(known[n - 1].id, known[n - 1].public_key);
	pthread_mutex_unlock(&self.lock);
	call = claim_call(&data);
	TRY(key_supervisor_call(NULL, &call, err));
	pthread_mutex_lock(&self.lock);
	put_public_keys(&self.current, buf_span(&call.reply));
	pthread_mutex_unlock(&self.lock);
	return CODE_OK;
}

/* A replacement that lacks a key is refused, so that the supervisor tries again until the file is back. */
static enum code reload(int *fd, struct err *err)
{
	OWN_BUF data = { 0 };
	OWN_KEY_CALL call = claim_call(&data);
	OWN_KEY_TABLE found = { 0 };
	enum code rc = CODE_OK;

	self.upstream_is_closed = true;
	if (data.len == 0)
		return CODE_OK;
	call.deadline_ms = clock_mono_ms() + RELOAD_MS;
	TRY(key_exchange(fd, &call, err));
	put_public_keys(&found, buf_span(&call.reply));
	pthread_mutex_lock(&self.lock);
	for (size_t i = 0; i < self.current.n; i++)
		if (slot_of(self.current.entries[i].id) < KEY_SLOTS &&
		    key_table_find_key(&found, self.current.entries[i].id, self.current.entries[i].key) == NULL)
			rc = err_set(
				err, CODE_NOT_FOUND,
				"keys_path no longer has the key \"%s\"; put the file back, or restart the server, "
				"which then creates new authorities",
				self.current.entries[i].id);
	pthread_mutex_unlock(&self.lock);
	return rc;
}

static enum code get(struct key_manager *manager __attribute__((unused)), const char *name, struct key **out,
		     struct err *err)
{
	enum code rc;

	pthread_mutex_lock(&self.lock);
	rc = signer_of(&self.current, name, out, err);
	pthread_mutex_unlock(&self.lock);
	return rc;
}

static enum code prepare(struct key_manager *manager __attribute__((unused)), const char *name, enum key_type type,
			 struct key **out, struct err *err)
{
	OWN_KEY_CALL call = { { KEY_OP_PREPARE, slot_of(name), type } };
	enum code rc;

	TRY(key_supervisor_call(NULL, &call, err));
	pthread_mutex_lock(&self.lock);
	put_public_key(&self.next, name, buf_span(&call.reply));
	rc = signer_of(&self.next, name, out, err);
	pthread_mutex_unlock(&self.lock);
	return rc;
}

/* The claim changes first. If the key process exits now, its replacement completes the step. */
static enum code noted(struct key_manager *manager __attribute__((unused)), const char *name, struct err *err)
{
	OWN_KEY_CALL call = { { KEY_OP_NOTED, slot_of(name) } };
	const struct key_entry *next;

	pthread_mutex_lock(&self.lock);
	next = key_table_find(&self.next, name);
	if (next != NULL) {
		add_claim(name, next->key);
		key_table_put(&self.current, name, next->key, true);
		key_table_drop(&self.next, name);
	}
	pthread_mutex_unlock(&self.lock);
	return key_supervisor_call(NULL, &call, err);
}

static enum code check_stored(struct key_manager *manager __attribute__((unused)), bool *restored, struct err *err)
{
	OWN_KEY_CALL call = { { KEY_OP_CHECK_STORED } };

	TRY(key_supervisor_call(NULL, &call, err));
	*restored = call.reply.len > 0;
	return CODE_OK;
}

static enum code acme_key(const char *name, EVP_PKEY **out, struct err *err)
{
	OWN_KEY_CALL call = { { KEY_OP_ACME_KEY }, { (const uint8_t *)name, strlen(name) } };

	TRY(key_supervisor_call(NULL, &call, err));
	*out = d2i_AutoPrivateKey(NULL, &(const uint8_t *){ call.reply.data }, (long)call.reply.len);
	return *out != NULL ? CODE_OK : err_crypto(err, CODE_INTERNAL, "unable to parse key \"%s\"", name);
}

static enum code open_manager(const struct config *config __attribute__((unused)),
			      const void *keys __attribute__((unused)), struct key_manager **out, struct err *err)
{
	static const struct key_manager_ops ops = { .claim = claim,
						    .get = get,
						    .prepare = prepare,
						    .noted = noted,
						    .check_stored = check_stored,
						    .acme_key = acme_key,
						    .keeps_private = true };
	static struct key_manager manager = { &ops };
	OWN_KEY_CALL call = { { KEY_OP_OPEN } };

	TRY(key_supervisor_call(NULL, &call, err));
	*out = &manager;
	return CODE_OK;
}

static enum code look(const struct config *config, const void *keys, const char *node __attribute__((unused)),
		      struct err *err)
{
	return open_manager(config, keys, &(struct key_manager *){ NULL }, err);
}

/* --- the UpstreamAuthority --- */

static enum code open_upstream(struct upstream *upstream, const struct config *config, struct err *err)
{
	OWN_KEY_CALL call = { { KEY_OP_OPEN_UPSTREAM } };

	TRY(key_supervisor_call(NULL, &call, err));
	upstream->self = (void *)config;
	return CODE_OK;
}

static void close_upstream(void *config __attribute__((unused)))
{
}

static const char *upstream_trouble(void *config __attribute__((unused)), struct arena *arena)
{
	const char *text;

	pthread_mutex_lock(&self.lock);
	text = arena_strdup(arena, self.upstream_trouble);
	pthread_mutex_unlock(&self.lock);
	return text[0] != '\0' ? text : NULL;
}

static void set_upstream_trouble(const char *trouble)
{
	pthread_mutex_lock(&self.lock);
	err_shorten(self.upstream_trouble, sizeof self.upstream_trouble, trouble);
	pthread_mutex_unlock(&self.lock);
	metric_set(metric_get(METRIC_GAUGE, NAME "_upstream_authority_files_unusable", NULL), trouble[0] != '\0');
}

const char *key_process_upstream_roots(const struct config *config, struct arena *arena)
{
	OWN_KEY_CALL load = { { KEY_OP_OPEN_UPSTREAM } }, roots = { { KEY_OP_UPSTREAM_ROOTS } };
	struct err why = { 0 };

	if (!key_process_has_upstream(config))
		return upstream_root_ids(config, arena);
	if (key_supervisor_check(&why) != CODE_OK)
		return "";
	if (atomic_exchange(&self.upstream_is_closed, false)) {
		bool loaded = key_supervisor_call(NULL, &load, &why) == CODE_OK;

		self.upstream_is_closed |= !loaded;
		set_upstream_trouble(loaded ? "" : arena_printf(arena, "this node cannot create CAs: %s", why.text));
	}
	return key_supervisor_call(NULL, &roots, &why) == CODE_OK ? arena_strdup(arena, buf_text(&roots.reply)) : "";
}

enum code key_process_check_approval(struct err *err)
{
	OWN_KEY_CALL call = { { KEY_OP_CHECK_APPROVAL } };

	TRY(key_supervisor_check(err));
	return key_supervisor_call(NULL, &call, err);
}

static struct upstream_minted read_minted(struct span reply, struct arena *arena)
{
	struct span rest = { arena_memdup(arena, reply.data, reply.len), reply.len }, der;
	const char *trouble = (const char *)key_next_field(&rest).data;
	struct upstream_minted minted = { 0 };

	set_upstream_trouble(trouble);
	while ((der = key_next_field(&rest)).len > 0) {
		ARENA_PUSH(arena, minted.chain, minted.n_chain, der);
	}
	while ((der = key_next_field(&rest)).len > 0) {
		minted.roots = arena_grow(arena, minted.roots, minted.n_roots, sizeof *minted.roots);
		minted.roots[minted.n_roots] = pb_new(&pb__x509_certificate__descriptor, arena);
		minted.roots[minted.n_roots++]->asn1 = pb_bytes(der);
	}
	return minted;
}

static enum code mint(void *config, const struct upstream_request *request, struct arena *arena,
		      struct upstream_minted *out, struct err *err)
{
	OWN_KEY_CALL call = { { KEY_OP_CERTIFY, slot_of(request->key_name), .now_s = request->now_s } };
	OWN_BUF data = { 0 };
	struct csr csr;

	TRY(csr_parse(request->csr.data, request->csr.len, arena, &csr, err));
	TRY(key_subject_key_id(request->public_key, call.request.key_id, err));
	buf_append(&data, csr.subject.data, csr.subject.len);
	if (!key_process_has_manager(config))
		buf_append(&data, csr.spki.data, csr.spki.len);
	call.data = buf_span(&data);
	TRY(key_supervisor_call(NULL, &call, err));
	*out = read_minted(buf_span(&call.reply), arena);
	return CODE_OK;
}

/* --- backups --- */

struct key_backup {
	int fd;
	struct io_writer out;
};
OWNABLE_STRUCT(key_backup, key_backup_free)

enum code key_backup_begin(struct age_recipients recipients, struct key_backup **out, struct key_table *public_keys,
			   struct err *err)
{
	OWN_STRUCT(key_backup) backup = xmemdup(&(struct key_backup){ -1 }, sizeof *backup);
	OWN_KEY_CALL call = { { KEY_OP_BACKUP_BEGIN, .count = (uint32_t)recipients.n },
			      { (const uint8_t *)recipients.items, recipients.n * sizeof *recipients.items } };

	TRY(key_supervisor_call(&backup->fd, &call, err));
	put_public_keys(public_keys, buf_span(&call.reply));
	*out = TAKE(backup);
	return CODE_OK;
}

static enum code continue_backup(struct key_backup *backup, struct key_request request, struct span data,
				 struct err *err)
{
	OWN_KEY_CALL call = { request, data };

	TRY(key_exchange(&backup->fd, &call, err));
	return call.reply.len == 0 ? CODE_OK : backup->out.write(backup->out.ctx, buf_span(&call.reply), err);
}

static enum code write_backup(void *backup, struct span bytes, struct err *err)
{
	for (size_t at = 0; at < bytes.len; at += KEY_DATA_MAX)
		TRY(continue_backup(backup, (struct key_request){ KEY_OP_BACKUP_DATA },
				    (struct span){ bytes.data + at, MIN(bytes.len - at, KEY_DATA_MAX) }, err));
	return CODE_OK;
}

struct io_writer key_backup_writer(struct key_backup *backup, struct io_writer out)
{
	backup->out = out;
	return (struct io_writer){ write_backup, backup };
}

enum code key_backup_add_keys(struct key_backup *backup, int64_t time_s, struct err *err)
{
	return continue_backup(backup, (struct key_request){ KEY_OP_BACKUP_KEYS, .now_s = time_s }, (struct span){ 0 },
			       err);
}

enum code key_backup_end(struct key_backup *backup, struct err *err)
{
	return continue_backup(backup, (struct key_request){ KEY_OP_BACKUP_END }, (struct span){ 0 }, err);
}

void key_backup_free(struct key_backup *backup)
{
	if (backup != NULL)
		key_disconnect(&backup->fd);
	free(backup);
}

/* --- start and stop --- */

bool key_process_backs_up(const struct config *config)
{
	return key_process_has_manager(config) && config->key_manager->file != NULL;
}

bool key_process_has_upstream(const struct config *config)
{
	return config->key_process && config->upstream != NULL && config->upstream->certify != NULL;
}

enum code key_process_start(struct config *config, struct arena *arena, struct err *err)
{
	if (key_process_has_manager(config)) {
		struct key_manager_plugin *plugin = arena_memdup(arena, config->key_manager, sizeof *plugin);

		plugin->open = open_manager;
		plugin->look = look;
		config->key_manager = plugin;
	}
	if (key_process_has_upstream(config)) {
		config->upstream->open = open_upstream;
		config->upstream->close = close_upstream;
		config->upstream->mint = mint;
		config->upstream->trouble = upstream_trouble;
	}
	if (!key_process_has_manager(config) && !key_process_has_upstream(config))
		return CODE_OK;
	return key_supervisor_start(reload, err);
}

void key_process_stop(void)
{
	key_supervisor_stop();
	key_table_done(&self.current);
	key_table_done(&self.next);
}
