/* SPDX-License-Identifier: Apache-2.0 */
/* KeyManager "disk". It rewrites its whole file at each new key; the table in memory changes only after the file did.
 *
 * Two rules keep every key that somebody may need. A file with keys that the state does not know, another server's
 * maybe, is read and never written: ours go into one beside it. And a new authority's key stands beside the one that it
 * is to follow, as "x509-CA-A.new", until the state has noted it: whenever the process ends, the file holds what the
 * state says.
 *
 * A file that cannot be decrypted may hold this node's keys. It is therefore an error, and never a reason to use
 * another file. */
#include "authority/keys_disk_encryption.h"
#include "base/arena.h"
#include "base/file.h"
#include "base/list.h"
#include "base/log.h"
#include "base/offload.h"
#include "ca/key_manager.h"
#include "ca/keyfile.h"
#include "ca/new_pair.h"
#include "config/plugin.h"
#include "raft/node.h"

#include <errno.h>
#include <libgen.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SUBSYSTEM KV("subsystem_name", "key_manager")

struct disk {
	struct key_manager manager; /* first: what the others see */
	pthread_mutex_t lock;       /* held by a writer, also while it waits for the disk */
	pthread_mutex_t table_lock; /* held briefly to change `table`, and by readers, which run on a loop */
	char *path;
	struct key_table table;
	bool claimed; /* changes under both locks */
	struct key_cipher cipher;
	const char *data_dir;
	struct timespec checked; /* the change time of the file when it last had all keys */
};

static struct disk *disk_of(struct key_manager *manager)
{
	return LIST_ITEM(manager, struct disk, manager);
}

/* --- whose keys --- */

static bool is_known(EVP_PKEY *key, const struct key_claim *known, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (key_claim_matches(&known[i], key))
			return true;
	return false;
}

static bool is_ours(const struct key_table *table, const char *node, const struct key_claim *known, size_t n)
{
	if (table->node != NULL && strcmp(table->node, node) == 0)
		return true;
	for (size_t i = 0; i < table->n; i++)
		if (strncmp(table->entries[i].id, KEY_ACME_PREFIX, strlen(KEY_ACME_PREFIX)) != 0 &&
		    !is_known(table->entries[i].key, known, n))
			return false;
	return true;
}

#define REPLACE "if anyone else may have accessed the keys, rotate the authorities with `" NAME " ca rotate`"

/* Whoever may write it may have put his own keys there: refused, as with the peer key. One that everybody may read, as
 * a copy that was put back often is, is closed. The group's rights stay: a volume of Kubernetes with fsGroup gives them
 * anew at each mount. */
static enum code check_mode(const char *path, const struct key_table *table, struct err *err)
{
	char mode[8];

	snprintf(mode, sizeof mode, "%04o", (unsigned)table->mode);
	if ((table->mode & 02) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "\"%s\" contains this server's private CA keys and is world-writable (mode %s); run "
			       "chmod 600 on the file; " REPLACE,
			       path, mode);
	if (table->encrypted)
		return CODE_OK;
	if ((table->mode & 04) != 0)
		log_warn(chmod(path, 0600) == 0 ? "The file with this server's private CA keys was world-readable and "
						  "now has mode 0600; " REPLACE
						: "The file with this server's private CA keys is world-readable; run "
						  "chmod 600 on the file; " REPLACE,
			 SUBSYSTEM, KV("path", path), KV("mode", mode));
	else if ((table->mode & 070) != 0)
		log_warn("The file with this server's private CA keys is accessible to its group; run chmod 600 on the "
			 "file unless only the server is in the group, as with a pod's fsGroup",
			 SUBSYSTEM, KV("path", path), KV("mode", mode));
	return CODE_OK;
}

/* Reads keys_path, and this node's file beside it if `node` is not empty. Once that file exists, it has all keys of the
 * node, so keys_path may be encrypted with a key that this node does not have. */
static enum code read_files(const struct key_cipher *cipher, const char *path, const char *node,
			    struct key_table *first, struct key_table *beside, struct err *err)
{
	char *own = key_file_beside(path, node);
	enum code rc = node[0] == '\0' ? CODE_OK : key_cipher_read(cipher, own, beside, err);

	free(own);
	TRY(rc);
	rc = key_cipher_read(cipher, path, first, err);
	return beside->there && (rc == CODE_PERMISSION_DENIED || rc == CODE_UNAUTHENTICATED) ? CODE_OK : rc;
}

