/* SPDX-License-Identifier: Apache-2.0 */
/* Backups in a directory, and the parser of S3's listings. S3's requests: tests/e2e/backup/t_backup_storage.py. */
#include "backup/bucket.h"
#include "backup/catalog.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/io_source.h"
#include "lib/test.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define TD "example.org"
#define FOLDER TD "/c/"
#define KEY FOLDER "20261225T120000Z-n1-r7.tar.age"

static struct arena *arena;
static struct config_backup block;
static struct storage *storage;
static struct err err;

/* This replaces the C library's function, so that a test can play a file system without RENAME_NOREPLACE. */
static bool like_nfs;
int renameat2(int from_dir, const char *from, int to_dir, const char *to, unsigned flags)
{
	if (!like_nfs)
		return (int)syscall(SYS_renameat2, from_dir, from, to_dir, to, flags);
	errno = EINVAL;
	return -1;
}

static void use_new_directory(void)
{
	static unsigned count;

	storage_free(storage);
	arena_free(arena);
	arena = arena_new();
	block.directory = arena_printf(arena, "%s/%u", test_dir(), count++);
	CHECK_NUM(mkdir(block.directory, 0755), 0);
	storage = storage_new(&block, NULL);
	like_nfs = false;
}

static const char *path_of(const char *key)
{
	return storage_location(&block, key, arena);
}

static struct span span_of(const char *text)
{
	return (struct span){ (const uint8_t *)text, strlen(text) };
}

static void plant(const char *key, const char *text)
{
	const char *path = path_of(key);
	FILE *file;

	CHECK_CODE(file_make_folders(arena_strndup(arena, path, (size_t)(strrchr(path, '/') - path)), 0700, &err),
		   CODE_OK);
	file = fopen(path, "w");
	CHECK(file != NULL && fputs(text, file) >= 0 && fclose(file) == 0);
}

static bool exists(const char *key)
{
	struct stat st;

	return lstat(path_of(key), &st) == 0;
}

static unsigned mode_of(const char *key)
{
	struct stat st;

	CHECK_NUM(stat(path_of(key), &st), 0);
	return st.st_mode & 07777;
}

static enum code store(const char *key, const char *text)
{
	OWN_STRUCT(upload) upload = NULL;

	TRY(upload_begin(storage, key, &upload, &err));
	TRY(upload_write(upload, span_of(text), &err));
	return upload_commit(upload, &err);
}

static const char *content_of(const char *key)
{
	OWN_STRUCT(download) download = NULL;
	OWN_BUF bytes = { 0 };

	CHECK_CODE(download_begin(storage, key, &download, &err), CODE_OK);
	CHECK_CODE(io_copy((struct io_reader){ download_read, download }, io_to_buf(&bytes), &err), CODE_OK);
	return arena_strdup(arena, buf_text(&bytes));
}

static struct catalog listed(const char *cluster_id)
{
	struct catalog catalog;

	CHECK_CODE(catalog_list(storage, TD, cluster_id, arena, &catalog, &err), CODE_OK);
	return catalog;
}

TEST(a_file_is_private_and_listed_only_after_its_commit)
{
	OWN_STRUCT(upload) upload = NULL;

	use_new_directory();
	CHECK_NUM(listed(NULL).n, 0);
	CHECK_CODE(upload_begin(storage, KEY, &upload, &err), CODE_OK);
	CHECK_CODE(upload_write(upload, span_of("one, "), &err), CODE_OK);
	CHECK_CODE(upload_write(upload, span_of("two"), &err), CODE_OK);
	CHECK_NUM(listed(NULL).n, 0);
	CHECK_CODE(upload_commit(upload, &err), CODE_OK);
	upload_free(TAKE(upload));
	CHECK_NUM(listed(NULL).n, 1);
	CHECK_NUM(listed("c").entries[0].len, 8);
	CHECK_NUM(listed("d").n, 0);
	CHECK_STR(content_of(KEY), "one, two");
	CHECK(mode_of(TD) == 0700 && mode_of(FOLDER) == 0700 && mode_of(KEY) == 0600);
	CHECK(!exists(KEY ".part"));
}

TEST(a_file_that_reads_back_differently_is_removed)
{
	static const char *const damaged[] = { "date", "dat", "data+", "" };

	for (size_t i = 0; i < sizeof damaged / sizeof damaged[0]; i++) {
		OWN_STRUCT(upload) upload = NULL;

		use_new_directory();
		CHECK_CODE(upload_begin(storage, KEY, &upload, &err), CODE_OK);
		CHECK_CODE(upload_write(upload, span_of("data"), &err), CODE_OK);
		plant(KEY ".part", damaged[i]);
		CHECK_CODE(upload_commit(upload, &err), CODE_DATA_LOSS);
		CHECK(strstr(err.text, KEY " differs from what was written") != NULL);
		upload_free(TAKE(upload));
		CHECK(!exists(KEY) && !exists(KEY ".part"));
	}
}

