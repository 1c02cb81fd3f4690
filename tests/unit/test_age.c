/* SPDX-License-Identifier: Apache-2.0 */
/* The age format and its keys. tests/e2e/backup/t_backup_format.py checks both against stock age. */
#include "base/arena.h"
#include "ca/age_format.h"
#include "fuzz/input.h"
#include "lib/age_file.h"
#include "lib/test.h"

#include <ctype.h>

#define CHECK_ERROR(phrase)                                                                                            \
	do {                                                                                                           \
		if (strstr(err.text, phrase) == NULL)                                                                  \
			CHECK_STR(err.text, phrase);                                                                   \
	} while (0)

/* The public key of age_file_identity(1), from `age-keygen -y`. */
#define RECIPIENT "age15nsf9y4k28p83wth93tf7hafhvfajp45d2mge80ems45gz0c5gys3me64l"

enum { HEADER = 168, PAYLOAD_AT = HEADER + AGE_NONCE_LEN, SEALED = AGE_CHUNK + AGE_TAG_LEN };

static struct err err;

static void fill(struct buf *out, size_t len)
{
	buf_reserve(out, len + 1);
	for (size_t i = 0; i < len; i++)
		out->data[out->len++] = (uint8_t)(i * 7 + i / 251);
}

static void encrypt_pattern(size_t len, struct buf *file)
{
	OWN_AGE_IDENTITIES key = age_file_identity(1);
	OWN_BUF plain = { 0 };

	fill(&plain, len);
	age_file_encrypt(age_file_recipient(&key), buf_span(&plain), file);
}

/* Decrypts in reads of at most `longest` bytes, and checks that only a beginning of the pattern comes out. */
static enum code decrypt_pattern(struct span file, size_t longest, size_t *len)
{
	OWN_AGE_IDENTITIES key = age_file_identity(1);
	struct input_stream stream = input_stream(file, longest);
	OWN_BUF plain = { 0 };
	OWN_BUF expected = { 0 };
	enum code rc = age_file_decrypt((struct io_reader){ input_stream_read, &stream }, &key, &plain, &err);

	fill(&expected, plain.len);
	CHECK(input_equal(buf_span(&plain), buf_span(&expected)));
	*len = plain.len;
	return rc;
}

static void check_refused(struct span file, enum code code, const char *phrase)
{
	size_t len;

	CHECK_CODE(decrypt_pattern(file, 0, &len), code);
	CHECK_ERROR(phrase);
	CHECK_ERROR("\"f\"");
}

TEST(sizes_around_the_chunk_borders)
{
	for (size_t chunks = 0; chunks < 3; chunks++)
		for (size_t len = chunks * AGE_CHUNK - (chunks > 0); len <= chunks * AGE_CHUNK + 1; len++) {
			size_t n_chunks = len == 0 ? 1 : (len + AGE_CHUNK - 1) / AGE_CHUNK, got;
			OWN_BUF file = { 0 };

			encrypt_pattern(len, &file);
			CHECK_NUM(file.len, PAYLOAD_AT + len + n_chunks * AGE_TAG_LEN);
			for (size_t longest = 0; longest <= 100; longest += 100) {
				CHECK_CODE(decrypt_pattern(buf_span(&file), longest, &got), CODE_OK);
				CHECK_NUM(got, len);
			}
		}
}

TEST(the_sizes_of_writes_do_not_matter)
{
	OWN_AGE_IDENTITIES key = age_file_identity(1);
	OWN_STRUCT(age_writer) writer = NULL;
	OWN_BUF plain = { 0 };
	OWN_BUF file = { 0 };
	struct input_stream stream;
	size_t got;

	fill(&plain, (size_t)2 * AGE_CHUNK);
	stream = input_stream(buf_span(&plain), 3000);
	CHECK_CODE(age_writer_new(age_file_recipient(&key), io_to_buf(&file), &writer, &err), CODE_OK);
	while (stream.rest.len > 0)
		CHECK_CODE(age_write(writer, input_piece(&stream, SIZE_MAX), &err), CODE_OK);
	CHECK_CODE(age_write(writer, (struct span){ 0 }, &err), CODE_OK);
	CHECK_CODE(age_writer_end(writer, &err), CODE_OK);
	CHECK_CODE(decrypt_pattern(buf_span(&file), 0, &got), CODE_OK);
	CHECK_NUM(got, plain.len);
}