/* Decides which file is written. `table` begins as the content of keys_path, and becomes that of the chosen file.
 * `aside`: what the other one holds. */
static enum code choose_file(struct disk *disk, const char *node, const struct key_claim *known, size_t n,
			     struct key_table *table, struct key_table *aside, struct err *err)
{
	char *own = key_file_beside(disk->path, node);
	struct key_table beside;
	enum code rc = key_cipher_read(&disk->cipher, own, &beside, err);

	if (rc != CODE_OK || (!beside.there && is_ours(table, node, known, n))) {
		free(own);
		return rc == CODE_OK ? check_mode(disk->path, table, err) : rc;
	}
	if (beside.there)
		log_info("Using a separate key file next to keys_path", SUBSYSTEM, KV("path", own));
	else
		log_warn("keys_path contains keys that are not in this server's state, possibly from a SPIRE server; "
			 "leaving the file unchanged and using a separate key file next to it",
			 SUBSYSTEM, KV("keys_path", disk->path), KV("path", own));
	*aside = *table;
	*table = beside;
	free(disk->path);
	disk->path = own;
	return check_mode(own, table, err);
}

/* A key that the state does not know makes room for another one, and is kept. */
static void move_aside(struct key_table *table, const char *id, const struct key_claim *known, size_t n)
{
	const struct key_entry *entry = key_table_find(table, id);

	if (entry != NULL && !entry->known && !is_known(entry->key, known, n))
		key_table_put_aside(table, id, entry->key, NULL);
}

/* `id` is `key` from now on, and the key has no other name. */
static void settle(struct key_table *table, const char *id, EVP_PKEY *key, const struct key_claim *known, size_t n)
{
	const struct key_entry *have = key_table_find(table, id);

	EVP_PKEY_up_ref(key);
	if (have != NULL && EVP_PKEY_eq(have->key, key) != 1)
		move_aside(table, id, known, n);
	for (size_t i = table->n; i-- > 0;)
		if (EVP_PKEY_eq(table->entries[i].key, key) == 1)
			key_table_drop(table, table->entries[i].id);
	key_table_put(table, id, key, true);
	EVP_PKEY_free(key);
}

/* Each id gets the newest key that the state knows by it. -> whether one came from the other file. */
static bool arrange(struct key_table *table, const struct key_table *aside, const struct key_claim *known, size_t n)
{
	bool taken = false;

	for (size_t i = 0; i < n; i++) {
		const struct key_entry *have = key_table_find(table, known[i].id);
		const struct key_entry *found = key_table_find_claim(table, &known[i]);

		if (have != NULL && have->known)
			continue;
		if (found == NULL) {
			found = key_table_find_claim(aside, &known[i]);
			taken |= found != NULL;
		}
		if (found != NULL)
			settle(table, known[i].id, found->key, known, n);
	}
	return taken;
}

/* Without this a server would start, and fail at its first key only. */
static enum code check_directory(const char *path, struct err *err)
{
	char *copy = xstrdup(path);
	const char *directory = dirname(copy);
	struct stat st;
	enum code rc = CODE_OK;

	if (stat(directory, &st) != 0)
		rc = err_errno(err, CODE_INTERNAL, errno, "stat", directory);
	else if (!S_ISDIR(st.st_mode))
		rc = err_errno(err, CODE_INTERNAL, ENOTDIR, "stat", directory);
	free(copy);
	return rc;
}

/* Exchanges the table that readers see with `table`. */
static void swap_table(struct disk *disk, struct key_table *table, bool claimed)
{
	struct key_table former = disk->table;

	pthread_mutex_lock(&disk->table_lock);
	disk->table = *table;
	disk->claimed = claimed;
	pthread_mutex_unlock(&disk->table_lock);
	*table = former;
}

/* Works on a copy of the table, because a backup may read the table at any time. */
static enum code claim_locked(struct disk *disk, const char *node, const struct key_claim *known, size_t n,
			      struct err *err)
{
	OWN_KEY_TABLE table = key_table_copy(&disk->table);
	OWN_KEY_TABLE aside = { 0 };
	OWN_BUF keys_path = { 0 };

