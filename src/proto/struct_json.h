/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_STRUCT_JSON_H
#define PROTO_STRUCT_JSON_H

#include "base/buf.h"
#include "plugin.pb-c.h"

#include <stdbool.h>

/* A google.protobuf.Struct as JSON; its fields get sorted. False: it is nested too deeply, or has a number that JSON has not. */
bool struct_json(struct buf *out, const Pb__PluginStruct *from);

#endif
