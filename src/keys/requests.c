/* SPDX-License-Identifier: Apache-2.0 */
/* Everything that the server can make the key process do. A request may come from an attacker. */
#include "keys/service.h"

#include "authority/upstream.h"
#include "base/clock.h"
#include "base/io_source.h"
#include "ca/der.h"
#include "ca/pubkey.h"
#include "keys/approval.h"

#include <stdatomic.h>
#include <string.h>

enum { CLOCK_TOLERANCE_S = 15 * 60, ACME_NAME_MAX = 300 };

/* `claimed` is NULL until a claim has chosen the key file. */
static struct key_manager *opened, *_Atomic claimed;

static const char *const suffixes[] = { KEY_NEXT_SUFFIX, "" }; /* of the two keys that a slot can have */

struct job {
	struct key_session *session;
	const struct config *config;
	const struct key_request *request;
	struct span data;
	struct buf *reply;
};

static enum code malformed(struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "the key process received an invalid request");
}

static void put_field(struct buf *reply, const void *data, size_t len)
{
	buf_append(reply, &(uint32_t){ (uint32_t)len }, sizeof(uint32_t));
	buf_append(reply, data, len);
}

static enum code put_public_key(struct buf *reply, const char *name, EVP_PKEY *key, struct err *err)
{
	OWN_BUF der = { 0 };

	TRY(key_public_der(key, &der, err));
	put_field(reply, name, strlen(name) + 1);
	put_field(reply, der.data, der.len);
	return CODE_OK;
}

/* --- signing --- */

/* The session owns the key. The next key comes first, because another thread may be making it the current one. */
static enum code find_key(const struct job *job, const struct key **out, struct err *err)
{
	const struct key_claim wanted = { key_slot_name(job->request->slot), .key_id = job->request->key_id };
	typeof(&job->session->signers[0]) last = &job->session->signers[job->request->slot];

	if (memcmp(last->id, wanted.key_id, KEY_ID_SIZE) != 0)
		key_unref(TAKE(last->key));
	memcpy(last->id, wanted.key_id, KEY_ID_SIZE);
	for (size_t i = 0; last->key == NULL && claimed != NULL && i < 2; i++) {
		OWN_STRUCT(key) key = NULL;
		OWN_BUF name = { 0 };

		buf_printf(&name, "%s%s", wanted.id, suffixes[i]);
		if (key_manager_get(claimed, buf_text(&name), &key, NULL) == CODE_OK &&
		    key_claim_matches(&wanted, key_public(key)))
			last->key = TAKE(key);
	}
	if (last->key == NULL)
		return err_set(err, CODE_UNAVAILABLE, "the key process does not have the key \"%s\"", wanted.id);
	*out = last->key;
	return CODE_OK;
}

static enum code sign(const struct job *job, struct err *err)
{
	size_t count = job->request->count;
	const struct key *key;

	if (count == 0 || count > KEY_BATCH_MAX || job->data.len % count != 0)
		return malformed(err);
	TRY(find_key(job, &key, err));
	for (size_t i = 0, size = job->data.len / count; i < count; i++) {
		uint8_t signature[SIGNATURE_MAX];
		size_t len;

		TRY(key_sign_digest(key, (struct span){ job->data.data + i * size, size }, signature, &len, err));
		put_field(job->reply, signature, len);
	}
	return CODE_OK;
}

static enum code ping(const struct job *job, struct err *err)
{
	return job->data.len == 0 ? CODE_OK : malformed(err);
}

/* --- the KeyManager --- */

static enum code open_manager(const struct job *job, struct err *err)
{
	const struct key_manager_plugin *plugin = job->config->key_manager;

	if (!plugin->is_local)
		return malformed(err);
	return opened != NULL ? CODE_OK : plugin->open(job->config, plugin->keys, &opened, err);
}

static enum code claim(const struct job *job, struct err *err)
{
	const char *node = (const char *)job->data.data;
	size_t count = job->request->count;
	OWN_STRUCT(arena) arena = arena_new();
	struct key_claim *known;

	/* The node ID becomes part of a file name. */
	if (count > KEY_CLAIMS_MAX || job->data.len != KEY_NODE_SIZE + count * sizeof(struct key_slot_claim) ||
	    node[KEY_NODE_SIZE - 1] != '\0' || strchr(node, '/') != NULL)
		return malformed(err);
	known = arena_alloc(arena, (count + 1) * sizeof *known);
	for (size_t i = 0; i < count; i++) {
		const struct key_slot_claim *one = (const struct key_slot_claim *)(node + KEY_NODE_SIZE) + i;

		if (one->slot >= KEY_SLOTS)
			return malformed(err);
		known[i] = (struct key_claim){ key_slot_name(one->slot), .key_id = one->key_id };
	}
	TRY(open_manager(job, err));
	TRY(key_manager_claim(opened, node, known, count, err));
	approval_create(job->config);
	claimed = opened;
	for (unsigned i = 0; i < 2 * KEY_SLOTS; i++) {
		const char *name = arena_printf(arena, "%s%s", key_slot_name(i / 2), suffixes[i % 2]);
		OWN_STRUCT(key) key = NULL;

		if (key_manager_get(claimed, name, &key, NULL) == CODE_OK)
			TRY(put_public_key(job->reply, name, key_public(key), err));
	}
	return CODE_OK;
}

