/* SPDX-License-Identifier: Apache-2.0 */
/* KeyManager "memory": nothing is kept, each start makes new keys. But agents of a SPIRE server have to know its successor: the keys
 * that `import spire` has left are taken, and their file goes with the first new one. */
#include "authority/keys_memory.h"

#include "base/arena.h"
#include "base/file_later.h"
#include "base/list.h"
#include "base/secret.h"
#include "ca/key_cipher.h"
#include "ca/key_manager.h"
#include "ca/new_pair.h"
#include "config/plugin.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

struct memory {
	struct key_manager manager; /* first: what the others see */
	pthread_mutex_t lock;
	struct key_table table;
	struct buf left; /* path of the keys of `import spire` */
	bool has_taken;
};

/* There are two copies, so that a process that is killed while it writes one leaves the other. */
static struct {
	atomic_bool current;
	char texts[2][64 << 10];
	struct piped_identities piped;
} *shared;

struct span keys_memory_share_with_children(void)
{
	void *pages = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

	shared = pages == MAP_FAILED ? NULL : pages;
	key_cipher_piped = shared != NULL ? &shared->piped : NULL;
	return (struct span){ (const uint8_t *)shared, shared != NULL ? sizeof *shared : 0 };
}

static enum code save_shared(const struct key_table *table, struct err *err)
{
	OWN_SECRET text = { 0 };

	if (shared == NULL)
		return CODE_OK;
	TRY(key_table_format(table, &text, err));
	if (text.len >= sizeof *shared->texts)
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "KeyManager \"memory\" has too many keys");
	memcpy(shared->texts[!shared->current], buf_text(&text), text.len + 1);
	shared->current = !shared->current;
	OPENSSL_cleanse(shared->texts[!shared->current], sizeof *shared->texts);
	return CODE_OK;
}

static enum code load_shared(struct key_table *out, struct err *err)
{
	const char *text;

	if (shared == NULL)
		return CODE_OK;
	mlock(shared, sizeof *shared); /* the key process warns if the limit is too low */
	text = shared->texts[shared->current];
	if (text[0] == '\0')
		return CODE_OK;
	return key_table_parse((struct span){ (const uint8_t *)text, strlen(text) }, "memory", out, err);
}

static struct memory *memory_of(struct key_manager *manager)
{
	return LIST_ITEM(manager, struct memory, manager);
}

static enum code claim(struct key_manager *manager, const char *node __attribute__((unused)), const struct key_claim *known, size_t n,
		       struct err *err)
{
	struct memory *memory = memory_of(manager);
	struct key_table left;

	if (memory->left.len == 0)
		return CODE_OK;
	TRY(key_cipher_read(&(struct key_cipher){ 0 }, buf_text(&memory->left), &left, err));
	pthread_mutex_lock(&memory->lock);
	for (size_t i = 0; i < n; i++) {
		const struct key_entry *entry = key_table_find(&left, known[i].id);

		if (entry == NULL || !key_claim_matches(&known[i], entry->key))
			continue;
		if (key_table_find(&memory->table, entry->id) == NULL)
			key_table_put(&memory->table, entry->id, entry->key, true);
		memory->has_taken = true;
	}
	pthread_mutex_unlock(&memory->lock);
	key_table_done(&left);
	return CODE_OK;
}

static enum code get(struct key_manager *manager, const char *id, struct key **out, struct err *err)
{
	struct memory *memory = memory_of(manager);
	enum code rc;

	pthread_mutex_lock(&memory->lock);
	rc = key_table_get(&memory->table, id, out, err);
	pthread_mutex_unlock(&memory->lock);
	return rc;
}

static enum code prepare(struct key_manager *manager, const char *id, enum key_type type, struct key **out,
			 struct err *err)
{
	struct memory *memory = memory_of(manager);
	OWN(EVP_PKEY) pair = NULL;
	OWN_BUF next = { 0 };
	enum code rc;

	TRY(new_pair(type, &pair, err));
	buf_printf(&next, "%s" KEY_NEXT_SUFFIX, id);
	pthread_mutex_lock(&memory->lock);
	key_table_put(&memory->table, buf_text(&next), pair, true);
	rc = save_shared(&memory->table, err);
	pthread_mutex_unlock(&memory->lock);
	return rc != CODE_OK ? rc : key_of_pair(pair, out, err);
}

static enum code noted(struct key_manager *manager, const char *id, struct err *err)
{
	struct memory *memory = memory_of(manager);
	const struct key_entry *entry;
	OWN_BUF next = { 0 };
	bool had_taken;
	enum code rc;

	buf_printf(&next, "%s" KEY_NEXT_SUFFIX, id);
	pthread_mutex_lock(&memory->lock);
	entry = key_table_find(&memory->table, buf_text(&next));
	if (entry != NULL) {
		key_table_put(&memory->table, id, entry->key, true);
		key_table_drop(&memory->table, buf_text(&next));
	}
	rc = save_shared(&memory->table, err);
	had_taken = memory->has_taken;
	memory->has_taken = false;
	pthread_mutex_unlock(&memory->lock);
	if (had_taken)
		file_remove_later(buf_text(&memory->left));
	return rc;
}

static void close_memory(struct key_manager *manager)
{
	struct memory *memory = memory_of(manager);

	key_table_done(&memory->table);
	buf_done(&memory->left);
	pthread_mutex_destroy(&memory->lock);
	free(memory);
}

static const struct key_manager_ops ops = { .claim = claim, .get = get, .prepare = prepare, .noted = noted, .close = close_memory };

static enum code open_memory(const struct config *config, const void *keys __attribute__((unused)),
			     struct key_manager **out, struct err *err)
{
	struct key_table table = { 0 };
	struct memory *memory;

	TRY(load_shared(&table, err));
	memory = xcalloc(1, sizeof *memory);
	memory->table = table;
	memory->manager.ops = &ops;
	if (config != NULL && config->data_dir != NULL)
		buf_printf(&memory->left, "%s/" KEY_FILE_OF_TAKEOVER, config->data_dir);
	pthread_mutex_init(&memory->lock, NULL);
	*out = &memory->manager;
	return CODE_OK;
}

static enum code check(struct check *c, void *data __attribute__((unused)), struct err *err __attribute__((unused)))
{
	static const struct key_manager_plugin plugin = {
		.name = "memory", .open = open_memory, .is_volatile = true, .is_local = true
	};

	c->out->key_manager = &plugin;
	if (c->out->bundle_endpoint.enabled && c->out->bundle_endpoint.acme)
		NOTE(c, LOG_WARN,
		     "KeyManager \"memory\" does not persist the key of the bundle endpoint's ACME certificate, so "
		     "every restart orders a new certificate and can exceed the CA's weekly rate limit; use KeyManager "
		     "\"disk\"",
		     KV("domain_name", c->out->bundle_endpoint.acme_domain_name));
	return CODE_OK;
}

PLUGIN(keys_memory) = { .type = "KeyManager", .name = "memory", .check = check };
