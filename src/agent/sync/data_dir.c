/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's data directory. The file agent-data.json holds the agent's own SVID and the cached trust bundle, with
 * each certificate as PEM in base64. The format is SPIRE Agent's, so either agent can start from the other's directory.
 * SPIRE Agent ignores denied, order_cutoff, reconnect_spread_ms and sequence_number, and drops them when it writes.
 * The file is always replaced atomically. */
#include "agent/sync/inside.h"

#include "agent/sync/one_shot.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/file_later.h"
#include "base/gojson.h"
#include "base/json_writer.h"
#include "base/limits.h"
#include "base/offload.h"
#include "base/pem_text.h"
#include "base/reason.h"
#include "bundle/pem.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <errno.h>
#include <openssl/err.h>
#include <string.h>
#include <unistd.h>

#define DATA_FILE "%s/" AGENT_DATA_FILE
#define PENDING_FILE "%s/" AGENT_PENDING_FILE

enum { STORED_SPREAD_MIN_MS = 1000 }; /* a smaller spread changes nothing after a restart */

static void put_cert(struct buf *out, struct span der)
{
	OWN_BUF pem = { 0 };

	pem_write(&pem, "CERTIFICATE", der);
	json_write(out, J_BASE64(NULL, pem.data, pem.len));
}

static void put_data(const struct agent *agent, const struct node_svid *svid, struct buf *text)
{
	json_write(text, J_BEGIN_OBJECT(NULL), J_BEGIN_ARRAY("svid"));
	for (size_t i = 0; i < svid->n_chain; i++)
		put_cert(text, svid->chain[i]);
	json_write(text, J_END_ARRAY, J_BEGIN_ARRAY("bundle"));
	for (size_t i = 0; agent->has_cached_bundle && i < agent->trusted->n_x509_authorities; i++)
		put_cert(text, pb_span(agent->trusted->x509_authorities[i]->asn1));
	json_write(text, J_END_ARRAY, J_BOOL("reattestable", svid->can_reattest),
		   J_IF(agent->has_cached_bundle && agent->trusted->sequence_number != 0,
			J_NUM("sequence_number", agent->trusted->sequence_number)),
		   J_IF(agent->is_denied, J_BOOL("denied", true)),
		   J_IF(agent->cache->order_cutoff != 0 || !agent->replaces_agent,
			J_NUM("order_cutoff", agent->cache->order_cutoff)),
		   J_IF(agent->reconnect_spread_ms >= STORED_SPREAD_MIN_MS,
			J_NUM("reconnect_spread_ms", agent->reconnect_spread_ms)),
		   J_END_OBJECT);
}

static enum code make_directories(void *ctx, struct err *err)
{
	const struct config *config = ctx;
	const char *keys = config->agent->keys_path;
	OWN_BUF directory = { 0 };

	TRY(file_make_folders(config->data_dir, 0755, err));
	if (keys != NULL)
		buf_append(&directory, keys, (size_t)(strrchr(keys, '/') - keys));
	return file_make_folders(buf_text(&directory), 0755, err);
}

/* A probe spares the stored SVID, whose key may only be missing because the KeyManager's directory is wrong. */
static enum code write_files(const struct agent *agent, bool is_probe, struct err *err)
{
	const char *keys = agent->config->agent->keys_path;
	OWN_BUF text = { 0 }, path = { 0 }, pending = { 0 };
	const struct node_svid *svid;

	TRY(offload_call(make_directories, (void *)agent->config, err));
	svid = agent->persist.svid != NULL ? agent->persist.svid : &agent->own;
	put_data(agent, svid, &text);
	if (keys != NULL && (svid->n_chain > 0 || is_probe))
		TRY(key_file_write(keys, &agent->keys, err));
	if (!is_probe) /* first, because after a crash only this file would name the previous SVID's key */
		TRY(former_keys_store(agent, svid, err));
	buf_printf(&path, DATA_FILE "%s", agent->config->data_dir, is_probe ? ".tmp" : "");
	TRY(file_replace(buf_text(&path), buf_span(&text), "agent", err));
	buf_printf(&pending, PENDING_FILE, agent->config->data_dir);
	if (is_probe) {
		file_remove_later(buf_text(&path));
		return file_replace(buf_text(&pending), (struct span){ 0 }, NULL, err);
	}
	if (svid != &agent->own || svid_key_pending(agent) == NULL)
		file_remove_later(buf_text(&pending));
	return CODE_OK;
}

