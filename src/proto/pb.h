/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_PB_H
#define PROTO_PB_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include <protobuf-c/protobuf-c.h>
#include <stdbool.h>

/* Encodes and decodes whole protobuf messages, as the structs that protoc-c generates. protobuf-c does the encoding.
 *
 * Use this decoder for everything that clients, agents, plugins and API servers send. It accepts what Go accepts: it
 * drops unknown fields and fields of the wrong wire type, merges a message that occurs twice, and requires UTF-8 in
 * strings. It also rejects a string that contains a NUL, which C would truncate, and it takes at most LIMIT_DECODED
 * bytes of the arena. protobuf-c's decoder checks neither strings nor memory, and rejects some input that Go accepts.
 *
 * Replicated and stored data is decoded by message_unpack; store/codec.h says why. For single fields, see pb_wire.h. */

/* Go's words for what is no such message: INTERNAL "proto: cannot parse invalid wire-format data" or "string field
 * contains invalid UTF-8". Strings and bytes are copied: `bytes` need not live on. */
enum code pb_parse(const ProtobufCMessageDescriptor *type, struct span bytes, struct arena *arena, void **out,
		   struct err *err);

/* pb_parse, which may take `max` bytes of the arena in place of LIMIT_DECODED. RESOURCE_EXHAUSTED beyond that. */
enum code pb_parse_within(const ProtobufCMessageDescriptor *type, struct span bytes, struct arena *arena, size_t max,
			  void **out, struct err *err);

/* pb_parse with the prefix of grpc-go's unary calls: "grpc: error unmarshalling request: ...". */
enum code pb_decode(const ProtobufCMessageDescriptor *type, struct span bytes, struct arena *arena, void **out,
		    struct err *err);

/* Appends a message that pb_parse accepts: in a string, each byte that is not UTF-8 becomes "?". Returns false if
 * there was such a byte. A response or a report is sent anyway, so that one quoted text cannot hide all the rest. A
 * request must fail with PB_NOT_ENCODED, because it would name something else than its sender meant. */
bool pb_encode(const void *message, struct buf *out);
#define PB_NOT_ENCODED "grpc: error while marshaling: string field contains invalid UTF-8"

/* Changes no byte. Only for replicated and stored data, which all releases must encode alike. */
void pb_encode_exact(const void *message, struct buf *out);

/* A new message in the arena, as its *_INIT. */
void *pb_new(const ProtobufCMessageDescriptor *type, struct arena *arena);

static inline ProtobufCBinaryData pb_bytes(struct span bytes)
{
	return (ProtobufCBinaryData){ bytes.len, (uint8_t *)bytes.data };
}

static inline struct span pb_span(ProtobufCBinaryData bytes)
{
	return (struct span){ bytes.data, bytes.len };
}

size_t pb_size_of(ProtobufCType type); /* what a value of it takes in a message's struct */

#endif
