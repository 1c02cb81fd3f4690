/* SPDX-License-Identifier: Apache-2.0 */
/* The keys file is written as a whole: temporary file beside it, fsync, rename, fsync of the directory. A crash at any
 * instant leaves the old file or the new one, and perhaps a temporary file, which the next write replaces. */
#include "ca/keyfile.h"

#include "base/file.h"
#include "base/file_access.h"
#include "base/io_source.h"
#include "base/json_file.h"
#include "base/json_writer.h"
#include "base/secret.h"
#include "base/tar.h"
#include "base/text_file.h"
#include "ca/crypto.h"
#include "ca/ml_dsa.h"

#include <openssl/crypto.h>
#include <openssl/x509.h>

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FILE_MAX = 4 << 20 }; /* a keys file: some hundred bytes a key */

OWNABLE(PKCS8_PRIV_KEY_INFO, PKCS8_PRIV_KEY_INFO_free)

/* ---- tables ---- */

void key_table_done(struct key_table *table)
{
	for (size_t i = 0; i < table->n; i++) {
		free(table->entries[i].id);
		EVP_PKEY_free(table->entries[i].key);
	}
	free(table->entries);
	free(table->node);
	*table = (struct key_table){ 0 };
}

static int compare_entries(const void *a, const void *b)
{
	return strcmp(((const struct key_entry *)a)->id, ((const struct key_entry *)b)->id);
}

struct key_entry *key_table_find(const struct key_table *table, const char *id)
{
	struct key_entry wanted = { .id = (char *)id };

	if (table->n == 0)
		return NULL;
	return bsearch(&wanted, table->entries, table->n, sizeof *table->entries, compare_entries);
}

void key_table_put(struct key_table *table, const char *id, EVP_PKEY *key, bool known)
{
	struct key_entry *entry = key_table_find(table, id);

	EVP_PKEY_up_ref(key);
	if (entry != NULL) {
		EVP_PKEY_free(entry->key);
		entry->key = key;
		entry->known = known;
		return;
	}
	table->entries = xrealloc(table->entries, (table->n + 1) * sizeof *table->entries);
	table->entries[table->n++] = (struct key_entry){ xstrdup(id), key, known };
	qsort(table->entries, table->n, sizeof *table->entries, compare_entries);
}

enum code key_table_get(const struct key_table *table, const char *id, struct key **out, struct err *err)
{
	const struct key_entry *entry = key_table_find(table, id);

	if (entry == NULL)
		return err_set(err, CODE_NOT_FOUND, "no such key \"%s\"", id);
	return key_of_pair(entry->key, out, err);
}

void key_table_drop(struct key_table *table, const char *id)
{
	struct key_entry *entry = key_table_find(table, id);

	if (entry == NULL)
		return;
	free(entry->id);
	EVP_PKEY_free(entry->key);
	memmove(entry, entry + 1, (size_t)(table->entries + --table->n - entry) * sizeof *entry);
}

struct key_table key_table_copy(const struct key_table *table)
{
	struct key_table copy = *table;

	copy.entries = xcalloc(table->n + 1, sizeof *copy.entries);
	for (size_t i = 0; i < table->n; i++) {
		copy.entries[i] = table->entries[i];
		copy.entries[i].id = xstrdup(table->entries[i].id);
		EVP_PKEY_up_ref(copy.entries[i].key);
	}
	copy.node = table->node == NULL ? NULL : xstrdup(table->node);
	return copy;
}

enum code key_table_put_aside(struct key_table *table, const char *id, EVP_PKEY *key, struct err *err)
{
	uint8_t digest[20];
	OWN_BUF name = { 0 };

	TRY(key_subject_key_id(key, digest, err));
	buf_printf(&name, "%s.%02x%02x%02x%02x", id, digest[0], digest[1], digest[2], digest[3]);
	key_table_put(table, buf_text(&name), key, false);
	return CODE_OK;
}

