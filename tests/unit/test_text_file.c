/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text_file.h"

#include "base/io_source.h"
#include "base/text_stream.h"
#include "lib/test.h"

#define ZLIB_CONST
#include <zlib.h>

#define B(literal) { (const uint8_t *)(literal), sizeof(literal) - 1 }
#define COUNT(table) (sizeof(table) / sizeof(table)[0])

static const struct variation {
	const char *name;
	struct span input, clean;
} variations[] = {
	{ "empty", B(""), B("") },
	{ "no final newline", B("a\nb"), B("a\nb") },
	{ "byte-order mark", B("\xef\xbb\xbfx\n"), B("x\n") },
	{ "mark within a line", B("x\xef\xbb\xbfy"), B("x\xef\xbb\xbfy") },
	{ "CRLF", B("a\r\n\r\nb\r\n"), B("a\n\nb\n") },
	{ "CR", B("a\r\rb\r"), B("a\n\nb\n") },
	{ "UTF-16LE", B("\xff\xfex\0\r\0\n\0\xfc\0\x3d\xd8\x00\xde"), B("x\n\xc3\xbc\xf0\x9f\x98\x80") },
	{ "UTF-16BE", B("\xfe\xff\0x\0\n"), B("x\n") },
	{ "only a UTF-16 mark", B("\xff\xfe"), B("") },
	{ "UTF-16 without a mark is left to the parser", B("x\0y\0"), B("x\0y\0") },
	{ "Latin-1 is left to the parser", B("gr\xfcn\r\n"), B("gr\xfcn\n") },
	{ "DER", B("\x30\x09\x02\x01\r\n\xef\xbb\xbf\x1a\0"), B("\x30\x09\x02\x01\r\n\xef\xbb\xbf\x1a\0") },
};

static void gzip(struct span bytes, struct buf *out)
{
	z_stream z = { .next_in = bytes.data, .avail_in = (uInt)bytes.len };

	CHECK_NUM(deflateInit2(&z, 6, Z_DEFLATED, 16 + MAX_WBITS, 8, Z_DEFAULT_STRATEGY), Z_OK);
	buf_reserve(out, bytes.len + 1024);
	z.next_out = out->data + out->len;
	z.avail_out = (uInt)(out->cap - out->len);
	CHECK_NUM(deflate(&z, Z_FINISH), Z_STREAM_END);
	out->len += z.total_out;
	deflateEnd(&z);
}

static enum code read_one_byte(void *ctx, void *out, size_t room __attribute__((unused)), size_t *got, struct err *err)
{
	return io_from_span(ctx).read(ctx, out, 1, got, err);
}

/* Checks the result when the input arrives at once, and when it arrives byte by byte. */
static void check_clean(const char *name, struct span input, struct span want)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	struct span got[2];

	CHECK_CODE(text_decode(input, "f", TEXT_FILE_MAX, arena, &got[0], &err), CODE_OK);
	CHECK_CODE(text_read_all((struct io_reader){ read_one_byte, &input }, "f", TEXT_FILE_MAX, arena, &got[1], &err),
		   CODE_OK);
	for (size_t i = 0; i < 2; i++)
		if (got[i].len != want.len || memcmp(got[i].data, want.data, want.len) != 0 ||
		    got[i].data[want.len] != 0)
			fail_msg("%s: got \"%s\"", name, (const char *)got[i].data);
}

static void check_refused(struct span input, size_t max, const char *want)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	struct span text;

	CHECK_CODE(text_decode(input, "f", max, arena, &text, &err), CODE_INVALID_ARGUMENT);
	if (strstr(err.text, want) == NULL)
		fail_msg("\"%s\" lacks \"%s\"", err.text, want);
}

TEST(variations_give_the_clean_text_also_when_compressed)
{
	for (size_t i = 0; i < COUNT(variations); i++) {
		const struct variation *v = &variations[i];
		size_t half = v->input.len / 2;
		OWN_BUF members = { 0 };

		check_clean(v->name, v->input, v->clean);
		gzip((struct span){ v->input.data, half }, &members);
		gzip((struct span){ v->input.data + half, v->input.len - half }, &members);
		buf_append(&members, "\0\0\n", 3);
		check_clean(v->name, buf_span(&members), v->clean);
	}
}

