/* SPDX-License-Identifier: Apache-2.0 */
/* kube_bootstrap/roll.c: what stands in the ConfigMap, and who has the cluster's state by it. */
#include "base/json_writer.h"
#include "kube_bootstrap/roll.h"
#include "lib/test.h"

#include <string.h>

static struct arena *arena;

static enum code parse(const char *data, struct roll *out, struct err *err)
{
	const struct json *object;
	const char *text = arena_printf(arena, "{\"metadata\":{\"resourceVersion\":\"7\"}%s%s}", data == NULL ? "" : ",\"data\":",
					data == NULL ? "" : data);

	TRY(json_parse(text, strlen(text), arena, &object, err));
	return roll_parse(object, arena, out, err);
}

/* A row as the API server gives it back. */
static const char *row_text(const char *name, enum roll_state state)
{
	struct roll_row row = { .name = name, .address = "t-0.m:8092", .node_id = "id\"1", .state = state };
	OWN_BUF value = { 0 }, out = { 0 };

	memset(row.pin.bytes, 0xa7, PIN_LEN);
	roll_put_row(&row, &value);
	json_write(&out, J_STR(name, buf_text(&value)));
	return arena_strdup(arena, buf_text(&out));
}

TEST(an_empty_one)
{
	struct err err = { 0 };
	struct roll roll;

	arena = arena_new();
	CHECK_CODE(parse(NULL, &roll, &err), CODE_OK);
	CHECK_STR(roll.cluster.id, "");
	CHECK_STR(roll.version, "7");
	CHECK_CODE(parse("null", &roll, &err), CODE_OK);
	CHECK_NUM(roll.n, 0);
	CHECK(roll_others(&roll, "t-0") == ROLL_NONE);
	arena_free(arena);
}

TEST(who_has_the_state)
{
	static const enum roll_state states[] = { ROLL_NONE, ROLL_JOINING, ROLL_HELD };
	struct err err = { 0 };
	struct roll roll;

	arena = arena_new();
	for (size_t i = 0; i < 3; i++) {
		CHECK_CODE(parse(arena_printf(arena, "{\"cluster\":\"{\\\"id\\\":\\\"c\\\",\\\"epoch\\\":3}\",%s,%s}", row_text("t-0", ROLL_HELD),
					      row_text("t-1", states[i])),
				 &roll, &err),
			   CODE_OK);
		CHECK_STR(roll.cluster.id, "c");
		CHECK_NUM(roll.cluster.epoch, 3);
		CHECK(roll_others(&roll, "t-0") == states[i]);
		CHECK(roll_others(&roll, "t-1") == ROLL_HELD);
		CHECK(roll_find(&roll, "t-2") == NULL);
		CHECK_STR(roll_find(&roll, "t-1")->node_id, "id\"1");
		CHECK_STR(roll_find(&roll, "t-1")->address, "t-0.m:8092");
		CHECK_NUM(roll_find(&roll, "t-1")->pin.bytes[PIN_LEN - 1], 0xa7);
	}
	arena_free(arena);
}

TEST(what_somebody_else_has_written)
{
	static const char *const wrong[] = {
		"{\"notes\":\"hands off\"}",
		"{\"t-0\":\"{}\"}",
		"{\"t-0\":\"{\\\"state\\\":\\\"held\\\",\\\"address\\\":\\\"a:1\\\",\\\"key\\\":\\\"ab\\\",\\\"node\\\":\\\"x\\\"}\"}",
		"{\"cluster\":\"{\\\"id\\\":\\\"c\\\"}\"}",
		"{\"cluster\":\"{\\\"id\\\":\\\"c\\\",\\\"epoch\\\":\\\"1\\\"}\"}",
	};

	arena = arena_new();
	for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
		struct err err = { 0 };
		struct roll roll;

		CHECK_CODE(parse(wrong[i], &roll, &err), CODE_INVALID_ARGUMENT);
		CHECK(strstr(err.text, "remove the key") != NULL);
	}
	arena_free(arena);
}