TEST(a_failed_step_leaves_nothing)
{
	use_new_directory();
	fault_arm("backup.directory.write", 1);
	CHECK_CODE(store(KEY, "data"), CODE_RESOURCE_EXHAUSTED);
	CHECK(strstr(err.text, "no space left on device; ") != NULL);
	CHECK(!exists(KEY) && !exists(KEY ".part"));
	fault_arm("backup.directory.rename", 1);
	CHECK_CODE(store(KEY, "data"), CODE_UNAVAILABLE);
	CHECK(!exists(KEY) && !exists(KEY ".part"));
	fault_disarm();
}

TEST(a_file_is_never_overwritten)
{
	for (int nfs = 0; nfs < 2; nfs++) {
		OWN_STRUCT(upload) upload = NULL;

		use_new_directory();
		like_nfs = nfs;
		CHECK_CODE(store(KEY, "first"), CODE_OK);
		CHECK_CODE(store(KEY, "second"), CODE_ALREADY_EXISTS);
		CHECK_STR(content_of(KEY), "first");
		CHECK_CODE(storage_delete(storage, KEY, &err), CODE_OK);
		CHECK_CODE(storage_delete(storage, KEY, &err), CODE_OK);
		CHECK_CODE(upload_begin(storage, KEY, &upload, &err), CODE_OK);
		plant(KEY, "meanwhile");
		CHECK_CODE(upload_commit(upload, &err), CODE_ALREADY_EXISTS);
		upload_free(TAKE(upload));
		CHECK_STR(content_of(KEY), "meanwhile");
	}
}

TEST(only_an_upload_creates_a_missing_directory)
{
	struct catalog catalog;

	use_new_directory();
	CHECK_NUM(rmdir(block.directory), 0);
	CHECK_CODE(catalog_list(storage, TD, NULL, arena, &catalog, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "does not exist; check the path") != NULL);
	CHECK(!exists(""));
	CHECK_CODE(store(KEY, "data"), CODE_OK);
	CHECK_NUM(mode_of(""), 0700);
}

TEST(only_the_configured_directory_may_be_a_link)
{
	struct download *download;

	use_new_directory();
	plant("elsewhere/secret", "secret");
	plant(FOLDER "notes", "");
	CHECK_NUM(symlink("../../elsewhere/secret", path_of(KEY ".part")), 0);
	CHECK_CODE(store(KEY, "data"), CODE_OK);
	CHECK_STR(content_of("elsewhere/secret"), "secret");

	CHECK_NUM(unlink(path_of(KEY)), 0);
	CHECK_NUM(symlink("../../elsewhere/secret", path_of(KEY)), 0);
	CHECK_NUM(listed(NULL).n, 0);
	CHECK_CODE(download_begin(storage, KEY, &download, &err), CODE_FAILED_PRECONDITION);

	CHECK_NUM(unlink(path_of(KEY)), 0);
	CHECK_NUM(mkfifo(path_of(KEY), 0600), 0);
	CHECK_NUM(listed(NULL).n, 0);
	CHECK_CODE(download_begin(storage, KEY, &download, &err), CODE_FAILED_PRECONDITION);

	CHECK_NUM(symlink("../elsewhere", path_of(TD "/d")), 0);
	CHECK_CODE(store(TD "/d/file", "data"), CODE_FAILED_PRECONDITION);
	CHECK_CODE(storage_delete(storage, TD "/d/secret", &err), CODE_FAILED_PRECONDITION);
	CHECK(exists("elsewhere/secret") && !exists("elsewhere/file"));

	CHECK_NUM(symlink("elsewhere", path_of("link")), 0);
	block.directory = path_of("link");
	CHECK_CODE(store(KEY, "data"), CODE_OK);
	CHECK_NUM(listed(NULL).n, 1);
}

TEST(an_unreadable_folder_is_an_error_unless_it_is_foreign)
{
	bool is_root = geteuid() == 0;
	enum code foreign, own;
	struct catalog catalog;

	use_new_directory();
	plant(KEY, "data");
	CHECK_NUM(mkdir(path_of(TD "/lost+found"), 0), 0);
	CHECK(chmod(test_dir(), 0711) == 0 && chmod(block.directory, 0755) == 0 && chmod(path_of(TD), 0777) == 0 &&
	      chmod(path_of(FOLDER), 0755) == 0);
	CHECK(!is_root || seteuid(65534) == 0);
	foreign = catalog_list(storage, TD, NULL, arena, &catalog, &err);
	mkdir(path_of(TD "/d"), 0);
	own = catalog_list(storage, TD, NULL, arena, &catalog, &err);
	CHECK(!is_root || seteuid(0) == 0);
	CHECK(rmdir(path_of(TD "/d")) == 0 && rmdir(path_of(TD "/lost+found")) == 0);
	CHECK_NUM(foreign, CODE_OK);
	CHECK_NUM(own, CODE_PERMISSION_DENIED);
	CHECK(strstr(err.text, "readable only by the server's user and by root") != NULL);
}