TEST(two_files_share_no_key_material)
{
	enum { SHARE_AT = 32, SHARE_LEN = 43 };
	OWN_BUF one = { 0 };
	OWN_BUF two = { 0 };

	encrypt_pattern(32, &one);
	encrypt_pattern(32, &two);
	CHECK(memcmp(one.data + SHARE_AT, two.data + SHARE_AT, SHARE_LEN) != 0);
	CHECK(memcmp(one.data + HEADER, two.data + HEADER, AGE_NONCE_LEN) != 0);
	CHECK(memcmp(one.data + PAYLOAD_AT, two.data + PAYLOAD_AT, 32) != 0);
}

TEST(every_changed_byte_is_refused_as_damage)
{
	OWN_BUF file = { 0 };
	size_t got;

	encrypt_pattern(40, &file);
	for (size_t i = 0; i < 2 * file.len; i++) {
		uint8_t bit = i % 2 == 0 ? 0x01 : 0x80;

		file.data[i / 2] ^= bit;
		CHECK(decrypt_pattern(buf_span(&file), 0, &got) != CODE_OK);
		CHECK_NUM(got, 0);
		CHECK_ERROR("damaged");
		file.data[i / 2] ^= bit;
	}
}

TEST(every_cut_is_refused_as_truncation)
{
	OWN_BUF file = { 0 };

	encrypt_pattern(40, &file);
	for (size_t len = 0; len < strlen("age-e"); len++)
		check_refused((struct span){ file.data, len }, CODE_INVALID_ARGUMENT, "is not in the age format");
	for (size_t len = strlen("age-e"); len < file.len; len++)
		check_refused((struct span){ file.data, len }, CODE_DATA_LOSS, "is truncated");
}

TEST(chunks_cannot_be_dropped_moved_or_appended)
{
	OWN_BUF file = { 0 };
	OWN_BUF swapped = { 0 };

	encrypt_pattern((size_t)3 * AGE_CHUNK, &file);
	for (size_t len = PAYLOAD_AT + SEALED - 1; len <= PAYLOAD_AT + SEALED + AGE_TAG_LEN + 1; len++)
		check_refused((struct span){ file.data, len }, CODE_DATA_LOSS, "is truncated");
	buf_append(&swapped, file.data, file.len);
	memcpy(swapped.data + PAYLOAD_AT, file.data + PAYLOAD_AT + SEALED, SEALED);
	memcpy(swapped.data + PAYLOAD_AT + SEALED, file.data + PAYLOAD_AT, SEALED);
	check_refused(buf_span(&swapped), CODE_DATA_LOSS, "is damaged: the content does not match");
	buf_put(&file, '\n');
	check_refused(buf_span(&file), CODE_DATA_LOSS, "is damaged: other data follows");
}

TEST(any_recipient_can_read_with_any_file_of_identities)
{
	struct age_recipient recipients[3];
	OWN_AGE_IDENTITIES several = age_file_identity(9);
	OWN_BUF file = { 0 };
	OWN_BUF plain = { 0 };
	struct span rest;

	for (uint8_t i = 0; i < 3; i++) {
		OWN_AGE_IDENTITIES key = age_file_identity(i + 1);

		recipients[i] = key.items[0].recipient;
	}
	age_file_encrypt((struct age_recipients){ recipients, 3 }, input_text("secret"), &file);
	several.items[several.n++] = several.items[0];
	rest = buf_span(&file);
	CHECK_CODE(age_file_decrypt(io_from_span(&rest), &several, &plain, &err), CODE_PERMISSION_DENIED);
	CHECK_ERROR("wrong identity: \"f\" was not encrypted for any of the 2 given keys");
	for (uint8_t i = 0; i < 3; i++) {
		OWN_AGE_IDENTITIES key = age_file_identity(i + 1);

		several.items[1] = key.items[0];
		rest = buf_span(&file);
		plain.len = 0;
		CHECK_CODE(age_file_decrypt(io_from_span(&rest), &several, &plain, &err), CODE_OK);
		CHECK_STR(buf_text(&plain), "secret");
	}
}

TEST(a_wrong_identity_is_named)
{
	OWN_AGE_IDENTITIES other = age_file_identity(2);
	OWN_BUF file = { 0 };

	age_file_encrypt(age_file_recipient(&other), input_text("secret"), &file);
	check_refused(buf_span(&file), CODE_PERMISSION_DENIED,
		      "wrong identity: \"f\" was not encrypted for the key " RECIPIENT);
}

