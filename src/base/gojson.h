/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_GOJSON_H
#define BASE_GOJSON_H

#include "base/arena.h"
#include "base/io.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* JSON as Go's encoding/json reads it, with its texts of error, because those are what SPIRE's commands and its bundle
 * documents answer with. Input may be anything: nothing here recurses, nesting is limited, the texts quote one byte. */

enum json_kind { JSON_NULL, JSON_BOOL, JSON_NUMBER, JSON_STRING, JSON_ARRAY, JSON_OBJECT };

struct json {
	enum json_kind kind;
	bool truth;   /* of JSON_BOOL */
	uint32_t len; /* of `text` */
	uint32_t n;   /* items of an array, members of an object */
	const char
		*text; /* JSON_NUMBER: its literal; JSON_STRING: UTF-8, what was not valid is U+FFFD. Ends with a NUL */
	const char *name; /* of a member */
	uint32_t name_len;
	uint32_t offset;           /* of the value in the input */
	struct json *first, *next; /* items and members in the order of the input */
};

enum { JSON_DEPTH = 10000 }; /* arrays and objects within each other */

/* The whole of `data` is one value. INVALID_ARGUMENT: `invalid character 'x' looking for beginning of value` ... */
enum code json_parse(const char *data, size_t len, struct arena *arena, const struct json **out, struct err *err);

/* The same, but an error also sets *error_offset (base/json_file.h). */
enum code json_parse_located(const char *data, size_t len, struct arena *arena, const struct json **out,
			     size_t *error_offset, struct err *err);

/* The same for input of any length, whose long list is not held as a whole: the items of the array `member` of the
 * outermost object are handed out one by one, and the answer has that array empty (`n` is their number). */
struct json_items {
	const char *member;   /* in any case of letters */
	struct arena **arena; /* of the next item: `each` may put another one there */
	enum code (*each)(void *ctx, const struct json *item, const struct json *list, struct err *err);
	void *ctx;
	size_t *error_offset; /* if not NULL, set by a syntax error */
};
enum code json_walk(const struct io_reader *source, const struct json_items *items, struct arena *arena,
		    const struct json **out, struct err *err);

/* The last member of that name, NULL if there is none or `object` is no object. json_find ignores the case of ASCII
 * letters, as Go does for the fields of a struct. */
const struct json *json_get(const struct json *object, const char *name);
const struct json *json_find(const struct json *object, const char *name);
const char *json_text_of(const struct json *object, const char *name); /* "" unless that member is a string */
/* What comes first in that member; NULL unless it is of that kind, an array or an object. */
const struct json *json_first(const struct json *object, const char *name, enum json_kind kind);

/* "number", "object" ...: what Go calls the value when it is of the wrong type. */
const char *json_kind_name(const struct json *value);

/* strconv.ParseInt and ParseUint of a number's literal: "1.5", "1e3" and what does not fit are refused. */
bool json_int64(const struct json *value, int64_t *out);
bool json_uint64(const struct json *value, uint64_t *out);

#endif