	buf_puts(&keys_path, disk->path);
	if (!disk->claimed) {
		TRY(choose_file(disk, node, known, n, &table, &aside, err));
		TRY(key_cipher_convert(&disk->cipher, disk->path, err));
	}
	free(table.node);
	table.node = xstrdup(node);
	if (arrange(&table, &aside, known, n))
		TRY(key_cipher_write(&disk->cipher, disk->path, &table, err));
	if (!disk->claimed && disk->cipher.path != NULL)
		disk_encryption_convert_copies(&disk->cipher, disk->data_dir, buf_text(&keys_path), disk->path);
	swap_table(disk, &table, true);
	return CODE_OK;
}

/* Settles which file is written. It is that of keys_path if the state knows all keys in it or they are marked as this node's. Else
 * that one is never touched, and the one beside it is taken; keys that the state knows are found in either. FAILED_PRECONDITION:
 * everybody may write the file with our keys. */
static enum code claim(struct key_manager *manager, const char *node, const struct key_claim *known, size_t n, struct err *err)
{
	struct disk *disk = disk_of(manager);
	enum code rc;

	TRY(check_directory(disk->path, err)); /* a first start has made it by now, if it lies in data_dir */
	pthread_mutex_lock(&disk->lock);
	rc = claim_locked(disk, node, known, n, err);
	pthread_mutex_unlock(&disk->lock);
	return rc;
}

/* --- the manager --- */

/* The file becomes what `table` says, then ours does. Takes the table over. */
static enum code replace(struct disk *disk, struct key_table *table, struct err *err)
{
	enum code rc = key_cipher_write(&disk->cipher, disk->path, table, err);

	if (rc == CODE_OK)
		swap_table(disk, table, disk->claimed);
	else
		err_wrap(err, rc, "unable to write entries");
	key_table_done(table);
	return rc;
}

/* A change of the file, which is synced: beside the loop. */
struct order {
	struct disk *disk; /* which is there until all loops have ended */
	char *id;
	EVP_PKEY *pair; /* NULL: the new one of that id has been noted */
	enum code code;
	struct err err;
};

static void add(struct order *order)
{
	struct disk *disk = order->disk;
	struct key_table table = key_table_copy(&disk->table);
	OWN_BUF name = { 0 };

	buf_printf(&name, "%s" KEY_NEXT_SUFFIX, order->id);
	key_table_put(&table, buf_text(&name), order->pair, true);
	order->code = replace(disk, &table, &order->err);
}

static void settle_new(struct order *order)
{
	struct disk *disk = order->disk;
	const struct key_entry *entry;
	struct key_table table;
	OWN_BUF name = { 0 };

	buf_printf(&name, "%s" KEY_NEXT_SUFFIX, order->id);
	entry = key_table_find(&disk->table, buf_text(&name));
	if (entry == NULL)
		return;
	pthread_mutex_lock(&disk->table_lock);
	settle(&disk->table, order->id, entry->key, NULL, 0); /* a write that fails now is made good by the next */
	pthread_mutex_unlock(&disk->table_lock);
	table = key_table_copy(&disk->table);
	order->code = replace(disk, &table, &order->err);
}

static void carry_out(void *ctx)
{
	struct order *order = ctx;

	pthread_mutex_lock(&order->disk->lock);
	if (order->pair != NULL)
		add(order);
	else
		settle_new(order);
	pthread_mutex_unlock(&order->disk->lock);
}

static void order_free(void *ctx)
{
	struct order *order = ctx;

	EVP_PKEY_free(order->pair);
	free(order->id);
	free(order);
}

/* Takes the pair over. */
static enum code change(struct key_manager *manager, const char *id, EVP_PKEY *pair, struct err *err)
{
	struct order *order = xcalloc(1, sizeof *order);
	enum code rc;

	order->disk = disk_of(manager);
	order->id = xstrdup(id);
	order->pair = pair;
	if (offload(carry_out, order_free, order) != CODE_OK)
		return err_set(err, CODE_CANCELLED, "cannot write the key: the server is shutting down");
	rc = order->code;
	if (rc != CODE_OK && err != NULL)
		*err = order->err;
	order_free(order);
	return rc;
}

static enum code prepare(struct key_manager *manager, const char *id, enum key_type type, struct key **out, struct err *err)
{
	OWN_STRUCT(key) key = NULL;
	OWN(EVP_PKEY) pair = NULL;

	TRY(new_pair(type, &pair, err));
	TRY(key_of_pair(pair, &key, err));
	TRY(change(manager, id, TAKE(pair), err));
	*out = TAKE(key);
	return CODE_OK;
}