TEST(the_reader_accepts_as_many_recipients_as_the_writer)
{
	enum { MOST = 668 };
	OWN_AGE_IDENTITIES key = age_file_identity(1);
	OWN_STRUCT(age_writer) writer = NULL;
	static struct age_recipient recipients[MOST + 1];
	OWN_BUF file = { 0 };
	size_t got;

	for (size_t i = 0; i <= MOST; i++)
		recipients[i] = key.items[0].recipient;
	CHECK_CODE(age_writer_new((struct age_recipients){ recipients, MOST + 1 }, io_to_buf(&file), &writer, &err),
		   CODE_INVALID_ARGUMENT);
	CHECK_NUM(file.len, 0);
	age_file_encrypt((struct age_recipients){ recipients, MOST }, input_text(""), &file);
	CHECK_CODE(decrypt_pattern(buf_span(&file), 0, &got), CODE_OK);
}

TEST(unsupported_headers_are_explained)
{
#define BODY "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\n"
	OWN_BUF endless = { 0 };

	check_refused(input_text(AGE_VERSION_LINE "\n-> scrypt c2FsdA 18\n" BODY "--- " BODY), CODE_INVALID_ARGUMENT,
		      "encrypted with a passphrase");
	check_refused(input_text(AGE_VERSION_LINE "\n-> ssh-ed25519 a b\n" BODY "--- " BODY), CODE_PERMISSION_DENIED,
		      "wrong identity");
	check_refused(input_text(AGE_VERSION_LINE "\n-> a  b\n" BODY "--- " BODY), CODE_DATA_LOSS, "not valid");
	check_refused(input_text("age-encryption.org/v2\n"), CODE_DATA_LOSS, "other than v1");
	check_refused(input_text(AGE_VERSION_LINE "\r\n"), CODE_DATA_LOSS, "line endings were converted");
	buf_printf(&endless, AGE_VERSION_LINE "\n-> %70000s", "x");
	check_refused(buf_span(&endless), CODE_DATA_LOSS, "the age header is not valid");
}

TEST(an_armored_file_is_named)
{
	check_refused(input_text("\xef\xbb\xbf-----BEGIN AGE ENCRYPTED FILE-----\r\nYWdl\r\n"), CODE_INVALID_ARGUMENT,
		      "is an armored age file");
}

/* --- keys --- */

static const char *private_key_text(uint8_t value, struct arena *arena)
{
	OWN_AGE_IDENTITIES key = age_file_identity(value);
	OWN_BUF file = { 0 };
	const char *text;

	age_identity_format(key.items, &file);
	text = strstr(buf_text(&file), "AGE-SECRET-KEY-1");
	return arena_strndup(arena, text, strcspn(text, "\n"));
}

TEST(a_recipient_with_a_typing_error_is_refused)
{
	OWN_AGE_IDENTITIES key = age_file_identity(1);
	struct age_recipient recipient;
	char text[AGE_KEY_TEXT];

	CHECK_STR(age_recipient_text(&key.items[0].recipient, text), RECIPIENT);
	CHECK_CODE(age_recipient_parse(RECIPIENT, &recipient, &err), CODE_OK);
	CHECK_BYTES(recipient.key, key.items[0].recipient.key, AGE_KEY_LEN);
	for (size_t i = strlen("age1"); i < strlen(RECIPIENT); i++) {
		snprintf(text, sizeof text, "%s", RECIPIENT);
		text[i] = text[i] == 'q' ? 'p' : 'q';
		CHECK_CODE(age_recipient_parse(text, &recipient, &err), CODE_INVALID_ARGUMENT);
		CHECK_ERROR("typing error");
		text[i] = '\0';
		CHECK_CODE(age_recipient_parse(text, &recipient, &err), CODE_INVALID_ARGUMENT);
		CHECK_ERROR("incomplete");
	}
}

TEST(other_things_in_place_of_a_recipient_are_explained)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *private_key = private_key_text(1, arena);
	const struct {
		const char *text, *phrase;
	} cases[] = {
		{ "", "expected the key itself" },
		{ "/etc/trefoil/key.txt", "expected the key itself" },
		{ "age1...", "incomplete" },
		{ "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5", "not supported" },
		{ "age1yubikey1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq", "not supported" },
		{ " " RECIPIENT, "remove the blanks" },
		{ RECIPIENT "\n", "remove the blanks" },
		{ RECIPIENT "," RECIPIENT, "several keys" },
		{ private_key, "this is a private key" },
		{ arena_printf(arena, "# public key: " RECIPIENT "\n%s", private_key), "this is a private key" },
		/* With a point of low order, anybody could decrypt the file. */
		{ age_recipient_text(&(struct age_recipient){ { 1 } }, arena_alloc(arena, AGE_KEY_TEXT)),
		  "not an age" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct age_recipient recipient;

		CHECK_CODE(age_recipient_parse(cases[i].text, &recipient, &err), CODE_INVALID_ARGUMENT);
		CHECK_ERROR(cases[i].phrase);
		CHECK(strstr(err.text, private_key + 20) == NULL);
	}
}