enum code data_dir_store(const struct agent *agent, struct err *err)
{
	return write_files(agent, false, err);
}

enum code data_dir_probe(struct agent *agent, struct err *err)
{
	enum code rc;

	agent->persist.since_ms = clock_mono_ms(); /* so that the status shows a hung disk */
	rc = write_files(agent, true, err);
	agent->persist.since_ms = 0;
	if (rc == CODE_OK)
		return rc;
	err_reason(err, REASON_FILE_ACCESS);
	return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to store the agent's private key and SVID");
}

static enum code read_certs(const struct json *list, struct arena *arena, struct span **out, size_t *n, struct err *err)
{
	*n = 0;
	*out = arena_alloc(arena, list == NULL ? 0 : list->n * sizeof **out);
	for (const struct json *at = list == NULL ? NULL : list->first; at != NULL; at = at->next) {
		OWN_BUF pem = { 0 };
		bool decoded = at->kind == JSON_STRING && buf_unbase64(&pem, at->text, at->len, 0) && pem.len > 0;
		struct pem_text text = pem_text((struct span){ (const uint8_t *)buf_text(&pem), pem.len });
		struct pem_block block;

		if (!decoded || !pem_next(&text, arena, &block))
			return err_set(err, CODE_DATA_LOSS, "invalid certificate encoding");
		(*out)[(*n)++] = block.der;
	}
	return CODE_OK;
}

struct stored_data {
	struct span *bundle, *svid;
	size_t n_bundle, n_svid;
	bool reattestable, is_denied;
	uint32_t reconnect_spread_ms;
	uint64_t order_cutoff, sequence_number;
	bool knows_order; /* the file has order_cutoff, which may be 0 */
};

static enum code parse_data(struct span text, struct arena *arena, struct stored_data *out, struct err *err)
{
	const struct json *data, *reattestable, *denied, *spread, *cutoff, *sequence;
	uint64_t spread_ms;

	TRY(json_parse((const char *)text.data, text.len, arena, &data, err));
	reattestable = json_get(data, "reattestable");
	out->reattestable = reattestable != NULL && reattestable->truth;
	denied = json_get(data, "denied");
	out->is_denied = denied != NULL && denied->truth;
	spread = json_get(data, "reconnect_spread_ms");
	if (spread != NULL && spread->kind == JSON_NUMBER && json_uint64(spread, &spread_ms) && spread_ms <= UINT32_MAX)
		out->reconnect_spread_ms = (uint32_t)spread_ms;
	cutoff = json_get(data, "order_cutoff");
	out->knows_order = cutoff != NULL && cutoff->kind == JSON_NUMBER && json_uint64(cutoff, &out->order_cutoff);
	sequence = json_get(data, "sequence_number");
	if (sequence == NULL || sequence->kind != JSON_NUMBER || !json_uint64(sequence, &out->sequence_number))
		out->sequence_number = 0;
	TRY(read_certs(json_get(data, "bundle"), arena, &out->bundle, &out->n_bundle, err));
	return read_certs(json_get(data, "svid"), arena, &out->svid, &out->n_svid, err);
}

/* A missing file is like an empty one. */
static enum code read_data(const char *dir, struct arena *arena, struct stored_data *out, struct err *err)
{
	const char *path = arena_printf(arena, DATA_FILE, dir);
	struct span text;

