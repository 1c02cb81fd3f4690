/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_INPUT_JSON_READ_H
#define CMD_INPUT_JSON_READ_H

#include "base/arena.h"
#include "base/err.h"
#include "base/gojson.h"
#include "config/config.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The JSON files of the commands (-data, -file) into structs, as Go's json.Unmarshal fills those of SPIRE: names
 * without regard to case, what is unknown is passed over, null changes nothing, the first mistake is reported with Go's
 * names of types. */

struct json_list {
	void **items; /* structs of the field's shape; NULL where the file says null */
	size_t n;
};

enum json_type {
	JSON_READ_END,
	JSON_READ_STRING,  /* const char *; "" when absent */
	JSON_READ_BOOL,    /* bool */
	JSON_READ_INT32,   /* int64_t, in the range of an int32_t: seconds, or a duration as a string */
	JSON_READ_INT64,   /* int64_t */
	JSON_READ_STRINGS, /* struct strings */
	JSON_READ_OBJECTS, /* struct json_list */
	JSON_READ_ANY,     /* const struct json *; NULL when absent */
};

struct json_shape;

struct json_field {
	const char *name;
	enum json_type type;
	size_t offset;
	const struct json_shape *shape; /* of JSON_READ_OBJECTS; of JSON_READ_ANY, for warnings about its keys */
};

struct json_shape {
	const char *package, *name; /* what Go calls the type: "common", "RegistrationEntry" */
	size_t size;
	const struct json_field *fields; /* ended by JSON_READ_END */
};

/* Defines a shape whose errors need no Go names, and one of its fields. */
#define JSON_SHAPE(name, type, ...)                                                                                    \
	static const struct json_shape name = { "", "", sizeof(type),                                                  \
						(const struct json_field[]){ __VA_ARGS__, { 0 } } }
#define JSON_KEY(type, member, key, kind) { key, JSON_READ_##kind, offsetof(type, member), NULL }

/* The field that takes a member; NULL: none does. */
const struct json_field *json_field_of(const struct json_shape *shape, const struct json *member);
/* The field that an unknown key probably means, or NULL. */
const char *json_field_meant(const char *name, const struct json_shape *shape);
/* Gives each field of `out` the value that it has if its key is absent. */
void json_shape_clear(const struct json_shape *shape, void *out);

/* What has been parsed already: a whole document, or one item of the list that is the first field of `shape` (*out: a
 * struct of its shape, NULL for null; or a text). `null` alone fills nothing. INVALID_ARGUMENT: a value has the wrong
 * type; *offset is where it is in the input. */
enum code json_read_value(const struct json *value, const struct json_shape *shape, void *out, struct arena *arena,
			  size_t *offset, struct err *err);
enum code json_read_item(const struct json *item, const struct json_shape *shape, const void **out, struct arena *arena,
			 size_t *offset, struct err *err);

#endif
