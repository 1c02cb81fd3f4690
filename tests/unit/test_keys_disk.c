/* SPDX-License-Identifier: Apache-2.0 */
/* KeyManager "disk": its file, and whose keys are in it. */
#include "authority/keys_disk.c" /* first: what is in it has names that the tests have, too */

#include "base/fault.h"
#include "lib/test.h"

#include <fcntl.h>

OWNABLE_STRUCT(key_manager, key_manager_close)

/* As a SPIRE server left it. */
static const char spire_file[] = "{\n"
				 "\t\"keys\": {\n"
				 "\t\t\"JWT-Signer-A\": "
				 "\"MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgaPi3J0HMDmVAiw48MlJvNmai7/93oNg6/"
				 "lM53qzZ/9ShRANCAAToeYkMqFG3HVVvRL1kkf"
				 "F7o5kSgPr8ZKaFruiQIVPKVCQJ1kGwwENm9H7ityxU/odpNxY4IedyjQioQ9+BXc9r\",\n"
				 "\t\t\"x509-CA-A\": "
				 "\"MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg/"
				 "M5u11XoIH5SG90QnH5jIUjetpegrMYt+iyVOP9veaahRANCAATuOgf0T8SDGGR7cfwwfNWF"
				 "Gh1DCv9E3fCdGGCtoGif+1b3v5UnzZoIePsk6y9Q6hhXuxZKEpjYARRVvTU5wuRs\"\n"
				 "\t}\n"
				 "}";

static const char *path_of(const char *name)
{
	static char path[256];

	snprintf(path, sizeof path, "%s/%s", test_dir(), name);
	return path;
}

static void put_file(const char *path, const char *text)
{
	FILE *file = fopen(path, "w");

	fputs(text, file);
	fclose(file);
}

static void get_file(const char *path, struct buf *out)
{
	FILE *file = fopen(path, "r");
	char part[4096];
	size_t n;

	assert_non_null(file);
	while ((n = fread(part, 1, sizeof part, file)) > 0)
		buf_append(out, part, n);
	fclose(file);
}

static bool is_key(struct key_manager *manager, const char *id, struct key *key)
{
	OWN_STRUCT(key) have = NULL;
	struct err err = { 0 };

	return key_manager_get(manager, id, &have, &err) == CODE_OK &&
	       EVP_PKEY_eq(key_public(have), key_public(key)) == 1;
}

static enum place place_of(const char *path, const char *node)
{
	char *own = key_file_beside(path, node);
	struct key_table table;
	struct err err = { 0 };
	enum place place;

	CHECK_CODE(key_file_read(path, &table, &err), CODE_OK);
	place = foresee(&table, node, access(own, F_OK) == 0);
	key_table_done(&table);
	free(own);
	return place;
}

static enum code open_path(const char *path, struct key_manager **out, struct err *err)
{
	return open_disk(NULL, &(struct disk_keys){ path }, out, err);
}

TEST(disk_keeps_keys_across_restarts)
{
	const char *path = path_of("keys.json");
	OWN_STRUCT(key_manager) manager = NULL;
	OWN_STRUCT(key_manager) next = NULL;
	OWN_STRUCT(key) ec = NULL;
	OWN_STRUCT(key) rsa = NULL;
	struct err err = { 0 };
	struct stat st;

	CHECK_CODE(open_path(path, &manager, &err), CODE_OK);
	CHECK_NUM(access(path, F_OK), -1); /* the first key makes it */
	CHECK_CODE(key_manager_generate(manager, "x509-CA-A", KEY_EC_P384, &ec, &err), CODE_OK);
	CHECK_CODE(key_manager_generate(manager, "a \"quoted\" id", KEY_RSA_2048, &rsa, &err), CODE_OK);
	CHECK_NUM(stat(path, &st), 0);
	CHECK_NUM(st.st_mode & 07777, 0600);
	CHECK_CODE(open_path(path, &next, &err), CODE_OK);
	CHECK(is_key(next, "x509-CA-A", ec));
	CHECK(is_key(next, "a \"quoted\" id", rsa));
	unlink(path);
}

