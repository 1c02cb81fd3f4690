/* SPDX-License-Identifier: Apache-2.0 */
/* The keys of the agent's last SVIDs, with which it proves a return (api/attest/return.h). After a restore, its record
 * names an earlier key than the current one. The keys have a file of their own, because keys.json has SPIRE's slots. */
#include "agent/sync/inside.h"

#include "base/file_later.h"
#include "base/span_text.h"
#include "ca/x509.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { KEYS_MAX = 1 + 16 }; /* the current key, and more than a day with agent_ttl = "4h" */

/* NULL: the KeyManager stores nothing. */
static const char *file_of(const struct agent *agent, struct arena *arena)
{
	const char *keys = agent->config->agent->keys_path;

	return keys == NULL ? NULL
			    : arena_printf(arena, "%.*s/former-keys.json", (int)(strrchr(keys, '/') - keys), keys);
}

void former_keys_load(struct agent *agent)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = file_of(agent, arena);
	struct err err = { 0 };

	if (path == NULL || key_file_read(path, &agent->former_keys, &err) == CODE_OK)
		return;
	former_keys_forget(agent);
	log_warn("Ignoring the agent's former keys; it may need a new token if the servers are restored", ATTESTOR,
		 KV("error", err.text));
}

enum code former_keys_store(const struct agent *agent, const struct node_svid *svid, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = file_of(agent, arena);

	if (path != NULL && agent->former_keys.n > (svid == &agent->own ? 1 : 0)) /* keys.json has the key of `svid` */
		return key_file_write(path, &agent->former_keys, err);
	if (path != NULL)
		file_remove_later(path);
	return CODE_OK;
}

void former_keys_forget(struct agent *agent)
{
	key_table_done(&agent->former_keys);
	agent->former_keys = (struct key_table){ 0 };
}

/* The IDs are consecutive numbers, so the table is sorted by age. */
void former_keys_add_current(struct agent *agent)
{
	EVP_PKEY *key = key_table_find(&agent->keys, agent->own.key_id)->key;
	struct key_table *table = &agent->former_keys;
	OWN_STRUCT(arena) arena = arena_new();
	uint64_t last;

	if (agent->own.can_reattest || !same_text(table->node, agent->own.spiffe_id))
		former_keys_forget(agent);
	if (agent->own.can_reattest || (table->n > 0 && EVP_PKEY_eq(table->entries[table->n - 1].key, key) == 1))
		return;
	table->node = table->node ?: xstrdup(agent->own.spiffe_id);
	last = table->n > 0 ? strtoull(table->entries[table->n - 1].id, NULL, 10) : 0;
	key_table_put(table, arena_printf(arena, "%020" PRIu64, last + 1), key, true);
	while (table->n > KEYS_MAX)
		key_table_drop(table, arena_strdup(arena, table->entries[0].id));
}

enum code former_keys_prove(const struct agent *agent, const char *challenge, EVP_PKEY *key, struct buf *out,
			    struct err *err)
{
	const struct x509_attributes attributes = { .subject = x509_default_subject };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF new_key = { 0 };
	const char *uri;

	TRY(key_public_der(key, &new_key, err));
	uri = arena_printf(arena, "%s/%s", challenge, digest_hex(DIGEST_SHA256, new_key.data, new_key.len, arena));
	for (size_t i = agent->former_keys.n; i-- > 0;)
		TRY(x509_write_csr(agent->former_keys.entries[i].key, uri, &attributes, out, err));
	if (svid_key_pending(agent) != NULL) /* the record names this key if the response to an attestation was lost */
		TRY(x509_write_csr(svid_key_pending(agent), uri, &attributes, out, err));
	return CODE_OK;
}
