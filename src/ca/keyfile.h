/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_KEYFILE_H
#define CA_KEYFILE_H

#include "base/err.h"
#include "base/io.h"
#include "ca/key_manager.h"

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* The file of KeyManager "disk": SPIRE's {"keys": {id: base64 PKCS#8}}, and beside "keys" a member "node", which
 * SPIRE's reader passes over: whose keys they are. A table also does for keys that no file has. For authority/keys_*.c. */

struct key_entry {
	char *id;
	EVP_PKEY *key;
	bool known; /* the state knows it, or this process has made it */
};

struct key_table {
	struct key_entry *entries; /* sorted by id */
	size_t n;
	char *node;  /* NULL: the file does not say */
	bool there;  /* there is such a file */
	bool encrypted; /* the file is encrypted (ca/key_cipher.h) */
	mode_t mode; /* of the file */
};

void key_table_done(struct key_table *table);
#define OWN_KEY_TABLE __attribute__((cleanup(key_table_done))) struct key_table
struct key_entry *key_table_find(const struct key_table *table, const char *id);
/* Takes a reference of `key`; what has been under `id` goes. */
void key_table_put(struct key_table *table, const char *id, EVP_PKEY *key, bool known);
/* As KeyManagers answer it: NOT_FOUND if there is none. */
enum code key_table_get(const struct key_table *table, const char *id, struct key **out, struct err *err);
void key_table_drop(struct key_table *table, const char *id);
struct key_table key_table_copy(const struct key_table *table);

/* Two keys for one ID can share a table, because one of them gets the ID with a suffix. key_table_put_aside adds such a
 * suffix, and key_table_find_key finds a key with or without one. */
enum code key_table_put_aside(struct key_table *table, const char *id, EVP_PKEY *key, struct err *err);
struct key_entry *key_table_find_key(const struct key_table *table, const char *id, EVP_PKEY *key);
struct key_entry *key_table_find_claim(const struct key_table *table, const struct key_claim *claim);
/* Adds the keys of `from` that `table` lacks. An existing key keeps its ID. */
enum code key_table_merge(struct key_table *table, const struct key_table *from, struct err *err);

/* The text of a key file. key_table_parse quotes `name` in errors. The caller of key_table_format must wipe `out`. */
enum code key_table_parse(struct span text, const char *name, struct key_table *out, struct err *err);
enum code key_table_format(const struct key_table *table, struct buf *out, struct err *err);
/* Writes that text as the member KEY_FILE_IN_BACKUP of a tar archive. */
#define KEY_FILE_IN_BACKUP "keys.json"
enum code key_table_write_tar(const struct key_table *table, int64_t time_s, struct io_writer out, struct err *err);

/* Appends the bytes of a key file, which the caller must wipe, and sets table->there and table->mode. No file: OK. */
enum code key_file_read_bytes(const char *path, struct buf *out, struct key_table *table, struct err *err);
/* No file: an empty table, and OK. These two know no encryption, so the server uses ca/key_cipher.h for CA keys. */
enum code key_file_read(const char *path, struct key_table *out, struct err *err);
/* Atomic and durable, 0600. Written by root, it belongs to whom the former file or the folder belongs to. */
enum code key_file_write(const char *path, const struct key_table *table, struct err *err);
char *key_file_beside(const char *path, const char *node); /* where a node's keys are if `path` has another server's; to be freed */

/* In data_dir: keys from SPIRE or from a backup that the KeyManager cannot store in its usual place. */
#define KEY_FILE_OF_TAKEOVER "takeover-keys.json"

#endif