TEST(file_of_a_spire_server_loads_and_keeps_its_form)
{
	const char *path = path_of("spire.json");
	OWN_STRUCT(key_manager) manager = NULL;
	OWN_STRUCT(key) key = NULL;
	OWN_STRUCT(key) made = NULL;
	OWN_BUF after = { 0 };
	struct err err = { 0 };

	put_file(path, spire_file);
	CHECK_CODE(open_path(path, &manager, &err), CODE_OK);
	CHECK_CODE(key_manager_get(manager, "x509-CA-A", &key, &err), CODE_OK);
	CHECK_CODE(key_manager_generate(manager, "y", KEY_EC_P256, &made, &err), CODE_OK);
	get_file(path, &after);
	/* All of the old file but its end, then the new key. */
	CHECK_BYTES(after.data, spire_file, sizeof spire_file - 1 - strlen("\n\t}\n}"));
	CHECK_BYTES(after.data + sizeof spire_file - 1 - strlen("\n\t}\n}"), ",\n\t\t\"y\": \"", 10);
	CHECK_BYTES(after.data + after.len - 6, "\"\n\t}\n}", 6);
	unlink(path);
}

TEST(unreadable_files_are_errors)
{
	static const struct {
		const char *text, *problem;
	} cases[] = {
		{ "", "unable to decode keys JSON: " },
		{ "{", "unable to decode keys JSON: " },
		{ "[]", "unable to decode keys JSON: " },
		{ "{\"keys\": []}", "unable to decode keys JSON: " },
		{ "{\"keys\": {\"a\": 3}}", "unable to decode keys JSON: key \"a\" is not a string" },
		{ "{\"keys\": {\"a\": \"?\"}}", "unable to decode keys JSON: key \"a\" is not base64" },
		{ "{\"keys\": {\"a\": \"\"}}", "unable to parse key \"a\"" },
		{ "{\"keys\": {\"a\": \"AAAA\"}}", "unable to parse key \"a\"" },
		{ "{\"keys\": {}} x", "unable to decode keys JSON: " },
		{ "{\"keys\": {\"a\": \"MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\"}}",
		  "unable to make key entry for key \"a\": unexpected private key type" },
	};
	const char *path = path_of("bad.json");

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		struct key_manager *manager;
		struct err err = { 0 };

		put_file(path, cases[i].text);
		CHECK_CODE(open_path(path, &manager, &err), CODE_INTERNAL);
		if (strncmp(err.text, cases[i].problem, strlen(cases[i].problem)) != 0)
			CHECK_STR(err.text, cases[i].problem);
	}
	unlink(path);
}

TEST(empty_tables_are_no_keys)
{
	static const char *const texts[] = { "{}", "{\"keys\": null}", "{\"keys\": {}, \"other\": 1}" };
	const char *path = path_of("none.json");

	for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
		OWN_STRUCT(key_manager) manager = NULL;
		OWN_STRUCT(key) key = NULL;
		struct err err = { 0 };

		put_file(path, texts[i]);
		CHECK_CODE(open_path(path, &manager, &err), CODE_OK);
		CHECK_CODE(key_manager_get(manager, "a", &key, &err), CODE_NOT_FOUND);
	}
	unlink(path);
}

TEST(bad_places_are_errors)
{
	struct key_manager *manager;
	struct err err = { 0 };
	char wanted[300];

	CHECK_CODE(open_path(path_of("absent/keys.json"), &manager, &err), CODE_OK); /* it may be made yet */
	CHECK_CODE(key_manager_claim(manager, "node", NULL, 0, &err), CODE_INTERNAL);
	key_manager_close(manager);
	snprintf(wanted, sizeof wanted, "stat %s: no such file or directory", path_of("absent"));
	CHECK_STR(err.text, wanted);
	CHECK_CODE(open_path(test_dir(), &manager, &err), CODE_INTERNAL); /* a directory */
	snprintf(wanted, sizeof wanted, "read %s: is a directory", test_dir());
	CHECK_STR(err.text, wanted);
}