static enum code noted(struct key_manager *manager, const char *id, struct err *err)
{
	return change(manager, id, NULL, err);
}

static enum code get(struct key_manager *manager, const char *id, struct key **out, struct err *err)
{
	struct disk *disk = disk_of(manager);
	enum code rc;

	pthread_mutex_lock(&disk->table_lock);
	rc = key_table_get(&disk->table, id, out, err);
	pthread_mutex_unlock(&disk->table_lock);
	return rc;
}

static void copy_keys(struct key_manager *manager, struct key_table *out)
{
	struct disk *disk = disk_of(manager);

	pthread_mutex_lock(&disk->table_lock);
	/* Until the claim, the table may hold another server's keys. */
	*out = disk->claimed ? key_table_copy(&disk->table) : (struct key_table){ 0 };
	pthread_mutex_unlock(&disk->table_lock);
}

struct stored_check {
	struct disk *disk;
	bool restored;
};

/* A file with other content is never overwritten, because an operator may have put it there. */
static enum code compare_with_file(struct stored_check *check, struct err *err)
{
	const struct disk *disk = check->disk;
	OWN_KEY_TABLE stored = { 0 };

	TRY(key_cipher_read(&disk->cipher, disk->path, &stored, err));
	check->restored = !stored.there && disk->table.n > 0;
	if (check->restored)
		return key_cipher_write(&disk->cipher, disk->path, &disk->table, err);
	for (const struct key_entry *key = disk->table.entries; key < disk->table.entries + disk->table.n; key++)
		if (key->known && key_table_find_claim(&stored, &(struct key_claim){ key->id, key->key }) == NULL)
			return err_set(err, CODE_DATA_LOSS, "%s lacks the current key %s", disk->path, key->id);
	if ((stored.mode & S_IWOTH) != 0)
		return check_mode(disk->path, &stored, err);
	return CODE_OK;
}

static enum code check_file(void *arg, struct err *err)
{
	struct stored_check *check = arg;
	struct disk *disk = check->disk;
	enum code rc = CODE_OK;
	struct stat st = { 0 };

	pthread_mutex_lock(&disk->lock);
	if (stat(disk->path, &st) != 0 || memcmp(&st.st_ctim, &disk->checked, sizeof st.st_ctim) != 0)
		rc = compare_with_file(check, err);
	if (rc == CODE_OK)
		disk->checked = st.st_ctim;
	pthread_mutex_unlock(&disk->lock);
	return rc;
}

static enum code check_stored(struct key_manager *manager, bool *restored, struct err *err)
{
	struct stored_check check = { disk_of(manager) };

	if (offload_call(check_file, &check, err) != CODE_OK)
		return err->code = CODE_DATA_LOSS;
	*restored = check.restored;
	return CODE_OK;
}

static void close_disk(struct key_manager *manager)
{
	struct disk *disk = disk_of(manager);

	key_table_done(&disk->table);
	key_cipher_done(&disk->cipher);
	pthread_mutex_destroy(&disk->lock);
	pthread_mutex_destroy(&disk->table_lock);
	free(disk->path);
	free(disk);
}

static const struct key_manager_ops ops = {
	.claim = claim,
	.get = get,
	.prepare = prepare,
	.noted = noted,
	.copy_keys = copy_keys,
	.check_stored = check_stored,
	.close = close_disk,
};

/* --- the plugin --- */

struct disk_keys {
	const char *keys_path;
	struct key_encryption encryption;
	enum tri encrypt;
};

static const struct option options[] = {
	OPT(STRING, disk_keys, keys_path, "keys_path", NULL,
	    "Path to the file that stores the server's private keys. The file is unencrypted unless an encryption key "
	    "is set. Required"),
	{ .key = "encryption_key_file",
	  .type = OPTION_STRING,
	  .offset = offsetof(struct disk_keys, encryption.key_file),
	  .empty_counts = true,
	  .help = "Path to an age identity file, from `" NAME
		  " snapshot keygen` or `age-keygen`. Its first key encrypts "
		  "keys_path, and further keys only decrypt it (docs/deploy/key-storage.md)" },
	{ .key = "encryption_key_credential",
	  .type = OPTION_STRING,
	  .offset = offsetof(struct disk_keys, encryption.credential),
	  .empty_counts = true,
	  .help = "Name of a systemd credential that contains the identity file, instead of encryption_key_file" },
	OPT(BOOL, disk_keys, encrypt, "encrypt", NULL,
	    "If false, the encryption key only decrypts, and the next start stores keys_path unencrypted. The default "
	    "is true if an encryption key is set"),
	END,
};

