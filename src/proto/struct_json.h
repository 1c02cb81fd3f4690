/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_STRUCT_JSON_H
#define PROTO_STRUCT_JSON_H

#include "base/buf.h"
#include "base/gojson.h"
#include "plugin.pb-c.h"

#include <stdbool.h>

/* Converts between JSON and google.protobuf.Struct, the message that carries JWT claims. */

enum { STRUCT_DEPTH_MAX = 32 }; /* levels of nesting in a field's value */

/* Appends a Struct as JSON, and sorts its fields. False if it is nested too deeply or a number is not finite. */
bool struct_json(struct buf *out, const Pb__PluginStruct *from);

/* Appends one field to an encoded Struct: the name of `member`, with `value`. False if `value` is nested too deeply. */
bool struct_put_field(struct buf *out, const struct json *member, const struct json *value);

#endif
