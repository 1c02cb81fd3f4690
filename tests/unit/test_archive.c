/* SPDX-License-Identifier: Apache-2.0 */
/* Backup files and the tar format. tests/e2e/backup/t_backup_format.py checks both against stock programs. */
#include "backup/archive.h"
#include "base/tar.h"
#include "fuzz/input.h"
#include "lib/age_file.h"
#include "lib/test.h"

#include <openssl/sha.h>

#define ZLIB_CONST
#include <zlib.h>

#define CHECK_ERROR(phrase)                                                                                            \
	do {                                                                                                           \
		if (strstr(err.text, phrase) == NULL)                                                                  \
			CHECK_STR(err.text, phrase);                                                                   \
	} while (0)

enum { SIZE_AT = 124, CHECKSUM_AT = 148, TYPE_AT = 156, MAGIC_AT = 257 };

static struct err err;

static enum code write_archive(struct span snapshot, const struct key_table *keys, bool encrypted, struct io_writer out,
			       struct archive_sum *sum)
{
	OWN_AGE_IDENTITIES key = age_file_identity(1);
	Pb__SnapshotHead head = PB__SNAPSHOT_HEAD__INIT;
	struct snapshot_about about = { .head = &head, .len = snapshot.len };
	struct archive_content content = { io_from_span(&snapshot), &about, keys, "disk" };

	return archive_write(&content, encrypted ? age_file_recipient(&key) : (struct age_recipients){ 0 }, out, sum,
			     &err);
}

static void make_archive(struct span snapshot, bool encrypted, struct buf *file)
{
	struct archive_sum sum;

	CHECK_CODE(write_archive(snapshot, NULL, encrypted, io_to_buf(file), &sum), CODE_OK);
}

static enum code read_archive(struct span file, struct buf *snapshot, struct archive *out)
{
	OWN_AGE_IDENTITIES key = age_file_identity(1);
	struct input_stream stream = input_stream(file, 700);

	return archive_read((struct io_reader){ input_stream_read, &stream }, "f", &key, io_to_buf(snapshot), out,
			    &err);
}

static void check_sum(const struct archive_sum *sum, struct span file)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];

	CHECK_NUM(sum->len, file.len);
	CHECK_BYTES(sum->digest, SHA256(file.data, file.len, digest), sizeof digest);
}

static void check_reads(struct span file, struct span expected, bool encrypted, bool is_tar)
{
	OWN_ARCHIVE archive = { 0 };
	OWN_BUF snapshot = { 0 };

	CHECK_CODE(read_archive(file, &snapshot, &archive), CODE_OK);
	CHECK(input_equal(buf_span(&snapshot), expected));
	CHECK_NUM(archive.encrypted, encrypted);
	CHECK_NUM(archive.is_tar, is_tar);
	check_sum(&archive.sum, file);
}

static void check_refused(struct span file, const char *phrase)
{
	OWN_ARCHIVE archive = { 0 };
	OWN_BUF snapshot = { 0 };

	CHECK(read_archive(file, &snapshot, &archive) != CODE_OK);
	CHECK_ERROR(phrase);
}

TEST(sizes_around_the_block_and_chunk_borders)
{
	/* With 62976 bytes, the archive is exactly one chunk of the age format. */
	static const size_t sizes[] = { 0, 1, 511, 512, 513, 62976, 62977, 140000 };

	for (size_t i = 0; i < 2 * sizeof sizes / sizeof sizes[0]; i++) {
		OWN_BUF snapshot = { 0 };
		OWN_BUF file = { 0 };
		struct archive_sum sum;

		while (snapshot.len < sizes[i / 2])
			buf_put(&snapshot, (uint8_t)(snapshot.len % 253));
		CHECK_CODE(write_archive(buf_span(&snapshot), NULL, i % 2, io_to_buf(&file), &sum), CODE_OK);
		check_sum(&sum, buf_span(&file));
		CHECK(archive_applies(buf_span(&file)));
		check_reads(buf_span(&file), buf_span(&snapshot), i % 2, true);
	}
}