/* Keys that are there are read; a new file may lie in a folder that is yet to be made. */
static enum code open_disk(const struct config *config, const void *data, struct key_manager **out, struct err *err)
{
	const struct disk_keys *keys = data;
	const char *data_dir = config == NULL ? NULL : config->data_dir;
	OWN_KEY_CIPHER cipher = { 0 };
	OWN_KEY_TABLE beside = { 0 };
	struct key_table table = { 0 };
	struct disk *disk;
	char node[37] = "";

	if (data_dir != NULL)
		node_peek(data_dir, node);
	TRY(disk_encryption_open(config, keys->keys_path, &keys->encryption, &cipher, err));
	TRY(read_files(&cipher, keys->keys_path, node, &table, &beside, err));
	disk = xcalloc(1, sizeof *disk);
	disk->manager.ops = &ops;
	disk->path = xstrdup(keys->keys_path);
	disk->table = table;
	disk->data_dir = data_dir;
	disk->cipher = cipher;
	cipher = (struct key_cipher){ 0 };
	pthread_mutex_init(&disk->lock, NULL);
	pthread_mutex_init(&disk->table_lock, NULL);
	*out = &disk->manager;
	return CODE_OK;
}

/* Creates the missing directories above `path`. If root restores for the owner of data_dir, that user gets them. */
static enum code make_directories(const char *path, const char *data_dir, struct arena *arena, struct err *err)
{
	struct stat owner;
	bool gives = geteuid() == 0 && stat(data_dir, &owner) == 0 && owner.st_uid != 0;

	for (const char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
		const char *directory = arena_strndup(arena, path, (size_t)(slash - path));

		if (access(directory, F_OK) == 0)
			continue;
		TRY(file_make_folders(directory, 0750, err));
		if (gives && lchown(directory, owner.st_uid, owner.st_gid) != 0)
			return err_errno(err, CODE_INTERNAL, errno, "chown", directory);
		if (!file_sync_parent(directory))
			return err_errno(err, CODE_INTERNAL, errno, "sync the directory of", directory);
	}
	return CODE_OK;
}

/* Chooses the file as a claim does, with the backup's keys in place of those that the state knows. */
static enum code restore(const struct config *config, const void *data, const struct key_table *backup, struct err *err)
{
	const struct disk_keys *keys = data;
	const char *path = keys->keys_path;
	OWN_STRUCT(arena) arena = arena_new();
	struct key_claim *known = arena_alloc(arena, (backup->n + 1) * sizeof *known);
	OWN_KEY_CIPHER cipher = { 0 };
	OWN_KEY_TABLE first = { 0 };
	OWN_KEY_TABLE beside = { 0 };
	struct key_table *table = &first;

	if (backup->node == NULL || backup->node[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "the keys in the backup do not name their node");
	for (size_t i = 0; i < backup->n; i++)
		known[i] = (struct key_claim){ backup->entries[i].id, backup->entries[i].key };
	TRY(disk_encryption_open(config, path, &keys->encryption, &cipher, err));
	TRY(read_files(&cipher, path, backup->node, &first, &beside, err));
	if (beside.there || !is_ours(&first, backup->node, known, backup->n)) {
		char *own = key_file_beside(path, backup->node);

		path = arena_strdup(arena, own);
		free(own);
		table = &beside;
	}
	TRY(check_mode(path, table, err));
	/* The next claim gives each ID to the key that the restored state expects. */
	TRY(key_table_merge(table, backup, err));
	free(table->node);
	table->node = xstrdup(backup->node);
	TRY(make_directories(path, config->data_dir, arena, err));
	return key_cipher_write(&cipher, path, table, err);
}

/* A first start makes the data directory, and those above it, before it writes keys. */
static bool is_made_by_start(const struct config *config, const char *path)
{
	const char *slash = strrchr(path, '/');
	size_t len = slash == NULL ? 0 : (size_t)(slash - path);

	return len > 0 && strncmp(config->data_dir, path, len) == 0 &&
	       (config->data_dir[len] == '\0' || config->data_dir[len] == '/');
}

/* What everybody can write is refused where this server's own keys are in it. */
static enum code look_at_mode(const char *path, struct err *err)
{
	struct stat st;

