/* SPDX-License-Identifier: Apache-2.0 */
#include "base/json_writer.h"

#include "base/gojson.h"
#include "base/gotext.h"
#include "base/utf8.h"

#include "lib/test.h"

#include <math.h>
#include <stdlib.h>

#define CHECK_JSON(want, ...)                                                                                          \
	do {                                                                                                           \
		OWN_STRUCT(arena) arena_ = arena_new();                                                                \
		CHECK_STR(json_text(arena_, __VA_ARGS__), want);                                                       \
	} while (0)

TEST(strings_are_written_as_go_writes_them)
{
	CHECK_JSON("\"a \\u003cb\\u003e \\u0026 \\\"c\\\" \\\\ \\b\\f\\n\\r\\t\\u0001\\u001f\x7f "
		   "\xc3\xa9 \\u2028 \xf0\x9f\x98\x80 \\ufffd\"",
		   J_STR(NULL, "a <b> & \"c\" \\ \b\f\n\r\t\x01\x1f\x7f \xc3\xa9 \xe2\x80\xa8 \xf0\x9f\x98\x80 \xff"));
	CHECK_JSON("\"\xef\xbf\xbd\\u2029\"", J_STR(NULL, "\xef\xbf\xbd\xe2\x80\xa9"));
	CHECK_JSON("\"a\\u0000b\\ufffd\"", J_STRN(NULL, "a\0b\xc3\xa9", 4));
}

TEST(scalars)
{
	CHECK_JSON("[-1,-9223372036854775808,18446744073709551615,4294967295]",
		   J_ARRAY(NULL, J_NUM(NULL, -1), J_NUM(NULL, INT64_MIN), J_NUM(NULL, UINT64_MAX),
			   J_NUM(NULL, UINT32_MAX)));
	CHECK_JSON("[0.25,null,null]",
		   J_ARRAY(NULL, J_REAL(NULL, "%.2f", 0.25), J_REAL(NULL, "%f", NAN), J_REAL(NULL, "%f", INFINITY)));
	CHECK_JSON("[true,false,null,null,\"\"]",
		   J_ARRAY(NULL, J_BOOL(NULL, 2), J_BOOL(NULL, 0), J_NULL(NULL), J_STR(NULL, NULL), J_STR(NULL, "")));
	CHECK_JSON("[\"+/8=\",\"-_8\",\"\"]",
		   J_ARRAY(NULL, J_BASE64(NULL, (const uint8_t *)"\xfb\xff", 2),
			   J_BASE64URL(NULL, (const uint8_t *)"\xfb\xff", 2), J_BASE64(NULL, (const uint8_t *)"", 0)));
}

TEST(nesting_and_commas)
{
	const char *const names[] = { "x", "y" };

	CHECK_JSON("{\"a\":{},\"b\":[],\"c\":[{\"d\":1},[]],\"e\":[\"x\",\"y\"],\"f\":[],\"\":0}",
		   J_OBJECT(NULL, J_OBJECT("a"), J_ARRAY("b"),
			    J_ARRAY("c", J_OBJECT(NULL, J_NUM("d", 1)), J_ARRAY(NULL)), J_STRINGS("e", names, 2),
			    J_STRINGS("f", NULL, 0), J_NUM("", 0)));
}

TEST(omitted_members_leave_no_comma)
{
	OWN_BUF empty = { 0 };

	CHECK_JSON("{\"b\":\"x\",\"f\":{\"h\":2}}",
		   J_OBJECT(NULL, J_OPT("a", ""), J_OPT("b", "x"), J_OPT("c", NULL), J_FROM(&empty),
			    J_IF(false, J_OBJECT("d", J_IF(true, J_NUM("e", 1)))),
			    J_IF(true, J_OBJECT("f", J_IF(false, J_NUM("g", 1)), J_NUM("h", 2))),
			    J_IF(false, J_NULL("i"))));
}