TEST(failed_writes_leave_the_old_keys)
{
	static const char *const points[] = { "keys.sync", "keys.rename" };
	const char *path = path_of("crash.json");
	OWN_STRUCT(key_manager) manager = NULL;
	OWN_STRUCT(key) first = NULL;
	OWN_BUF before = { 0 };
	struct err err = { 0 };

	CHECK_CODE(open_path(path, &manager, &err), CODE_OK);
	CHECK_CODE(key_manager_generate(manager, "a", KEY_EC_P256, &first, &err), CODE_OK);
	get_file(path, &before);
	for (size_t i = 0; i < 2; i++) {
		OWN_STRUCT(key_manager) after_crash = NULL;
		OWN_STRUCT(key) key = NULL;
		OWN_BUF after = { 0 };

		fault_arm(points[i], 1);
		CHECK_CODE(key_manager_generate(manager, "a", KEY_EC_P256, &key, &err), CODE_INTERNAL);
		CHECK(fault_fired());
		fault_disarm();
		assert_memory_equal(err.text, "unable to write entries: ", 25);
		CHECK(key == NULL);
		CHECK(is_key(manager, "a", first));
		get_file(path, &after);
		CHECK_NUM(after.len, before.len);
		CHECK_BYTES(after.data, before.data, before.len);
		CHECK_CODE(open_path(path, &after_crash, &err), CODE_OK);
		CHECK(is_key(after_crash, "a", first));
	}
	{ /* a temporary file that a crash left, readable by all */
		OWN_STRUCT(key) key = NULL;
		char temporary[300];
		struct stat st;

		snprintf(temporary, sizeof temporary, "%s.tmp", path);
		put_file(temporary, "half a fi");
		chmod(temporary, 0644);
		CHECK_CODE(key_manager_generate(manager, "a", KEY_EC_P256, &key, &err), CODE_OK);
		CHECK_NUM(stat(path, &st), 0);
		CHECK_NUM(st.st_mode & 07777, 0600);
		CHECK_NUM(access(temporary, F_OK), -1);
	}
	unlink(path);
}

static void *generate_and_get(void *held)
{
	struct key_manager *manager = held;

	for (int i = 0; i < 20; i++) {
		OWN_STRUCT(key) made = NULL;
		OWN_STRUCT(key) got = NULL;
		struct err err = { 0 };

		if (key_manager_generate(manager, "shared", KEY_EC_P256, &made, &err) != CODE_OK ||
		    key_manager_get(manager, "shared", &got, &err) != CODE_OK)
			abort();
	}
	return NULL;
}

TEST(threads_share_a_manager)
{
	const char *path = path_of("threads.json");
	OWN_STRUCT(key_manager) manager = NULL;
	pthread_t threads[3];
	struct err err = { 0 };

	CHECK_CODE(open_path(path, &manager, &err), CODE_OK);
	for (int i = 0; i < 3; i++)
		assert_int_equal(pthread_create(&threads[i], NULL, generate_and_get, manager), 0);
	for (int i = 0; i < 3; i++)
		pthread_join(threads[i], NULL);
	unlink(path);
}

/* ---- whose keys ---- */

#define NODE "6f1c2b7a-0000-4000-8000-000000000001"

static void claim_one(struct key_manager *manager, const char *node, const char *id, struct key *key)
{
	const struct key_claim known = { id, key == NULL ? NULL : key_public(key) };
	struct err err = { 0 };

	CHECK_CODE(key_manager_claim(manager, node, &known, key != NULL, &err), CODE_OK);
}

static struct key_manager *open_claimed(const char *path, const char *node, const char *id, struct key *key)
{
	struct key_manager *manager = NULL;
	struct err err = { 0 };

	CHECK_CODE(open_path(path, &manager, &err), CODE_OK);
	claim_one(manager, node, id, key);
	return manager;
}

static void make(struct key_manager *manager, const char *id, bool noted, struct key **out)
{
	struct err err = { 0 };

	CHECK_CODE(key_manager_prepare(manager, id, KEY_EC_P256, out, &err), CODE_OK);
	if (noted)
		CHECK_CODE(key_manager_noted(manager, id, &err), CODE_OK);
}

static void check_content(const char *path, const char *wanted)
{
	OWN_BUF got = { 0 };

	get_file(path, &got);
	CHECK_STR(buf_text(&got), wanted);
}

TEST(keys_that_the_state_does_not_know_are_never_touched)
{
	const char *path = path_of("foreign.json");
	char *own = key_file_beside(path, NODE);
	OWN_STRUCT(key_manager) manager = NULL;
	OWN_STRUCT(key_manager) next = NULL;
	OWN_STRUCT(key) made = NULL;
	struct err err = { 0 };

	put_file(path, spire_file);
	CHECK_NUM(place_of(path, ""), PLACE_BESIDE);
	CHECK_NUM(place_of(path, NODE), PLACE_STATE);
	manager = open_claimed(path, NODE, NULL, NULL);
	CHECK_CODE(key_manager_get(manager, "x509-CA-A", &made, &err), CODE_NOT_FOUND);
	make(manager, "x509-CA-A", true, &made);
	check_content(path, spire_file);
	CHECK_NUM(place_of(path, NODE), PLACE_BESIDE);
	next = open_claimed(path, NODE, "x509-CA-A", made);
	CHECK(is_key(next, "x509-CA-A", made));
	unlink(path);
	unlink(own);
	free(own);
}

