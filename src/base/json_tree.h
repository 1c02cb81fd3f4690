/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_JSON_TREE_H
#define BASE_JSON_TREE_H

#include "base/buf.h"
#include "base/gojson.h"

/* Appends a parsed value as json_write does; `key` may be NULL. Arrays and objects that are nested more than `levels`
 * deep are written empty, and the result is then false. Each level takes a stack frame. */
bool json_write_tree(struct buf *out, const char *key, const struct json *value, int levels);

#endif