TEST(a_document_is_written_in_several_calls)
{
	OWN_BUF items = { 0 }, out = { 0 };

	for (int i = 0; i < 2; i++)
		json_write_object(&items, J_NUM("i", i));
	buf_puts(&out, "header\n");
	json_write(&out, J_BEGIN_OBJECT(NULL), J_BEGIN_ARRAY("items"), J_STR(NULL, "["));
	json_write(&out, J_FROM(&items), J_END_ARRAY, J_END_OBJECT);
	CHECK_STR(buf_text(&out), "header\n{\"items\":[\"[\",{\"i\":0},{\"i\":1}]}");
}

TEST(indentation_is_that_of_go)
{
	OWN_BUF compact = { 0 }, out = { 0 };

	json_write_object(&compact, J_OBJECT("a"),
			  J_ARRAY("b", J_NUM(NULL, 12), J_ARRAY(NULL), J_OBJECT(NULL, J_NULL("c"))),
			  J_STR("{,:\"", "]\\"));
	json_indent(&out, buf_span(&compact), "  ");
	CHECK_STR(buf_text(&out), "{\n"
				  "  \"a\": {},\n"
				  "  \"b\": [\n"
				  "    12,\n"
				  "    [],\n"
				  "    {\n"
				  "      \"c\": null\n"
				  "    }\n"
				  "  ],\n"
				  "  \"{,:\\\"\": \"]\\\\\"\n"
				  "}");
}

TEST(terminal_controls_are_escaped_from_the_offset)
{
	OWN_BUF out = { 0 };

	json_write(&out, J_STR(NULL, "\x7f"), J_STR(NULL, "\x7f\xc2\x9b\xc3\xa9\xe2\x80\xae."));
	json_escape_for_terminal(&out, 3);
	CHECK_STR(buf_text(&out), "\"\x7f\",\"\\u007f\\u009b\xc3\xa9\\u202e.\"");
}

/* Checks that the document is {want: want, "after": 1}. */
static void check_read_back(struct buf *document, struct buf *want)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	const struct json *root;

	CHECK(utf8_valid(buf_text(document), document->len));
	CHECK_CODE(json_parse(buf_text(document), document->len, arena, &root, &err), CODE_OK);
	CHECK_NUM(root->n, 2);
	CHECK_STR(root->first->name, buf_text(want));
	CHECK_STR(root->first->text, buf_text(want));
	CHECK_STR(root->first->next->name, "after");
}

TEST(hostile_strings_survive_a_round_trip)
{
	/* JSON syntax, controls, valid UTF-8, and truncated, overlong, surrogate and out-of-range sequences. */
	static const char *const pieces[] = { "\"",
					      "\\",
					      "\\u0022",
					      "\",\"x\":\"",
					      "{",
					      "}",
					      "[",
					      "]",
					      ",",
					      ":",
					      " ",
					      "\n",
					      "\x1b[2J",
					      "\x7f",
					      "<",
					      "a",
					      "\xc2\x9b",
					      "\xe2\x80\xa8",
					      "\xe2\x80\xae",
					      "\xef\xbf\xbd",
					      "\xf0\x9f\x98\x80",
					      "\xe2\x80",
					      "\xf0",
					      "\x80",
					      "\xc0\xa2",
					      "\xed\xa0\x80",
					      "\xf4\x90\x80\x80",
					      "\xff" };
	unsigned seed = (unsigned)test_seed();

	for (int round = 0; round < 3000; round++) {
		OWN_BUF text = { 0 }, want = { 0 }, out = { 0 }, indented = { 0 };
		uint32_t rune;

		for (int n = rand_r(&seed) % 8; n > 0; n--)
			buf_puts(&text, pieces[(size_t)rand_r(&seed) % (sizeof pieces / sizeof pieces[0])]);
		for (size_t at = 0; at < text.len; go_put_rune(&want, rune))
			at += go_decode_rune(buf_text(&text) + at, text.len - at, &rune);
		json_write_object(&out, J_STR(buf_text(&text), buf_text(&text)), J_NUM("after", 1));
		check_read_back(&out, &want);
		json_indent(&indented, buf_span(&out), "\t");
		check_read_back(&indented, &want);
		json_escape_for_terminal(&out, 0);
		check_read_back(&out, &want);
	}
}