/* One key of the file is known, the other is not: the known one goes on, and the file stays. */
TEST(a_known_key_among_others_is_taken_along)
{
	const char *path = path_of("mixed.json");
	char *own = key_file_beside(path, NODE);
	OWN_STRUCT(key_manager) reader = NULL;
	OWN_STRUCT(key_manager) manager = NULL;
	OWN_STRUCT(key_manager) next = NULL;
	OWN_STRUCT(key) known = NULL;
	OWN_STRUCT(key) made = NULL;
	struct err err = { 0 };

	put_file(path, spire_file);
	CHECK_CODE(open_path(path, &reader, &err), CODE_OK);
	CHECK_CODE(key_manager_get(reader, "x509-CA-A", &known, &err), CODE_OK);
	manager = open_claimed(path, NODE, "x509-CA-A", known);
	CHECK(is_key(manager, "x509-CA-A", known));
	make(manager, "JWT-Signer-A", true, &made);
	check_content(path, spire_file);
	unlink(path); /* whatever the other server does with its file */
	next = open_claimed(path, NODE, "x509-CA-A", known);
	CHECK(is_key(next, "x509-CA-A", known));
	CHECK(is_key(next, "JWT-Signer-A", made));
	unlink(own);
	free(own);
}

/* Whichever key the state has noted when the process ends, the file has it. */
TEST(a_former_key_stays_until_the_new_one_is_noted)
{
	const char *path = path_of("steps.json");
	OWN_STRUCT(key_manager) manager = open_claimed(path, NODE, NULL, NULL);
	OWN_STRUCT(key) first = NULL;
	OWN_STRUCT(key) lost = NULL;
	OWN_STRUCT(key) second = NULL;

	make(manager, "x509-CA-A", true, &first);
	make(manager, "x509-CA-A", false, &lost);
	make(manager, "x509-CA-A", false, &second);
	CHECK(is_key(manager, "x509-CA-A", first));
	for (int i = 0; i < 2; i++) {
		struct key *noted = i == 0 ? first : second;
		OWN_STRUCT(key_manager) next = open_claimed(path, NODE, "x509-CA-A", noted);
		OWN_STRUCT(key) other = NULL;

		CHECK(is_key(next, "x509-CA-A", noted));
		if (i == 1)
			make(next, "JWT-Signer-A", true, &other);
	}
	{
		OWN_STRUCT(key_manager) last = open_claimed(path, NODE, "x509-CA-A", second);

		CHECK(is_key(last, "x509-CA-A", second));
	}
	unlink(path);
}

/* A state from a backup does not know the newer keys of its own node: they are kept in the file under other names. */
TEST(newer_keys_of_the_same_node_are_kept)
{
	const char *path = path_of("older.json");
	OWN_STRUCT(key_manager) manager = open_claimed(path, NODE, NULL, NULL);
	OWN_STRUCT(key_manager) restored = NULL;
	OWN_STRUCT(key_manager) again = NULL;
	OWN_STRUCT(key) newer = NULL;
	OWN_STRUCT(key) made = NULL;

	make(manager, "x509-CA-A", true, &newer);
	restored = open_claimed(path, NODE, NULL, NULL);
	make(restored, "x509-CA-A", true, &made);
	CHECK(is_key(restored, "x509-CA-A", made));
	again = open_claimed(path, NODE, "x509-CA-A", newer);
	CHECK(is_key(again, "x509-CA-A", newer));
	unlink(path);
}

TEST(modes_of_the_keys_file)
{
	static const struct {
		mode_t mode, after;
		enum code code;
	} cases[] = {
		{ 0600, 0600, CODE_OK },
		{ 0640, 0640, CODE_OK },
		{ 0660, 0660, CODE_OK },
		{ 0644, 0600, CODE_OK },
		{ 0666, 0666, CODE_FAILED_PRECONDITION },
	};
	const char *path = path_of("mode.json");
	OWN_STRUCT(key_manager) manager = open_claimed(path, NODE, NULL, NULL);
	OWN_STRUCT(key) made = NULL;

	make(manager, "x509-CA-A", true, &made);
	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		OWN_STRUCT(key_manager) next = NULL;
		struct err err = { 0 };
		struct stat st;

		chmod(path, cases[i].mode);
		CHECK_CODE(open_path(path, &next, &err), CODE_OK);
		CHECK_CODE(key_manager_claim(next, NODE, NULL, 0, &err), cases[i].code);
		CHECK_NUM(stat(path, &st), 0);
		CHECK_NUM(st.st_mode & 07777, cases[i].after);
	}
	unlink(path);
}