	*out = (struct stored_data){ 0 };
	if (access(path, F_OK) != 0)
		return CODE_OK;
	TRY(file_read_up_to(path, LIMIT_INPUT, arena, &text, err));
	if (parse_data(text, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_DATA_LOSS, "%s is corrupt (delete the file to make the agent attest again)",
				path);
	return CODE_OK;
}

enum code agent_check_data(const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct stored_data stored;

	return read_data(config->data_dir, arena, &stored, err);
}

enum code agent_check_trust_bundle_age(const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct stored_data stored;

	if (config->agent->trust_bundle_path == NULL || node_has_enrollment_token(config->agent) ||
	    read_data(config->data_dir, arena, &stored, err) != CODE_OK || !stored.reattestable || stored.n_svid == 0)
		return CODE_OK;
	return bootstrap_check_stored(config, stored.svid, stored.n_svid, err);
}

struct stored_identity agent_stored_identity(const char *data_dir, const char *keys_path, struct arena *arena)
{
	OWN_STRUCT(identity) identity = NULL;
	OWN_KEY_TABLE keys = { 0 };
	struct stored_data stored;
	struct x509_facts facts;
	struct err ignored;

	if (keys_path == NULL || read_data(data_dir, arena, &stored, &ignored) != CODE_OK || stored.n_svid == 0 ||
	    stored.is_denied || x509_read(stored.svid[0], arena, &facts, &ignored) != CODE_OK ||
	    key_file_read(keys_path, &keys, &ignored) != CODE_OK)
		return (struct stored_identity){ 0 };
	for (size_t i = 0; i < keys.n && identity == NULL; i++)
		identity_new(keys.entries[i].key, stored.svid, stored.n_svid, &identity, NULL);
	ERR_clear_error();
	return (struct stored_identity){ identity != NULL ? facts.uri : NULL, facts.not_after_s, stored.reattestable };
}

static void restore(struct agent *agent, const struct stored_data *stored, struct arena *arena)
{
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	size_t n = stored->n_bundle;
	struct err err = { 0 };

	bundle.x509_authorities = arena_alloc(arena, n * sizeof *bundle.x509_authorities);
	for (size_t i = 0; i < n; i++) {
		bundle.x509_authorities[bundle.n_x509_authorities++] = pb_new(&pb__x509_certificate__descriptor, arena);
		bundle.x509_authorities[i]->asn1 = pb_bytes(stored->bundle[i]);
	}
	bundle.sequence_number = stored->sequence_number;
	agent->has_cached_bundle = n > 0;
	agent->cache->order_cutoff = stored->order_cutoff;
	agent->replaces_agent = stored->n_svid > 0 && !stored->knows_order;
	set_reconnect_spread(agent, stored->reconnect_spread_ms);
	if (n > 0)
		trust_bundle(agent, &bundle);
	if (stored->n_svid > 0 &&
	    own_svid_set(agent, stored->svid, stored->n_svid, stored->reattestable, &err) != CODE_OK)
		log_warn("SVID recovered, but no SVID key found. Generating new keypair", ATTESTOR,
			 KV("error", err.text));
	agent->is_denied = stored->is_denied && agent->own.arena != NULL;
}

enum code data_dir_load(struct agent *agent, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *dir = agent->config->data_dir;
	struct stored_data stored;
	bool is_withdrawn;

	TRY(make_directories((void *)agent->config, err));
	if (access(dir, W_OK) != 0)
		return file_access_error(err, CODE_INVALID_ARGUMENT, errno, "write to data_dir", dir);
	TRY(svid_key_load(agent, err));
	TRY(read_data(dir, arena, &stored, err));
	TRY(key_types_choose(agent, stored.n_svid > 0 ? stored.svid[0] : (struct span){ 0 }, err));
	former_keys_load(agent);
	is_withdrawn = stored.is_denied && agent->former_keys.n == 0; /* see own_svid_deny */
	restore(agent, &stored, arena);
	if (agent->own.arena == NULL || is_withdrawn) /* whoever has removed the SVID wants a new agent */
		former_keys_forget(agent);
	/* Any other stored key has had an SVID, and may be the reason for a ban. */
	if (agent->own.not_after_s <= clock_wall_s() && svid_key_spare(agent) != NULL)
		svid_key_spare(agent)->known = access(arena_printf(arena, PENDING_FILE, dir), F_OK) == 0;
	return CODE_OK;
}