TEST(long_text_keeps_characters_that_cross_chunks)
{
	OWN_BUF input = { 0 };
	OWN_BUF want = { 0 };

	buf_puts(&input, "\xff\xfe");
	for (int i = 0; i < 9000; i++) {
		buf_append(&input, "x\0\x3d\xd8\x00\xde\0\0y\0\r\0\n\0", 14);
		buf_append(&want, "x\xf0\x9f\x98\x80\0y\n", 8);
	}
	check_clean("long", buf_span(&input), buf_span(&want));
}

TEST(exact_mode_keeps_line_ends)
{
	struct span input = B("\xef\xbb\xbfx\r\n\xef\xbb\xbfy\r");
	OWN_STRUCT(text_stream) stream = text_stream_new(io_from_span(&input), "f", TEXT_EXACT);
	struct err err = { 0 };
	char text[32] = "";
	size_t got;

	CHECK_CODE(text_stream_read(stream, text, sizeof text - 1, &got, &err), CODE_OK);
	CHECK_NUM(got, 8);
	CHECK_STR(text, "x\r\n\xef\xbb\xbfy\r");
}

TEST(unreadable_input_names_the_cause)
{
	OWN_BUF large = { 0 };
	OWN_BUF packed = { 0 };

	check_refused((struct span)B("\xff\xfex\0\n\0y"), 99, "read f: line 2: the file begins as UTF-16");
	check_refused((struct span)B("\xff\xfe\x3d\xd8x\0"), 99, "read f: line 1: the file begins as UTF-16");
	check_refused((struct span)B("PK\x03\x04"), 99, "read f: the file is a ZIP archive");
	check_refused((struct span)B("\x28\xb5\x2f\xfd"), 99, "decompress it with `zstd -d`");
	buf_printf(&large, "%100000s", "");
	gzip(buf_span(&large), &packed);
	check_refused(buf_span(&packed), 99999, "f is larger than 99999 bytes");
	check_refused((struct span){ packed.data, packed.len - 1 }, 100000, "read f: the gzip data is truncated");
	buf_puts(&packed, "x");
	check_refused(buf_span(&packed), 100000, "read f: other data follows the gzip data");
	packed.data[packed.len - 6] ^= 1;
	check_refused(buf_span(&packed), 100000, "read f: the gzip data is damaged (incorrect data check)");
}

TEST(token_files)
{
	static const struct {
		struct span input;
		const char *error; /* NULL: the token is abc */
	} rows[] = {
		{ B("abc"), NULL },
		{ B("\n\n  abc \t\r\n\r\n"), NULL },
		{ B("\xef\xbb\xbfToken: abc\r\nWarning: Missing SPIFFE ID.\r\n"), NULL },
		{ B("Warning: x\nToken   : abc\n"), NULL },
		{ B("\xff\xfe\x61\0b\0c\0\r\0\n\0"), NULL },
		{ B("# for node 2\n\"abc\"\n"), NULL },
		{ B("\xc2\xa0\x61\x62\x63\xe2\x80\x8b\n"), NULL },
		{ B("abc\nsecond\n"), NULL },
		{ B("Token: abc\nWarning: x\nToken: second\n"), NULL },
		{ B("\"abc\" # node 2 \xe2\x80\x93 rack 1\n"), NULL },
		{ B("{\"expires_at\":\"7\",\"value\":\"abc\"}\n"), "token is JSON; save only the token" },
		{ B("a\0b\0c\0"), "token, line 1: U+0000 is a NUL byte" },
		{ B(" \n\n"), "token is empty" },
		{ B("\na\xe2\x80\x93\x62"),
		  "token, line 2: U+2013 is a typographic dash; replace it with a hyphen (-)" },
		{ B("<!DOCTYPE html>\n<html>"), "token is an HTML page" },
	};
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = arena_printf(arena, "%s/token", test_dir()), *token;
	struct err err = { 0 };

	CHECK_CODE(text_file_read_token(path, arena, &token, &err), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "token: no such file or directory") != NULL);
	for (size_t i = 0; i < COUNT(rows); i++) {
		FILE *file = fopen(path, "w");

		fwrite(rows[i].input.data, 1, rows[i].input.len, file);
		fclose(file);
		CHECK_CODE(text_file_read_token(path, arena, &token, &err),
			   rows[i].error == NULL ? CODE_OK : CODE_UNAVAILABLE);
		if (rows[i].error == NULL)
			CHECK_STR(token, "abc");
		else if (strstr(err.text, rows[i].error) == NULL)
			fail_msg("row %zu: %s", i, err.text);
	}
}
