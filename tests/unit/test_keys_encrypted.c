/* SPDX-License-Identifier: Apache-2.0 */
/* KeyManager "disk" with an encryption key, and its restore function. */
#include "authority/keys_disk.c"

#include "base/fault.h"
#include "base/secret.h"
#include "ca/age.h"
#include "lib/test.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <sys/mman.h>

OWNABLE_STRUCT(key_manager, key_manager_close)

#define NODE "6f1c2b7a-0000-4000-8000-000000000001"
#define OTHER_NODE "0badcafe-0000-4000-8000-000000000002"
#define BESIDE "data/keys.json." NAME "-6f1c2b7a"
#define KEYS "data/keys.json"
#define CA "x509-CA-A"

static struct arena *arena;
static struct config config;
static struct err err;

/* Each test runs in an empty directory with the identity files "a", "b" and "b+a", and the directory "data". */
static void set_up(const char *name);
#define KEYS_TEST(name)                                                                                                \
	static void run_##name(void);                                                                                  \
	TEST(name)                                                                                                     \
	{                                                                                                              \
		OWN_STRUCT(arena) own = arena_new();                                                                   \
                                                                                                                       \
		arena = own;                                                                                           \
		set_up(#name);                                                                                         \
		run_##name();                                                                                          \
	}                                                                                                              \
	static void run_##name(void)

static void put(const char *path, struct span bytes)
{
	CHECK_CODE(file_replace(path, bytes, NULL, &err), CODE_OK);
}

static struct span content(const char *path)
{
	struct span bytes = { 0 };

	CHECK_CODE(file_read(path, arena, &bytes, &err), CODE_OK);
	return bytes;
}

static void check_content(const char *path, struct span wanted)
{
	struct span got = content(path);

	CHECK_NUM(got.len, wanted.len);
	CHECK_BYTES(got.data, wanted.data, wanted.len);
}

static void add_identity(struct buf *text)
{
	OWN_AGE_IDENTITIES identities = { 0 };

	CHECK_CODE(age_identities_generate(&identities, &err), CODE_OK);
	age_identity_format(&identities.items[0], text);
}

static void set_up(const char *name)
{
	const char *directory = arena_printf(arena, "%s/%s", test_dir(), name);
	OWN_BUF a = { 0 };
	OWN_BUF b = { 0 };

	log_set_level(LOG_ERROR);
	CHECK_CODE(file_make_folders(arena_printf(arena, "%s/data", directory), 0700, &err), CODE_OK);
	CHECK_NUM(chdir(directory), 0);
	config = (struct config){ .data_dir = "data" };
	add_identity(&a);
	add_identity(&b);
	put("a", buf_span(&a));
	put("b", buf_span(&b));
	buf_append(&b, a.data, a.len);
	put("b+a", buf_span(&b));
}

static struct disk_keys with(const char *key_file)
{
	return (struct disk_keys){ .keys_path = KEYS, .encryption.key_file = key_file };
}

/* Opens and claims, as a start does. The state knows `key` unless it is NULL. */
static enum code start(struct disk_keys keys, EVP_PKEY *key, struct key_manager **out)
{
	OWN_STRUCT(key_manager) manager = NULL;
	OWN_STRUCT(key) found = NULL;

	TRY(open_disk(&config, &keys, &manager, &err));
	TRY(key_manager_claim(manager, NODE, &(struct key_claim){ CA, key }, key != NULL, &err));
	if (key != NULL) {
		TRY(key_manager_get(manager, CA, &found, &err));
		CHECK_NUM(EVP_PKEY_eq(key_public(found), key), 1);
	}
	if (out != NULL)
		*out = TAKE(manager);
	return CODE_OK;
}

static struct key_table new_table(const char *node)
{
	struct key_table table = { .node = node == NULL ? NULL : xstrdup(node) };
	OWN(EVP_PKEY) key = NULL;

	CHECK_CODE(key_generate(KEY_EC_P256, &key, &err), CODE_OK);
	key_table_put(&table, CA, key, false);
	return table;
}

static void store(const char *key_file, const char *path, const struct key_table *table)
{
	OWN_KEY_CIPHER cipher = { 0 };

	CHECK_CODE(key_cipher_open(&(struct key_encryption){ key_file }, &cipher, &err), CODE_OK);
	CHECK_CODE(key_cipher_write(&cipher, path, table, &err), CODE_OK);
}

static void check_encrypted(const char *key_file, const char *path, struct span wanted)
{
	OWN_KEY_CIPHER cipher = { 0 };
	OWN_SECRET text = { 0 };

	CHECK(age_applies(content(path)));
	CHECK_CODE(key_cipher_open(&(struct key_encryption){ key_file }, &cipher, &err), CODE_OK);
	CHECK_CODE(key_cipher_read_text(&cipher, path, &text, &err), CODE_OK);
	CHECK_NUM(text.len, wanted.len);
	CHECK_BYTES(text.data, wanted.data, wanted.len);
}

/* --- conversion --- */

KEYS_TEST(a_start_encrypts_rotates_and_decrypts_the_same_text)
{
	OWN_KEY_TABLE table = new_table(NODE);
	EVP_PKEY *key = table.entries[0].key;
	struct disk_keys off = with("b");
	struct span plain, encrypted;

	store(NULL, KEYS, &table);
	plain = content(KEYS);
	CHECK_CODE(start(with("a"), key, NULL), CODE_OK);
	check_encrypted("a", KEYS, plain);

	encrypted = content(KEYS);
	put(KEYS ".tmp", plain);
	CHECK_CODE(start(with("a"), key, NULL), CODE_OK);
	check_content(KEYS, encrypted);
	CHECK_NUM(access(KEYS ".tmp", F_OK), -1);

	CHECK_CODE(start(with("b+a"), key, NULL), CODE_OK);
	check_encrypted("b", KEYS, plain);
	CHECK_CODE(start(with("a"), key, NULL), CODE_PERMISSION_DENIED);

	off.encryption.decrypt_only = true;
	CHECK_CODE(start(off, key, NULL), CODE_OK);
	check_content(KEYS, plain);
}

KEYS_TEST(new_keys_are_encrypted)
{
	OWN_STRUCT(key_manager) manager = NULL;
	OWN_STRUCT(key) key = NULL;

	CHECK_CODE(start(with("a"), NULL, &manager), CODE_OK);
	CHECK_CODE(key_manager_prepare(manager, CA, KEY_EC_P256, &key, &err), CODE_OK);
	CHECK(age_applies(content(KEYS)));
	CHECK_CODE(key_manager_noted(manager, CA, &err), CODE_OK);
	CHECK(age_applies(content(KEYS)));
	CHECK_CODE(start(with("a"), key_public(key), NULL), CODE_OK);
}

KEYS_TEST(a_failed_conversion_leaves_the_file)
{
	static const char *const points[] = { "keys.encrypt", "keys.sync", "keys.rename" };
	OWN_KEY_TABLE table = new_table(NODE);
	struct span plain;

	store(NULL, KEYS, &table);
	plain = content(KEYS);
	for (size_t i = 0; i < sizeof points / sizeof *points; i++) {
		fault_arm(points[i], 1);
		CHECK_CODE(start(with("a"), table.entries[0].key, NULL), CODE_INTERNAL);
		fault_disarm();
		assert_non_null(strstr(err.text, "cannot encrypt the key file"));
		check_content(KEYS, plain);
		CHECK_NUM(access(KEYS ".tmp", F_OK), -1);
	}
}

KEYS_TEST(a_world_writable_file_is_not_converted)
{
	OWN_KEY_TABLE table = new_table(NODE);

	store(NULL, KEYS, &table);
	chmod(KEYS, 0666);
	CHECK_CODE(start(with("a"), NULL, NULL), CODE_FAILED_PRECONDITION);
	CHECK_CODE(restore(&config, &(struct disk_keys){ KEYS }, &table, &err), CODE_FAILED_PRECONDITION);
	CHECK(!age_applies(content(KEYS)));
}

KEYS_TEST(every_truncation_and_every_changed_byte_is_an_error)
{
	OWN_KEY_TABLE table = new_table(NODE);
	struct span whole;

	store("a", KEYS, &table);
	whole = content(KEYS);
	for (size_t i = 0; i < 2 * whole.len; i++) {
		uint8_t *copy = arena_memdup(arena, whole.data, whole.len);
		int fd = open(KEYS, O_WRONLY | O_TRUNC | O_CLOEXEC);

		copy[i / 2] ^= 4;
		CHECK(file_pwrite(fd, copy, i % 2 == 0 ? i / 2 : whole.len, 0));
		close(fd);
		assert_int_not_equal(start(with("a"), NULL, NULL), CODE_OK);
		assert_non_null(strstr(err.text, "restore a backup"));
	}
	CHECK_NUM(access(BESIDE, F_OK), -1);
}

KEYS_TEST(copies_are_converted_and_files_of_other_servers_are_not)
{
	static const char *const copies[] = { KEYS ".spire",
					      KEYS ".spire.2",
					      "data/" KEY_FILE_OF_TAKEOVER,
					      "data/former-1/keys.json",
					      "data/former-1/keys.json.spire",
					      "data/former-1/keys.json." NAME "-0badcafe",
					      "data/former-1/" KEY_FILE_OF_TAKEOVER };
	static const char *const others[] = { KEYS, KEYS ".tmp", KEYS "." NAME "-0badcafe", KEYS ".bak" };
	OWN_KEY_TABLE table = new_table(NULL);
	struct span plain;

	store(NULL, KEYS, &table);
	plain = content(KEYS);
	CHECK_NUM(mkdir("data/former-1", 0700), 0);
	for (size_t i = 0; i < sizeof copies / sizeof *copies; i++)
		put(copies[i], plain);
	for (size_t i = 0; i < sizeof others / sizeof *others; i++)
		put(others[i], plain);
	put(KEYS ".spire.3.tmp", plain);
	CHECK_CODE(start(with("a"), NULL, NULL), CODE_OK);
	for (size_t i = 0; i < sizeof copies / sizeof *copies; i++)
		check_encrypted("a", copies[i], plain);
	for (size_t i = 0; i < sizeof others / sizeof *others; i++)
		check_content(others[i], plain);
	CHECK_NUM(access(KEYS ".spire.3.tmp", F_OK), -1);
}

/* After a key rotation, the file of an earlier node at keys_path cannot be decrypted. */
KEYS_TEST(another_nodes_file_needs_no_key_once_this_node_has_its_own)
{
	OWN_KEY_TABLE theirs = new_table(OTHER_NODE);
	OWN_KEY_TABLE ours = new_table(NODE);
	OWN_KEY_TABLE first = { 0 };
	OWN_KEY_TABLE beside = { 0 };
	OWN_KEY_CIPHER cipher = { 0 };
	struct span before;

	store("a", KEYS, &theirs);
	before = content(KEYS);
	CHECK_CODE(key_cipher_open(&(struct key_encryption){ "b" }, &cipher, &err), CODE_OK);
	CHECK_CODE(read_files(&cipher, KEYS, NODE, &first, &beside, &err), CODE_PERMISSION_DENIED);
	store("a", BESIDE, &ours);
	CHECK_CODE(read_files(&cipher, KEYS, NODE, &first, &beside, &err), CODE_PERMISSION_DENIED);
	CHECK_CODE(start(with("b+a"), ours.entries[0].key, NULL), CODE_OK);
	CHECK_CODE(read_files(&cipher, KEYS, NODE, &first, &beside, &err), CODE_OK);
	CHECK_NUM(beside.n, 1);
	check_content(KEYS, before);
}

/* --- backups --- */

struct copier {
	struct key_manager *manager;
	atomic_bool began, stop, saw_foreign;
};

static void *copy_repeatedly(void *ctx)
{
	struct copier *copier = ctx;

	while (!copier->stop) {
		OWN_KEY_TABLE table = { 0 };

		copy_keys(copier->manager, &table);
		if (table.n > 0 && (table.node == NULL || strcmp(table.node, NODE) != 0))
			copier->saw_foreign = true;
		copier->began = true;
	}
	return NULL;
}

KEYS_TEST(a_copy_during_the_claim_has_only_this_nodes_keys)
{
	OWN_KEY_TABLE theirs = new_table(OTHER_NODE);
	OWN_KEY_TABLE copy = { 0 };
	OWN_STRUCT(key_manager) manager = NULL;
	OWN_STRUCT(key) prepared = NULL;
	const struct disk_keys keys = with("a");
	struct copier copier = { 0 };
	pthread_t thread;

	store(NULL, KEYS, &theirs);
	CHECK_CODE(open_disk(&config, &keys, &manager, &err), CODE_OK);
	copier.manager = manager;
	CHECK_NUM(pthread_create(&thread, NULL, copy_repeatedly, &copier), 0);
	while (!copier.began)
		sched_yield();
	CHECK_CODE(key_manager_claim(manager, NODE, &(struct key_claim){ CA, theirs.entries[0].key }, 1, &err),
		   CODE_OK);
	CHECK_CODE(key_manager_prepare(manager, "x509-CA-B", KEY_EC_P256, &prepared, &err), CODE_OK);
	copier.stop = true;
	pthread_join(thread, NULL);
	CHECK(!copier.saw_foreign);
	copy_keys(manager, &copy);
	CHECK_STR(copy.node, NODE);
	assert_non_null(key_table_find(&copy, CA));
	assert_non_null(key_table_find(&copy, "x509-CA-B" KEY_NEXT_SUFFIX));
}

/* --- restore --- */

KEYS_TEST(restore_creates_directories_for_the_owner_of_data_dir)
{
	const struct disk_keys keys = { "new/deep/keys.json", { "a" } };
	const char *const made[] = { "new", "new/deep", keys.keys_path };
	uid_t owner = geteuid() == 0 ? 4711 : geteuid();
	OWN_KEY_TABLE backup = new_table(NODE);
	struct stat st;

	CHECK_NUM(chown("data", owner, (gid_t)-1), 0);
	CHECK_CODE(restore(&config, &keys, &backup, &err), CODE_OK);
	for (size_t i = 0; i < sizeof made / sizeof *made; i++) {
		CHECK_NUM(stat(made[i], &st), 0);
		CHECK_NUM(st.st_uid, owner);
	}
	CHECK_NUM(st.st_mode & 0777, 0600);
	CHECK(age_applies(content(keys.keys_path)));
	CHECK_CODE(start(keys, backup.entries[0].key, NULL), CODE_OK);
}

KEYS_TEST(restore_keeps_newer_keys_and_is_repeatable)
{
	OWN_KEY_TABLE backup = new_table(NODE);
	OWN_KEY_TABLE newer = new_table(NODE);
	const struct disk_keys keys = with(NULL);
	struct span once;

	store(NULL, KEYS, &newer);
	CHECK_CODE(restore(&config, &keys, &backup, &err), CODE_OK);
	once = content(KEYS);
	CHECK_CODE(restore(&config, &keys, &backup, &err), CODE_OK);
	check_content(KEYS, once);
	CHECK_CODE(start(keys, backup.entries[0].key, NULL), CODE_OK);
	CHECK_CODE(start(keys, newer.entries[0].key, NULL), CODE_OK);
	CHECK_NUM(access(BESIDE, F_OK), -1);
}

KEYS_TEST(restore_leaves_another_servers_file_alone)
{
	const char *const nodes[] = { NULL, OTHER_NODE };
	const struct disk_keys keys = with("a");

	for (size_t i = 0; i < sizeof nodes / sizeof *nodes; i++) {
		OWN_KEY_TABLE backup = new_table(NODE);
		OWN_KEY_TABLE theirs = new_table(nodes[i]);
		struct span before;

		store(NULL, KEYS, &theirs);
		before = content(KEYS);
		CHECK_CODE(restore(&config, &keys, &backup, &err), CODE_OK);
		CHECK_CODE(start(keys, backup.entries[0].key, NULL), CODE_OK);
		check_content(KEYS, before);
		CHECK(age_applies(content(BESIDE)));
		unlink(BESIDE);
	}
}

KEYS_TEST(restore_does_not_replace_a_file_that_it_cannot_decrypt)
{
	OWN_KEY_TABLE backup = new_table(NODE);
	const struct disk_keys keys = with("b");
	struct span before;

	store("a", KEYS, &backup);
	before = content(KEYS);
	CHECK_CODE(restore(&config, &keys, &backup, &err), CODE_PERMISSION_DENIED);
	check_content(KEYS, before);
	CHECK_NUM(access(BESIDE, F_OK), -1);
}

KEYS_TEST(an_identity_in_a_memfd_draws_no_warning)
{
	static const char *const directories[] = { "/dev/fd", "/proc/self/fd" };
	OWN_KEY_TABLE backup = new_table(NODE);
	struct span identity = content("a");
	int fd = memfd_create("identity", MFD_CLOEXEC);

	CHECK(file_pwrite(fd, identity.data, identity.len, 0));
	CHECK_CODE(log_open(&(struct log_options){ .level = LOG_WARN, .file = "log" }, &err), CODE_OK);
	for (size_t i = 0; i < sizeof directories / sizeof *directories; i++) {
		const struct disk_keys keys = with(arena_printf(arena, "%s/%d", directories[i], fd));

		CHECK_CODE(restore(&config, &keys, &backup, &err), CODE_OK);
		CHECK_CODE(start(keys, backup.entries[0].key, NULL), CODE_OK);
	}
	close(fd);
	CHECK_STR((const char *)content("log").data, "");
	put("data/a", identity);
	CHECK_CODE(start(with("data/a"), NULL, NULL), CODE_OK);
	assert_non_null(strstr((const char *)content("log").data, "The encryption key is in data_dir"));
}
