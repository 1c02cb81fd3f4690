/* SPDX-License-Identifier: Apache-2.0 */
#include "proto/struct_json.h"

#include "proto/pb.h"

#include "lib/test.h"

/* Encodes the members of a JSON object as a Struct. */
static bool encode(const char *text, struct arena *arena, struct buf *out)
{
	struct err err = { 0 };
	const struct json *object;
	bool fine = true;

	CHECK_CODE(json_parse(text, strlen(text), arena, &object, &err), CODE_OK);
	for (const struct json *member = object->first; member != NULL; member = member->next)
		fine = fine && struct_put_field(out, member, member);
	return fine;
}

static void check_round_trip(const char *text, const char *want)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF encoded = { 0 }, json = { 0 };
	struct err err = { 0 };
	void *decoded;

	CHECK(encode(text, arena, &encoded));
	CHECK_CODE(pb_parse(&pb__plugin_struct__descriptor, buf_span(&encoded), arena, &decoded, &err), CODE_OK);
	CHECK(struct_json(&json, decoded));
	CHECK_STR(buf_text(&json), want);
}

TEST(every_kind_of_value_survives_and_keys_are_sorted)
{
	check_round_trip("{\"z\":[null,true,false,\"\",0,-0.5,1e3,[],{}],\"\":{\"b\":\"\\\"\",\"a\":1800000000}}",
			 "{\"\":{\"a\":1800000000,\"b\":\"\\\"\"},\"z\":[null,true,false,\"\",0,-0.5,1000,[],{}]}");
}

TEST(a_string_is_not_truncated_at_a_nul)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF encoded = { 0 };

	CHECK(encode("{\"k\":\"a\\u0000b\"}", arena, &encoded));
	CHECK_NUM(encoded.len, 12);
	CHECK_BYTES(encoded.data,
		    "\x0a\x0a\x0a\x01k\x12\x05\x1a\x03"
		    "a\0b",
		    12);
}

static const char *nested(int levels, struct arena *arena)
{
	const char *value = "1";

	while (levels-- > 0)
		value = arena_printf(arena, "[%s]", value);
	return arena_printf(arena, "{\"k\":%s}", value);
}

TEST(nesting_is_limited)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF encoded = { 0 };

	check_round_trip(nested(STRUCT_DEPTH_MAX, arena), nested(STRUCT_DEPTH_MAX, arena));
	CHECK(!encode(nested(STRUCT_DEPTH_MAX + 1, arena), arena, &encoded));
}