static enum code load(struct span text, struct age_identities *out)
{
	OWN_BUF path = { 0 };

	input_write("keys", "key.txt", text);
	buf_printf(&path, "%s/keys/key.txt", test_dir());
	return age_identities_load(buf_text(&path), out, &err);
}

static void check_loads(struct span text, size_t n)
{
	OWN_AGE_IDENTITIES loaded = { 0 };
	char recipient[AGE_KEY_TEXT];

	CHECK_CODE(load(text, &loaded), CODE_OK);
	CHECK_NUM(loaded.n, n);
	CHECK_STR(age_recipient_text(&loaded.items[n - 1].recipient, recipient), RECIPIENT);
}

TEST(identity_files_as_people_save_them)
{
	static const char *const around[][2] = {
		{ "", "" },
		{ "# created: 2026-12-25T18:00:00Z\n# public key: " RECIPIENT "\n", "\n" },
		{ "# key\r\n\r\n", "\r\n\r\n" },
		{ "\xef\xbb\xbf", "\r\n" },
		{ " \t", "  \n" },
		{ "\"", "\"\n" },
		{ "Public key: " RECIPIENT "\n", "\n" },
		{ "", "\n" RECIPIENT "\n" },
	};
	OWN_STRUCT(arena) arena = arena_new();
	char *key = arena_strdup(arena, private_key_text(1, arena));
	OWN_BUF utf16 = { 0 };

	for (size_t i = 0; i < sizeof around / sizeof around[0]; i++)
		check_loads(input_text(arena_printf(arena, "%s%s%s", around[i][0], key, around[i][1])), 1);
	check_loads(input_text(arena_printf(arena, "%s\n\n%s\n", private_key_text(2, arena), key)), 2);
	buf_puts(&utf16, "\xff\xfe");
	for (char *c = key; *c != '\0'; c++) {
		buf_append(&utf16, (char[]){ *c, 0 }, 2);
		*c = (char)tolower(*c);
	}
	check_loads(buf_span(&utf16), 1);
	check_loads(input_text(key), 1);
}

TEST(bad_identity_files_are_explained_without_quoting_the_key)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *key = private_key_text(1, arena), *part = arena_strndup(arena, key + 20, 12);
	const struct {
		const char *text, *phrase;
	} cases[] = {
		{ "", "contains no private key" },
		{ "# public key: " RECIPIENT "\n", "contains no private key" },
		{ RECIPIENT "\n", "contains only a public key" },
		{ arena_printf(arena, "#\n%.50s\n%s", key, key + 50), "line 2: the private key is incomplete" },
		{ arena_printf(arena, "%sQ", key), "line 1: the private key is incomplete or has a typing error" },
		{ arena_printf(arena, "key = %s", key), "line 1: expected a private key" },
		{ "AGE-PLUGIN-YUBIKEY-1QQQ", "not supported" },
		{ "-----BEGIN OPENSSH PRIVATE KEY-----\n", "not supported" },
		{ "-----BEGIN AGE ENCRYPTED FILE-----\n", "is an encrypted file" },
	};
	OWN_AGE_IDENTITIES loaded = { 0 };
	OWN_BUF file = { 0 };

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		CHECK_CODE(load(input_text(cases[i].text), &loaded), CODE_INVALID_ARGUMENT);
		CHECK_ERROR(cases[i].phrase);
		CHECK_ERROR("key.txt");
		CHECK(strstr(err.text, part) == NULL);
	}
	CHECK_CODE(age_identities_load(key, &loaded, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, part) == NULL);
	encrypt_pattern(1000, &file);
	CHECK_CODE(load(buf_span(&file), &loaded), CODE_INVALID_ARGUMENT);
	CHECK_ERROR("is an encrypted file");
	file.len = 0;
	for (int i = 0; i < AGE_IDENTITIES_MAX; i++)
		buf_printf(&file, "%s\n", key);
	check_loads(buf_span(&file), AGE_IDENTITIES_MAX);
	buf_puts(&file, key);
	CHECK_CODE(load(buf_span(&file), &loaded), CODE_INVALID_ARGUMENT);
	CHECK_ERROR("line 65: the file has too many keys");
}
