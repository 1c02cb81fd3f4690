/* SPDX-License-Identifier: Apache-2.0 */
/* A program, a configuration file and a log entry of a released version are understood as they were: what it had of the
 * API, of commands of the state and of configuration keys stands in tests/released, and must still be there with the
 * same meaning. Additions are fine. RECORD=1 writes the files anew, for the next release. */
#include "lib/test.h"

#include "api/route.h"
#include "base/arena.h"
#include "base/buf.h"
#include "command.pb-c.h"
#include "config/config.h"

#include <stdlib.h>

enum { TYPES_MAX = 600 };

struct types { /* messages and enums, each once, in the order in which they are met */
	const void *found[TYPES_MAX];
	size_t n;
};

static const char *meet(struct types *all, const void *descriptor)
{
	const ProtobufCMessageDescriptor *type = descriptor; /* an enum's begins alike */

	for (size_t i = 0; i < all->n; i++)
		if (all->found[i] == descriptor)
			return type->name;
	assert_true(all->n < TYPES_MAX);
	all->found[all->n++] = descriptor;
	return type->name;
}

static const char *type_of(const ProtobufCFieldDescriptor *field, struct types *all)
{
	static const char *const names[] = { "int32",  "sint32",  "sfixed32", "int64",   "sint64", "sfixed64",
					     "uint32", "fixed32", "uint64",   "fixed64", "float",  "double",
					     "bool",   "enum",    "string",   "bytes",   "message" };

	if (field->type == PROTOBUF_C_TYPE_MESSAGE || field->type == PROTOBUF_C_TYPE_ENUM)
		return meet(all, field->descriptor);
	return names[field->type];
}

/* "spire.api.types.Selector: 1 type string; 2 value string;" */
static void put_message(const ProtobufCMessageDescriptor *message, struct types *all, struct buf *out)
{
	for (unsigned i = 0; i < message->n_fields; i++) {
		const ProtobufCFieldDescriptor *field = &message->fields[i];

		buf_printf(out, " %u %s %s%s;", field->id, field->name,
			   field->label == PROTOBUF_C_LABEL_REPEATED ? "[]" : "", type_of(field, all));
	}
}

/* "spire.api.types.SelectorMatch.MatchBehavior: 0 MATCH_EXACT; 1 MATCH_SUBSET;" */
static void put_enum(const ProtobufCEnumDescriptor *values, struct buf *out)
{
	for (unsigned i = 0; i < values->n_values; i++)
		buf_printf(out, " %d %s;", values->values[i].value, values->values[i].name);
}

static void put_types(struct types *all, struct buf *out)
{
	for (size_t i = 0; i < all->n; i++) { /* more are met on the way */
		const ProtobufCMessageDescriptor *type = all->found[i];

		buf_printf(out, "%s:", type->name);
		if (type->magic == PROTOBUF_C__MESSAGE_DESCRIPTOR_MAGIC)
			put_message(type, all, out);
		else
			put_enum(all->found[i], out);
		buf_printf(out, "\n");
	}
}

/* "/grpc.health.v1.Health/Check: grpc.health.v1.HealthCheckRequest -> grpc.health.v1.HealthCheckResponse; answers; by
 * tcp;" */
static void put_api(struct buf *out)
{
	struct types all = { .n = 0 };

	for (const struct route *route = routes; route < routes + n_routes; route++) {
		buf_printf(out, "%s: %s -> %s;%s%s\n", route->path, meet(&all, route->request),
			   meet(&all, route->reply), route->unary != NULL || route->stream != NULL ? " answers;" : "",
			   route->tcp ? " by tcp;" : "");
	}
	meet(&all, &pb__command__descriptor);
	meet(&all, &pb__outcome__descriptor);
	put_types(&all, out);
}

/* "server.ca_ttl: string; default 24h;" What was refused may become anything. */
static void put_key(const struct config_option *option, void *ctx)
{
	struct buf *out = ctx;

	if (option->refused)
		return;
	buf_printf(out, "%s: %s;", option->path, option->type);
	if (option->initial != NULL)
		buf_printf(out, " default %s;", option->initial);
	buf_printf(out, "%s\n", option->remark == NULL ? " works;" : "");
}

/* The line of `text` that begins as `line` does, up to its first ':'; NULL: none. */
static const char *same_head(const char *text, const char *line)
{
	size_t head = strcspn(line, ":") + 1;

	for (; *text != '\0'; text += strcspn(text, "\n") + 1)
		if (strncmp(text, line, head) == 0)
			return text;
	return NULL;
}

/* Whether each part of `line` ("; " ends one) is in `now`, a line of the same head. */
static bool holds(const char *now, const char *line, const char *end)
{
	size_t len = strcspn(now, "\n");
	bool all = true;

	for (const char *part = line + strcspn(line, ":") + 1; part < end; part += strcspn(part, ";") + 1) {
		size_t size = strcspn(part, ";") + 1;

		if (memmem(now, len, part, size) == NULL) {
			print_error("gone or of another meaning: %.*s%.*s\n", (int)(strcspn(line, ":") + 1), line,
				    (int)size, part);
			all = false;
		}
	}
	return all;
}

static void compare(const char *path, const struct buf *now)
{
	static char was[1 << 18];
	FILE *file = fopen(path, getenv("RECORD") != NULL ? "w" : "r");
	const char *text = (const char *)now->data;
	bool same = true;
	size_t len;

	assert_non_null(file); /* run from the root of the tree, as the others */
	if (getenv("RECORD") != NULL) {
		fwrite(now->data, 1, now->len, file);
		fclose(file);
		return;
	}
	len = fread(was, 1, sizeof was - 1, file);
	fclose(file);
	assert_true(len > 1000 && len < sizeof was - 1);
	was[len] = '\0';
	for (const char *line = was; *line != '\0'; line += strcspn(line, "\n") + 1) {
		const char *here = same_head(text, line);

		if (here == NULL)
			print_error("gone: %.*s\n", (int)strcspn(line, "\n"), line);
		same &= here != NULL && holds(here, line, line + strcspn(line, "\n"));
	}
	CHECK(same);
}

TEST(api_and_commands_of_releases_are_understood)
{
	OWN_BUF now = { 0 };

	put_api(&now);
	buf_append(&now, "", 1);
	now.len--;
	compare("tests/released/api.txt", &now);
}

TEST(configuration_keys_of_releases_are_understood)
{
	OWN_BUF now = { 0 };

	config_each_option(put_key, &now);
	buf_append(&now, "", 1);
	now.len--;
	compare("tests/released/config.txt", &now);
}