static enum code prepare(const struct job *job, struct err *err)
{
	const struct key_request *request = job->request;
	OWN_STRUCT(key) key = NULL;

	if (request->count > KEY_RSA_4096)
		return malformed(err);
	TRY(key_manager_prepare(claimed, key_slot_name(request->slot), (enum key_type)request->count, &key, err));
	return key_public_der(key_public(key), job->reply, err);
}

static enum code noted(const struct job *job, struct err *err)
{
	return key_manager_noted(claimed, key_slot_name(job->request->slot), err);
}

static enum code check_stored(const struct job *job, struct err *err)
{
	struct key_manager *manager = claimed;
	bool restored = false;

	if (manager->ops->check_stored != NULL)
		TRY(manager->ops->check_stored(manager, &restored, err));
	if (restored)
		buf_put(job->reply, 1);
	return CODE_OK;
}

/* This is the only reply with a private key. No request moves a key between these names and those of the slots. */
static enum code acme_key(const struct job *job, struct err *err)
{
	OWN_STRUCT(key) key = NULL;
	OWN_BUF name = { 0 };

	buf_append(&name, job->data.data, job->data.len);
	if (name.len > ACME_NAME_MAX || strncmp(buf_text(&name), KEY_ACME_PREFIX, strlen(KEY_ACME_PREFIX)) != 0)
		return malformed(err);
	if (key_manager_get(claimed, buf_text(&name), &key, NULL) != CODE_OK)
		TRY(key_manager_generate(claimed, buf_text(&name), KEY_EC_P256, &key, err));
	return key_private_der(key_pair(key), job->reply, err);
}

/* --- the upstream CA --- */

static enum code open_upstream(const struct job *job, struct err *err)
{
	const struct upstream *upstream = job->config->upstream;

	if (upstream == NULL || upstream->certify == NULL)
		return malformed(err);
	return upstream->self != NULL ? CODE_OK : upstream_open(job->config, err);
}

static enum code upstream_roots(const struct job *job, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	buf_puts(job->reply, upstream_root_ids(job->config, arena));
	return job->data.len == 0 ? CODE_OK : malformed(err);
}

static enum code check_approval(const struct job *job, struct err *err)
{
	return approval_check_ca_ttl(job->config, err);
}

/* Each part must be exactly one DER element. Further bytes could put another key or lifetime into the certificate. */
static enum code read_subject(const struct job *job, struct span *subject, struct buf *spki, struct err *err)
{
	struct span rest = job->data;
	const struct key *key;
	struct der_item item;

	if (job->request->slot >= KEY_X509_SLOTS || der_expect(&rest, DER_SEQUENCE, "", &item, NULL) != CODE_OK)
		return malformed(err);
	*subject = item.whole;
	if (job->config->key_manager->is_local) {
		TRY(find_key(job, &key, err));
		TRY(key_public_der(key_public(key), spki, err));
	} else if (der_expect(&rest, DER_SEQUENCE, "", &item, NULL) == CODE_OK) {
		buf_append(spki, item.whole.data, item.whole.len);
	}
	return rest.len == 0 && spki->len > 0 ? CODE_OK : malformed(err);
}

static enum code certify(const struct job *job, struct err *err)
{
	const struct upstream *upstream = job->config->upstream;
	struct upstream_subject subject = { .now_s = job->request->now_s };
	OWN_STRUCT(arena) arena = arena_new();
	struct upstream_minted minted;
	OWN_BUF spki = { 0 };
	const char *trouble;

	TRY(open_upstream(job, err));
	TRY(read_subject(job, &subject.name, &spki, err));
	subject.spki = buf_span(&spki);
	TRY(pubkey_parse(subject.spki, arena, &(struct pubkey){ 0 }, err));
	if (subject.now_s <= 0 || subject.now_s > clock_wall_s() + CLOCK_TOLERANCE_S)
		subject.now_s = clock_wall_s();
	approval_create(job->config);
	subject.ttl_s = approval_ca_ttl_s(job->config);
	TRY(upstream->certify(upstream->self, &subject, arena, &minted, err));
	trouble = upstream->trouble(upstream->self, arena) ?: "";
	put_field(job->reply, trouble, strlen(trouble) + 1);
	for (size_t i = 0; i < minted.n_chain; i++)
		put_field(job->reply, minted.chain[i].data, minted.chain[i].len);
	put_field(job->reply, "", 0);
	for (size_t i = 0; i < minted.n_roots; i++)
		put_field(job->reply, minted.roots[i]->asn1.data, minted.roots[i]->asn1.len);
	return CODE_OK;
}

