/* SPDX-License-Identifier: Apache-2.0 */
#include "base/yaml.h"
#include "lib/test.h"

/* As JSON without quotes. */
static void show(struct buf *out, const struct json *value)
{
	static const char *const ends[] = { [JSON_ARRAY] = "[]", [JSON_OBJECT] = "{}" };

	if (value->kind == JSON_NULL)
		buf_puts(out, "null");
	else if (value->kind == JSON_BOOL)
		buf_puts(out, value->truth ? "true" : "false");
	else if (value->kind == JSON_STRING)
		buf_printf(out, "'%s'", value->text);
	else if (value->kind == JSON_NUMBER)
		buf_puts(out, value->text);
	if (value->kind < JSON_ARRAY)
		return;
	buf_put(out, ends[value->kind][0]);
	for (const struct json *at = value->first; at != NULL; at = at->next) {
		if (at->name != NULL)
			buf_printf(out, "%s:", at->name);
		show(out, at);
		if (at->next != NULL)
			buf_put(out, ',');
	}
	buf_put(out, ends[value->kind][1]);
}

static void check_yaml(const char *text, const char *want)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *value;
	struct err err = { 0 };
	OWN_BUF out = { 0 };

	if (yaml_parse(text, strlen(text), arena, &value, NULL, &err) == CODE_OK)
		show(&out, value);
	else
		buf_printf(&out, "%s", err.text);
	CHECK_STR(buf_text(&out), want);
}

TEST(what_kubeconfigs_are_made_of)
{
	check_yaml("apiVersion: v1\nclusters:\n- cluster:\n    server: https://h:6443 # here\n  name: a\nusers: []\n",
		   "{apiVersion:'v1',clusters:[{cluster:{server:'https://h:6443'},name:'a'}],users:[]}");
	check_yaml("a: \"LS0t\\\n  LS1C\\\n  RUdJ\"\nb: |\n  x\n  y\nc: 'it''s'\nd: >-\n  one\n  two\n",
		   "{a:'LS0tLS1CRUdJ',b:'x\ny\n',c:'it's',d:'one two'}");
	check_yaml("{\"a\": [true, false, null, ~, 1, \"true\"], \"b\": {}}",
		   "{a:[true,false,null,null,1,'true'],b:{}}");
	check_yaml("a:\nb: {c: {d: [[e]]}}\n", "{a:null,b:{c:{d:[['e']]}}}");
	check_yaml("", "null");
	check_yaml("--- a\n--- b\n", "'a'");
}

TEST(what_is_not_read_names_its_line)
{
	check_yaml("a: 1\nb: [1,\n", "line 3: did not find expected node content");
	check_yaml("a: 1\nb: *x\n", "line 2: an alias (*name) has no anchor; quote a value that begins with \"*\"");
	check_yaml("a: &x [*x]\n", "line 1: the anchor &x contains an alias to itself");
	check_yaml("a: 1\n<<: [b]\n", "line 2: a merge key (<<) needs a mapping or a list of mappings");
	check_yaml("a: !!binary '*'", "line 1: a !!binary value is not valid base64");
	check_yaml("a: b\nc: d\ne: \x01", "line 3: control characters are not allowed");
	check_yaml("? [a]\n: b\n", "line 1: a mapping key must be a string");
	check_yaml("a: b\n\tc: d\n", "line 2: found a tab character that violates indentation");
	check_yaml("a: \"\x01\"", "line 1: control characters are not allowed");
}

TEST(scalars_have_the_types_of_yaml_1_1)
{
	check_yaml(
		"[y, Yes, TRUE, on, N, no, False, OFF, Null, NULL, tRue, 'yes', yes no, -1.5e3, 010, 1.2.3]",
		"[true,true,true,true,false,false,false,false,null,null,'tRue','yes','yes no',-1.5e3,'010','1.2.3']");
	check_yaml("[!!str true, !!bool 'yes', !!null '', !!binary aGk=, !own x]", "['true',true,null,'hi','x']");
}

TEST(aliases_and_merge_keys)
{
	check_yaml("a: &x\n  b: 1\nc:\n  d: *x\n", "{a:{b:1},c:{d:{b:1}}}");
	check_yaml("[&x a, *x, &x b, *x, {*x : c}]", "['a','a','b','b',{b:'c'}]");
	check_yaml("[&x {a: 1}, {<<: *x, b: 2}, *x]", "[{a:1},{a:1,b:2},{a:1}]");
	check_yaml("{<<: [{a: 1}, {a: 2}], '<<': 3}", "{a:2,a:1,<<:3}");
}

TEST(depth_and_expansion_are_limited)
{
	static const char *const doublings[] = { "- &a [*b, *b]\n- &b [*a, *a]\n",
						 "- &a {<<: [*b, *b]}\n- &b {<<: [*a, *a]}\n" };
	OWN_BUF deep = { 0 };

	for (int i = 0; i < 50000; i++)
		buf_put(&deep, '[');
	check_yaml(buf_text(&deep), "line 1: the document is nested more than 100 levels deep");
	for (size_t i = 0; i < 2; i++) {
		OWN_STRUCT(arena) arena = arena_new();
		const struct json *value;
		struct err err = { 0 };
		OWN_BUF bomb = { 0 };

		buf_puts(&bomb, "- &b {k: v}\n");
		for (int level = 0; level < 40; level++)
			buf_puts(&bomb, doublings[i]);
		CHECK_CODE(yaml_parse(buf_text(&bomb), bomb.len, arena, &value, NULL, &err), CODE_INVALID_ARGUMENT);
		CHECK(strstr(err.text, "larger than 32 MiB with its aliases expanded") != NULL);
	}
}

TEST(a_scalar_keeps_the_bytes_after_a_nul)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *text = "\"a\\0b\"";
	const struct json *value;
	struct err err = { 0 };

	CHECK_CODE(yaml_parse(text, strlen(text), arena, &value, NULL, &err), CODE_OK);
	CHECK_NUM(value->len, 3);
	CHECK_BYTES(value->text, "a\0b", 4);
}