struct key_entry *key_table_find_claim(const struct key_table *table, const struct key_claim *claim)
{
	for (size_t i = 0; i < table->n; i++)
		if (strncmp(table->entries[i].id, claim->id, strlen(claim->id)) == 0 &&
		    key_claim_matches(claim, table->entries[i].key))
			return &table->entries[i];
	return NULL;
}

struct key_entry *key_table_find_key(const struct key_table *table, const char *id, EVP_PKEY *key)
{
	return key_table_find_claim(table, &(struct key_claim){ id, key });
}

enum code key_table_merge(struct key_table *table, const struct key_table *from, struct err *err)
{
	for (size_t i = 0; i < from->n; i++) {
		const struct key_entry *entry = &from->entries[i];

		if (key_table_find_key(table, entry->id, entry->key) != NULL)
			continue;
		if (key_table_find(table, entry->id) == NULL)
			key_table_put(table, entry->id, entry->key, false);
		else
			TRY(key_table_put_aside(table, entry->id, entry->key, err));
	}
	return CODE_OK;
}

/* ---- reading ---- */

enum code key_file_read_bytes(const char *path, struct buf *out, struct key_table *table, struct err *err)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC), why;
	struct stat st;

	if (fd < 0)
		return errno == ENOENT ? CODE_OK : file_access_error(err, CODE_INTERNAL, errno, "open", path);
	table->there = true;
	table->mode = fstat(fd, &st) == 0 ? st.st_mode & 07777 : 0;
	buf_reserve(out, 64 << 10); /* a reallocation would leave keys in freed memory */
	why = file_read_fd(fd, FILE_MAX, out) ? 0 : errno;
	close(fd);
	if (why != 0)
		return err_errno(err, CODE_INTERNAL, why, "read", path);
	if (out->len > FILE_MAX)
		return err_set(err, CODE_INTERNAL, "keys file \"%s\" is larger than %d bytes", path, FILE_MAX);
	return CODE_OK;
}

static enum code parse_key(const char *id, const char *text, size_t len, EVP_PKEY **out, struct err *err)
{
	OWN_SECRET der = { 0 };
	OWN(PKCS8_PRIV_KEY_INFO) info = NULL;
	OWN(EVP_PKEY) key = NULL;
	const ASN1_OBJECT *oid;
	const uint8_t *at;
	enum key_type type;

	bool decoded = buf_unbase64(&der, text, len, 0);

	OPENSSL_cleanse((char *)text, len); /* the JSON reader's own copy of a private key */
	if (!decoded)
		return err_set(err, CODE_INTERNAL, "unable to decode keys JSON: key \"%s\" is not base64", id);
	at = der.data;
	info = d2i_PKCS8_PRIV_KEY_INFO(NULL, &at, (long)der.len);
	if (info == NULL || at != der.data + der.len)
		return err_crypto(err, CODE_INTERNAL, "unable to parse key \"%s\"", id);
	if (PKCS8_pkey_get0(&oid, NULL, NULL, NULL, info) == 1 &&
	    ml_dsa_is_oid((struct span){ OBJ_get0_data(oid), OBJ_length(oid) }))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "key \"%s\" is an ML-DSA key, and " ML_DSA_REFUSAL "; " ML_DSA_REMEDY, id);
	key = EVP_PKCS82PKEY(info);
	if (key == NULL)
		return err_crypto(err, CODE_INTERNAL, "unable to parse key \"%s\"", id);
	if (key_type_of(key, &type, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "unable to make key entry for key \"%s\"", id);
	*out = TAKE(key);
	return CODE_OK;
}

static enum code parse_json(const char *path, struct span bytes, struct arena *arena, const struct json **out,
			    struct err *err)
{
	struct span text;
	enum code rc;

	TRY(text_decode(bytes, path, FILE_MAX, arena, &text, err));
	rc = json_file_parse(text, path, arena, out, err);
	OPENSSL_cleanse((void *)text.data, text.len);
	return rc;
}