TEST(keys_come_back_only_with_the_identity)
{
	OWN_AGE_IDENTITIES wrong = age_file_identity(2);
	OWN_KEY_TABLE keys = { 0 };
	OWN_ARCHIVE archive = { 0 };
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF file = { 0 };
	OWN_BUF snapshot = { 0 };
	struct archive_sum sum;
	struct span rest;

	CHECK_CODE(key_generate(KEY_EC_P256, &key, &err), CODE_OK);
	key_table_put(&keys, "x509-CA-A", key, true);
	CHECK_CODE(write_archive(input_text("the state"), &keys, true, io_to_buf(&file), &sum), CODE_OK);
	CHECK(memmem(file.data, file.len, "x509-CA-A", 9) == NULL &&
	      memmem(file.data, file.len, "the state", 9) == NULL);

	rest = buf_span(&file);
	CHECK_CODE(archive_read(io_from_span(&rest), "f", NULL, io_to_buf(&snapshot), &archive, &err),
		   CODE_UNAUTHENTICATED);
	CHECK_ERROR("-identity");
	rest = buf_span(&file);
	CHECK_CODE(archive_read(io_from_span(&rest), "f", &wrong, io_to_buf(&snapshot), &archive, &err),
		   CODE_PERMISSION_DENIED);
	CHECK_ERROR("wrong identity");
	CHECK_NUM(snapshot.len, 0);

	CHECK_CODE(read_archive(buf_span(&file), &snapshot, &archive), CODE_OK);
	CHECK(archive.has_keys);
	CHECK_STR(archive.key_manager, "disk");
	CHECK_NUM(EVP_PKEY_eq(key_table_find(&archive.keys, "x509-CA-A")->key, key), 1);
}

TEST(every_changed_byte_and_every_cut_is_named)
{
	OWN_BUF file = { 0 };

	make_archive(input_text("state"), true, &file);
	/* Beyond the header, a sample of the positions is enough: test_age.c tries all of them. */
	for (size_t i = 0; i < file.len; i += i < 200 || i + 40 > file.len ? 1 : 16) {
		if (i >= strlen("age-e"))
			check_refused((struct span){ file.data, i }, "truncated");
		file.data[i] ^= 4;
		check_refused(buf_span(&file), i < 200 ? "damaged" : "\"f\" is damaged");
		file.data[i] ^= 4;
	}
	check_refused((struct span){ file.data, file.len - 100 }, "\"f\" is truncated");
}

TEST(an_unencrypted_archive_has_checks_too)
{
	const size_t snapshot_header = (size_t)2 * TAR_BLOCK;
	OWN_BUF file = { 0 };

	make_archive(input_text("state"), false, &file);
	for (size_t len = MAGIC_AT + 8; len < file.len - TAR_BLOCK; len += 31)
		check_refused((struct span){ file.data, len }, "\"f\" is truncated");
	for (size_t i = snapshot_header; i < snapshot_header + TAR_BLOCK; i += 3) {
		file.data[i] ^= 2;
		check_refused(buf_span(&file), "a tar header is not valid");
		file.data[i] ^= 2;
	}
}

static void gzip(struct buf *bytes)
{
	z_stream z = { .next_in = bytes->data, .avail_in = (uInt)bytes->len };
	struct buf out = { 0 };

	CHECK_NUM(deflateInit2(&z, 6, Z_DEFLATED, 16 + MAX_WBITS, 8, Z_DEFAULT_STRATEGY), Z_OK);
	buf_reserve(&out, bytes->len + 1024);
	z.next_out = out.data;
	z.avail_out = (uInt)out.cap;
	CHECK_NUM(deflate(&z, Z_FINISH), Z_STREAM_END);
	out.len = z.total_out;
	deflateEnd(&z);
	buf_done(bytes);
	*bytes = out;
}

static void encrypt(struct buf *bytes)
{
	OWN_AGE_IDENTITIES key = age_file_identity(1);
	OWN_BUF plain = *bytes;

	*bytes = (struct buf){ 0 };
	age_file_encrypt(age_file_recipient(&key), buf_span(&plain), bytes);
}

TEST(every_combination_of_layers)
{
	enum { TAR = 1, INNER_GZIP = 2, AGE = 4, OUTER_GZIP = 8 };

	for (unsigned layers = 0; layers < 16; layers++) {
		OWN_BUF file = { 0 };

		if ((layers & ~TAR) == (INNER_GZIP | OUTER_GZIP))
			continue;
		if (layers & TAR)
			make_archive(input_text("state"), false, &file);
		else
			buf_puts(&file, "state");
		if (layers & INNER_GZIP)
			gzip(&file);
		if (layers & AGE)
			encrypt(&file);
		if (layers & OUTER_GZIP)
			gzip(&file);
		CHECK_NUM(archive_applies(buf_span(&file)), layers != 0);
		check_reads(buf_span(&file), input_text("state"), layers & AGE, layers & TAR);
		if (layers > TAR)
			check_refused((struct span){ file.data, file.len - 1 }, "truncated");
	}
}

TEST(a_snapshot_that_mentions_ustar_is_not_an_archive)
{
	OWN_BUF file = { 0 };

	buf_printf(&file, "SPFTSNAP%*s.org%600s", MAGIC_AT - 8 + 6, "mustard", "");
	CHECK_BYTES(file.data + MAGIC_AT, "ustar", 5);
	CHECK(!archive_applies(buf_span(&file)));
	check_reads(buf_span(&file), buf_span(&file), false, false);
}

