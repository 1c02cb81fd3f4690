/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_PRINT_JSON_H
#define CLI_PRINT_JSON_H

#include "base/buf.h"

#include <protobuf-c/protobuf-c.h>

/* A message as the commands' `-output json` shows it (spire-operation.md 2.2): proto field names sorted,
 * nothing left out but messages that are not set, 64-bit numbers as strings, bytes as base64, enums by name; one line,
 * no newline. A bundle also gets SPIRE's field wit_authorities, which is always empty. */
void print_json(struct buf *out, const ProtobufCMessage *message);
/* The same with further members, which json_write has collected. */
void print_json_with(struct buf *out, const ProtobufCMessage *message, struct buf *members);

#endif
