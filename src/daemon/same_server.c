/* SPDX-License-Identifier: Apache-2.0 */
#include "daemon/same_server.h"

#include "authority/missing_keys.h"
#include "authority/sign.h"
#include "base/clock.h"
#include "proto/pb.h"
#include "store/view.h"

#include <string.h>

static const char *key_store_of(const struct config *config, struct arena *arena)
{
	return arena_printf(arena, "%s %s", config->key_manager->name, config->key_manager->file ?: "");
}

static enum code encode_journal(const struct server *server, struct reader *reader, struct arena *arena,
				const char **out, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	OWN_BUF bytes = { 0 };
	OWN_BUF text = { 0 };
	Pb__Journal *journal;

	TRY(view_open(reader, &view, err));
	if (view_journal(view, server->node, arena, &journal, err) != CODE_OK)
		return CODE_OK; /* the node has no authority yet */
	pb_encode(journal, &bytes);
	buf_base64(&text, bytes.data, bytes.len, false);
	*out = arena_strdup(arena, buf_text(&text));
	return CODE_OK;
}

enum code same_server_describe(const struct server *server, struct arena *arena, struct running *out, struct err *err)
{
	struct reader *reader;
	enum code rc;

	*out = next_start_describe(server->config, arena);
	out->key_store = key_store_of(server->config, arena);
	if (server->config->key_manager->is_volatile || sign_by_others(server, AUTHORITY_X509))
		return CODE_OK;
	TRY(reader_open(replica_state_path(server->replica, arena), &reader, err));
	rc = encode_journal(server, reader, arena, &out->journal, err);
	reader_close(reader);
	return rc;
}

/* Asks the start's own rule. Only a key file is opened, because claiming the keys of a KMS or an HSM can change them.
 * Another external plugin is assumed to lack the keys. An HSM can take over the keys of a file, so it passes. */
static enum code check_keys(const struct running *running, const struct config *next, struct arena *arena,
			    struct err *err)
{
	const struct key_manager_plugin *plugin = next->key_manager;
	struct key_manager empty = { .ops = &(struct key_manager_ops){ 0 } }, *keys = NULL;
	struct missing_keys missing;
	OWN_BUF bytes = { 0 };
	void *journal;
	enum code rc;

	if (running->journal == NULL || strcmp(running->key_store, key_store_of(next, arena)) == 0)
		return CODE_OK;
	if (plugin->is_volatile && next->upstream == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "KeyManager \"%s\" would create a new CA, which would lock out all agents; return to "
			       "the previous KeyManager",
			       plugin->name);
	if (plugin->file == NULL && !plugin->external)
		return CODE_OK;
	buf_unbase64(&bytes, running->journal, strlen(running->journal), false);
	TRY(pb_decode(&pb__journal__descriptor, buf_span(&bytes), arena, &journal, err));
	if (plugin->file != NULL)
		TRY(plugin->open(next, plugin->keys, &keys, err));
	missing = missing_keys_find(journal, keys, !next->disable_jwt_svids, clock_wall_s());
	rc = missing_keys_check(&missing, keys ?: &empty, next, false, err);
	key_manager_close(keys);
	return rc;
}

enum code same_server_check(const struct running *running, const struct config *next, struct arena *arena,
			    struct err *err)
{
	if (!next_start_keeps_data_dir(running, next))
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"data_dir is now %s, but this server's entries and CA are in %s; change it back, or stop "
			"the server and move the directory before the next start",
			next->data_dir, running->data_dir);
	TRY(next_start_compare(running, next, err));
	return check_keys(running, next, arena, err);
}