static void set_checksum(uint8_t *header)
{
	unsigned sum = 0;

	memset(header + CHECKSUM_AT, ' ', 8);
	for (size_t i = 0; i < TAR_BLOCK; i++)
		sum += header[i];
	snprintf((char *)header + CHECKSUM_AT, 8, "%06o", sum);
}

/* Each member is "TYPE NAME CONTENT". */
static void make_tar(const char *const *members, struct buf *file)
{
	for (; *members != NULL; members++) {
		const char *name = *members + 2, *end = strchr(name, ' ');
		struct span content = input_text(end + 1);
		char copy[TAR_NAME_MAX];
		size_t at = file->len;

		snprintf(copy, sizeof copy, "%.*s", (int)(end - name), name);
		CHECK_CODE(tar_write_file(io_to_buf(file), copy, 0, content.len, io_from_span(&content), &err),
			   CODE_OK);
		file->data[at + TYPE_AT] = (uint8_t)**members;
		set_checksum(file->data + at);
	}
	CHECK_CODE(tar_write_end(io_to_buf(file), &err), CODE_OK);
}

TEST(archives_that_people_make)
{
	static const struct {
		const char *members[5], *error;
	} cases[] = {
		{ { "5 ./ ", "0 ./README x", "0 ./state.snap state" } },
		{ { "0 a/._state.snap x", "2 state.snap ", "0 a/b/state.snap state" } },
		{ { "L ././@LongLink long/state.snap", "0 long/sta state" } },
		{ { "x PaxHeader 12 mtime=1.\n24 path=long/state.snap\n", "0 long/sta state" } },
		{ { "L ././@LongLink long/state.snap", "5 long/sta ", "0 other x", "0 state.snap state" } },
		{ { "x PaxHeader 99 path=other\n", "0 state.snap state" } },
		{ { "0 manifest.json []", "0 state.snap state" } },
		{ { "0 backup.snap state" }, "without a file state.snap" },
		{ { "0 a/state.snap 1", "0 b/state.snap 2" }, "contains state.snap more than once" },
		{ { "0 a/keys.json {\"keys\":{}}", "0 b/keys.json {}" }, "contains keys.json more than once" },
		{ { "0 keys.json {", "0 state.snap state" }, "cannot read the keys" },
		{ { "0 manifest.json {", "0 state.snap state" }, "manifest.json in \"f\" is damaged" },
		{ { "0 manifest.json {\"format\":2}", "0 state.snap state" }, "use a newer version" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		OWN_BUF file = { 0 };

		make_tar(cases[i].members, &file);
		if (cases[i].error != NULL)
			check_refused(buf_span(&file), cases[i].error);
		else
			check_reads(buf_span(&file), input_text("state"), false, true);
	}
}

TEST(a_huge_member_is_not_loaded)
{
	const uint64_t huge = UINT64_C(9) << 30;
	struct span rest = { 0 };
	struct tar_reader tar = { io_from_span(&rest), "f" };
	OWN_BUF file = { 0 };
	bool found;

	/* The writer notices the missing content only after the header. */
	CHECK_CODE(tar_write_file(io_to_buf(&file), "keys.json", 0, huge, io_from_span(&rest), &err), CODE_INTERNAL);
	CHECK_BYTES(file.data + SIZE_AT, "\x80\0\0\0\0\0\0\x02\x40\0\0\0", 12);
	rest = buf_span(&file);
	CHECK_CODE(tar_next(&tar, &found, &err), CODE_OK);
	CHECK_NUM(tar.len, huge);
	check_refused(buf_span(&file), "keys.json in \"f\" is larger than");
}

static enum code write_until_full(void *ctx, struct span bytes, struct err *error)
{
	size_t *room = ctx;

	if (bytes.len > *room)
		return err_set(error, CODE_RESOURCE_EXHAUSTED, "full");
	*room -= bytes.len;
	return CODE_OK;
}

TEST(a_full_disk_is_reported_at_any_point)
{
	for (int encrypted = 0; encrypted < 2; encrypted++) {
		OWN_BUF file = { 0 };
		struct archive_sum sum;

		make_archive(input_text("state"), encrypted, &file);
		for (size_t missing = 1; missing <= file.len; missing += 150) {
			struct io_writer out = { write_until_full, &(size_t){ file.len - missing } };

			CHECK_CODE(write_archive(input_text("state"), NULL, encrypted, out, &sum),
				   CODE_RESOURCE_EXHAUSTED);
		}
	}
}