	if (stat(path, &st) != 0 || (st.st_mode & S_IWOTH) == 0)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "\"%s\" contains this server's private CA keys and is world-writable; run chmod 600 on the file "
		       "and rotate the authorities",
		       path);
}

/* What a start would do with the file of keys_path, as far as its own words tell. */
enum place {
	PLACE_HERE,   /* it is ours, or yet to be made */
	PLACE_BESIDE, /* it holds another server's keys: ours are in a file beside it */
	PLACE_STATE,  /* ours if the state knows what is in it */
};

static enum place foresee(const struct key_table *table, const char *node, bool beside)
{
	if (beside)
		return PLACE_BESIDE;
	if (is_ours(table, node, NULL, 0))
		return PLACE_HERE;
	return node[0] == '\0' || table->node != NULL ? PLACE_BESIDE : PLACE_STATE;
}

static bool is_unreadable(const char *path)
{
	return access(path, R_OK) != 0 && errno == EACCES;
}

static enum code look_at_files(const struct config *config, const struct disk_keys *keys, const char *node,
			       const char *own, struct err *err)
{
	const char *path = keys->keys_path;
	bool beside = node[0] != '\0' && access(own, F_OK) == 0, key_is_hidden;
	OWN_KEY_CIPHER cipher = { 0 };
	OWN_KEY_TABLE table = { 0 };
	OWN_KEY_TABLE own_table = { .there = beside };
	struct err hidden = { 0 };
	enum place place;
	enum code rc;

	TRY(disk_encryption_look(config, path, &keys->encryption, &cipher, &key_is_hidden, err));
	if (is_unreadable(path) && key_cipher_read(&cipher, path, &table, &hidden) != CODE_OK) {
		log_warn("Cannot check keys_path", KV("error", hidden.text)); /* the server may be another user */
		return CODE_OK;
	}
	if (!is_made_by_start(config, path))
		TRY(check_directory(path, err));
	rc = read_files(&cipher, path, is_unreadable(own) ? "" : node, &table, &own_table, err);
	if (rc == CODE_UNAUTHENTICATED && key_is_hidden)
		return beside ? look_at_mode(own, err) : look_at_mode(path, err);
	TRY(rc);
	place = foresee(&table, node, beside);
	if (place == PLACE_BESIDE)
		log_warn("keys_path contains another server's keys; this server will leave the file unchanged and use "
			 "a separate key file next to it",
			 KV("keys_path", path), KV("path", own));
	else if (place == PLACE_STATE)
		log_info("The server will use the keys in keys_path if they match the state in data_dir; otherwise it "
			 "will leave the file unchanged and use a separate key file next to it",
			 KV("keys_path", path), KV("path", own));
	if (place == PLACE_BESIDE && cipher.encrypts && table.there && !table.encrypted)
		log_warn(FOREIGN_FILE_STAYS_PLAIN, KV("path", path));
	if (beside)
		return look_at_mode(own, err);
	return place == PLACE_HERE ? look_at_mode(path, err) : CODE_OK;
}

static enum code look(const struct config *config, const void *data, const char *node, struct err *err)
{
	const struct disk_keys *keys = data;
	char *own = key_file_beside(keys->keys_path, node[0] == '\0' ? "*" : node);
	enum code rc = look_at_files(config, keys, node, own, err);

	free(own);
	return rc;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	struct disk_keys *keys = data;
	const struct key_manager_plugin plugin = {
		.name = "disk",
		.keys = keys,
		.open = open_disk,
		.look = look,
		.restore = restore,
		.file = keys->keys_path,
		.encryption = &keys->encryption,
		.is_local = true,
	};

	TRY(plugin_require(keys->keys_path, "keys_path", err));
	TRY(disk_encryption_check(&keys->encryption, keys->encrypt == TRI_TRUE, err));
	/* An unknown key is usually only a warning, but here the keys would stay unencrypted. */
	if (plugin_has_unknown_key(c, "KeyManager", "crypt"))
		return WRONG(err, "the settings for encryption are encryption_key_file, encryption_key_credential and "
				  "encrypt");
	keys->encryption.decrypt_only = keys->encrypt == TRI_FALSE;
	c->out->key_manager = arena_memdup(c->arena, &plugin, sizeof plugin);
	return CODE_OK;
}

PLUGIN(keys_disk) = {
	.type = "KeyManager",
	.name = "disk",
	.keys = { .size = sizeof(struct disk_keys), .options = options },
	.check = check,
};