/* --- backups --- */

static enum code begin_backup(const struct job *job, struct err *err)
{
	const struct age_recipients recipients = { (const struct age_recipient *)job->data.data, job->request->count };
	struct key_session *session = job->session;
	const struct key_table *keys = &session->backup_keys;

	if (session->backup != NULL || claimed->ops->copy_keys == NULL || recipients.n == 0 ||
	    job->data.len != recipients.n * sizeof *recipients.items)
		return malformed(err);
	TRY(age_writer_new(recipients, io_to_buf(&session->encrypted), &session->backup, err));
	key_table_done(&session->backup_keys);
	claimed->ops->copy_keys(claimed, &session->backup_keys);
	for (size_t i = 0; i < keys->n; i++)
		TRY(put_public_key(job->reply, keys->entries[i].id, keys->entries[i].key, err));
	return CODE_OK;
}

static enum code continue_backup(const struct job *job, struct err *err)
{
	struct key_session *session = job->session;
	OWN_STRUCT(age_writer) stream = TAKE(session->backup); /* an error or the end closes the stream */

	if (stream == NULL || job->request->now_s < 0 || job->request->now_s > UINT32_MAX)
		return malformed(err);
	if (job->request->op == KEY_OP_BACKUP_DATA)
		TRY(age_write(stream, job->data, err));
	if (job->request->op == KEY_OP_BACKUP_KEYS)
		TRY(key_table_write_tar(&session->backup_keys, job->request->now_s,
					(struct io_writer){ age_write, stream }, err));
	if (job->request->op == KEY_OP_BACKUP_END)
		TRY(age_writer_end(stream, err));
	else
		session->backup = TAKE(stream);
	buf_append(job->reply, session->encrypted.data, session->encrypted.len);
	session->encrypted.len = 0;
	return CODE_OK;
}

/* --- dispatch --- */

static const struct {
	enum code (*handle)(const struct job *job, struct err *err);
	bool is_exclusive, needs_claim;
} operations[KEY_OPS] = {
	[KEY_OP_SIGN] = { sign },
	[KEY_OP_PING] = { ping },
	[KEY_OP_OPEN] = { open_manager, .is_exclusive = true },
	[KEY_OP_CLAIM] = { claim, .is_exclusive = true },
	[KEY_OP_PREPARE] = { prepare, .is_exclusive = true, .needs_claim = true },
	[KEY_OP_NOTED] = { noted, .is_exclusive = true, .needs_claim = true },
	[KEY_OP_ACME_KEY] = { acme_key, .is_exclusive = true, .needs_claim = true },
	[KEY_OP_OPEN_UPSTREAM] = { open_upstream, .is_exclusive = true },
	[KEY_OP_CERTIFY] = { certify, .is_exclusive = true },
	[KEY_OP_BACKUP_BEGIN] = { begin_backup, .is_exclusive = true, .needs_claim = true },
	[KEY_OP_BACKUP_DATA] = { continue_backup },
	[KEY_OP_BACKUP_KEYS] = { continue_backup },
	[KEY_OP_BACKUP_END] = { continue_backup },
	[KEY_OP_UPSTREAM_ROOTS] = { upstream_roots },
	[KEY_OP_CHECK_STORED] = { check_stored, .is_exclusive = true, .needs_claim = true },
	[KEY_OP_CHECK_APPROVAL] = { check_approval },
};

bool key_request_is_exclusive(const struct key_request *request)
{
	return request->op < KEY_OPS && operations[request->op].is_exclusive;
}

enum code key_request_handle(struct key_session *session, const struct key_request *request, struct span data,
			     struct buf *reply, struct err *err)
{
	if (request->op >= KEY_OPS || request->slot >= KEY_SLOTS)
		return malformed(err);
	if (operations[request->op].needs_claim && claimed == NULL)
		return err_set(err, CODE_UNAVAILABLE, "the key process has not loaded this node's keys yet");
	return operations[request->op].handle(&(struct job){ session, session->config, request, data, reply }, err);
}

void key_session_done(struct key_session *session)
{
	for (size_t i = 0; i < KEY_SLOTS; i++)
		key_unref(session->signers[i].key);
	if (session->backup != NULL)
		age_writer_free(session->backup);
	key_table_done(&session->backup_keys);
	buf_done(&session->encrypted);
}
