/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_YAML_H
#define BASE_YAML_H

#include "base/arena.h"
#include "base/err.h"
#include "base/gojson.h"

enum { YAML_DEPTH = 100 }; /* sequences and mappings within each other */

/* Reads the first document of a YAML (or JSON) text as Kubernetes does: YAML 1.1 booleans and nulls, aliases, and merge
 * keys. Every scalar keeps its text. A plain scalar is a number only if JSON would write it so. If a key is repeated,
 * its last member applies, as in json_get. An empty text is JSON_NULL.
 *
 * `more` may be NULL. It is set if a further document follows that is not empty. INVALID_ARGUMENT names the line, and
 * quotes no value. */
enum code yaml_parse(const char *data, size_t len, struct arena *arena, const struct json **out, bool *more,
		     struct err *err);

/* Reads all documents in the same way, and passes each to `each`. A document is freed when `each` returns, and its
 * anchors end with it. An error sets *error_line, and its text does not name the line. */
enum code yaml_each_document(const char *data, size_t len, void (*each)(void *ctx, const struct json *document),
			     void *ctx, size_t *error_line, struct err *err);

/* The line of a value from these functions, counted from 1. For a member of a mapping, it is the line of the key. */
size_t yaml_line(const struct json *value);
/* Whether a merge key (<<) added this member to its mapping. */
bool yaml_is_merged(const struct json *member);

#endif