TEST(a_cluster_id_cannot_leave_the_folder)
{
	struct catalog catalog;

	use_new_directory();
	CHECK_CODE(catalog_list(storage, TD, "../..", arena, &catalog, &err), CODE_INVALID_ARGUMENT);
}

TEST(pruning_deletes_only_what_belongs_to_this_node)
{
	static const struct {
		const char *key;
		bool stays;
	} files[] = {
		{ KEY, true },
		{ FOLDER "20261225T110000Z-n1-r6.tar", false },
		{ FOLDER "20261225T100000Z-n1-r5.tar.age.part", false },
		{ FOLDER "20261225T100000Z-n2-r5.tar.age.part", true },
		{ FOLDER "20261225T100000Z-joining-r5.tar.age.part", true },
		{ FOLDER "20200101T000000Z-gone-r1.tar.age.part", false },
		{ FOLDER "20200101T000000Z-gone-r1.tar.age", false },
		{ FOLDER "20200101T000000Z-n2-r1.tar.age", true },
		{ FOLDER "20200101T000000Z-n1-r1.tar.age.bak", true },
		{ FOLDER "notes.part", true },
		{ FOLDER "kept/20200101T000000Z-n1-r1.tar.age", true },
		{ TD "/d/20200101T000000Z-n1-r1.tar.age", true },
		{ TD "/d/20200101T000000Z-n1-r1.tar.age.part", true },
		{ "other.org/c/20200101T000000Z-n1-r1.tar.age", true },
	};
	const char *members[] = { "n1", "n2" };
	struct catalog_entry verified;
	struct retention retention = { TD, &verified, .keep = 1, .members = { members, 2 }, .clock_is_steady = true };

	use_new_directory();
	for (size_t i = 0; i < sizeof files / sizeof files[0]; i++)
		plant(files[i].key, "data");
	CHECK(catalog_parse_key(KEY, TD, arena, &verified));
	CHECK_CODE(catalog_prune(storage, &retention, &err), CODE_OK);
	for (size_t i = 0; i < sizeof files / sizeof files[0]; i++)
		if (exists(files[i].key) != files[i].stays)
			fail_msg("%s was %s", files[i].key, files[i].stays ? "deleted" : "kept");
}

TEST(a_listing_has_at_most_a_million_files)
{
	OWN_STRUCT(arena) own = arena_new();
	struct file_list list = { own, .n = STORAGE_FILES_MAX };

	CHECK_CODE(file_list_add(&list, KEY, 1, &err), CODE_RESOURCE_EXHAUSTED);
}

#define PAGE(inner) "<?xml version=\"1.0\"?><ListBucketResult xmlns=\"x\">" inner "</ListBucketResult>"
#define OBJECT(key, size) "<Contents><Key>" key "</Key><ETag>&quot;e&quot;</ETag><Size>" size "</Size></Contents>"

TEST(a_page_of_objects_is_unescaped)
{
	static const char page[] =
		PAGE("<IsTruncated>true</IsTruncated><NextContinuationToken>a&amp;b</NextContinuationToken>"
		     "<Contents><Size>5000000000</Size><Key>r&amp;d/&lt;&gt;&quot;&apos;&#65;&#xe4;</Key></Contents>"
		     "<Contents><Key>elsewhere</Key><Size>1</Size></Contents>"
		     "<Contents><Key>r&#38;d/&amp;lt; &x; &#0; &#-1; &#</Key><Size>0</Size></Contents>");
	OWN_STRUCT(arena) own = arena_new();
	struct file_list list = { own };
	const char *token;

	CHECK_CODE(bucket_parse_page(page, "r&d/", &list, &token, &err), CODE_OK);
	CHECK_STR(token, "a&b");
	CHECK_NUM(list.n, 2);
	CHECK_STR(list.files[0].key, "<>\"'A\xc3\xa4");
	CHECK_NUM(list.files[0].len, 5000000000);
	CHECK_STR(list.files[1].key, "&lt; &x; &#0; &#-1; &#");
}

TEST(an_incomplete_page_is_an_error)
{
	static const char *const pages[] = {
		"",
		"<html>Welcome to nginx!</html>",
		"<ListBucketResult>" OBJECT("a", "1"),
		PAGE("<IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>"),
		PAGE(OBJECT("a", "-1")),
		PAGE(OBJECT("a", "18446744073709551616")),
		PAGE("<Contents><Size>1</Size></Contents>"),
	};
	OWN_STRUCT(arena) own = arena_new();
	struct file_list list = { own };
	const char *token;

	for (size_t i = 0; i < sizeof pages / sizeof pages[0]; i++)
		CHECK_CODE(bucket_parse_page(pages[i], "", &list, &token, &err), CODE_UNAVAILABLE);
	CHECK_CODE(bucket_parse_page(PAGE("<KeyCount>0</KeyCount>"), "", &list, &token, &err), CODE_OK);
	CHECK(token == NULL && list.n == 0);
}