static enum code parse_file(const char *path, struct span text, struct key_table *table, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *root, *keys, *node;

	if (parse_json(path, text, arena, &root, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "unable to decode keys JSON: \"%s\"", path);
	keys = json_find(root, "keys");
	node = json_get(root, "node");
	if (root->kind != JSON_OBJECT || (keys != NULL && keys->kind != JSON_OBJECT && keys->kind != JSON_NULL))
		return err_set(err, CODE_INTERNAL, "unable to decode keys JSON: \"%s\" does not hold an object%s", path,
			       root->kind == JSON_OBJECT ? " of keys" : "");
	if (node != NULL && node->kind == JSON_STRING)
		table->node = xstrdup(node->text);
	if (keys == NULL)
		return CODE_OK;
	table->entries = xcalloc(keys->n + 1, sizeof *table->entries);
	for (const struct json *key = keys->first; key != NULL; key = key->next) {
		struct key_entry *entry = &table->entries[table->n];

		if (json_get(keys, key->name) != key)
			continue; /* of two with one name the last one counts, as in Go */
		if (key->kind != JSON_STRING)
			return err_set(err, CODE_INTERNAL, "unable to decode keys JSON: key \"%s\" is not a string", key->name);
		TRY(parse_key(key->name, key->text, key->len, &entry->key, err));
		entry->id = xstrdup(key->name);
		table->n++;
	}
	qsort(table->entries, table->n, sizeof *table->entries, compare_entries);
	return CODE_OK;
}

enum code key_table_parse(struct span text, const char *name, struct key_table *out, struct err *err)
{
	*out = (struct key_table){ 0 };
	if (parse_file(name, text, out, err) == CODE_OK)
		return CODE_OK;
	key_table_done(out);
	return CODE_INTERNAL;
}

enum code key_file_read(const char *path, struct key_table *out, struct err *err)
{
	OWN_SECRET text = { 0 };

	*out = (struct key_table){ 0 };
	TRY(key_file_read_bytes(path, &text, out, err));
	if (out->there && parse_file(path, buf_span(&text), out, err) != CODE_OK) {
		key_table_done(out);
		return CODE_INTERNAL;
	}
	return CODE_OK;
}

/* ---- writing ---- */

static enum code encode_key(const struct key_entry *entry, struct buf *out, struct err *err)
{
	OWN_SECRET der = { 0 };

	if (key_private_der(entry->key, &der, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "key \"%s\"", entry->id);
	json_write(out, J_BASE64(entry->id, der.data, der.len));
	return CODE_OK;
}

/* The same bytes as SPIRE's, but for the node: tabs, keys in order, no newline at the end. */
enum code key_table_format(const struct key_table *table, struct buf *out, struct err *err)
{
	OWN_SECRET compact = { 0 };

	/* A reallocation would leave keys behind in freed memory. This size avoids one in most cases. */
	buf_reserve(&compact, 256 + table->n * 4096);
	buf_reserve(out, compact.cap);
	json_write(&compact, J_BEGIN_OBJECT(NULL), J_BEGIN_OBJECT("keys"));
	for (size_t i = 0; i < table->n; i++)
		TRY(encode_key(&table->entries[i], &compact, err));
	json_write(&compact, J_END_OBJECT, J_IF(table->node != NULL, J_STR("node", table->node)), J_END_OBJECT);
	json_indent(out, buf_span(&compact), "\t");
	return CODE_OK;
}

enum code key_table_write_tar(const struct key_table *table, int64_t time_s, struct io_writer out, struct err *err)
{
	OWN_SECRET text = { 0 };
	struct span bytes;

	TRY(key_table_format(table, &text, err));
	bytes = buf_span(&text);
	return tar_write_file(out, KEY_FILE_IN_BACKUP, time_s, bytes.len, io_from_span(&bytes), err);
}

enum code key_file_write(const char *path, const struct key_table *table, struct err *err)
{
	OWN_SECRET text = { 0 };

	TRY(key_table_format(table, &text, err));
	return file_replace(path, (struct span){ text.data, text.len }, "keys", err);
}

char *key_file_beside(const char *path, const char *node)
{
	OWN_BUF own = { 0 };

	buf_printf(&own, "%s." NAME "-%.8s", path, node);
	return xstrdup(buf_text(&own));
}
