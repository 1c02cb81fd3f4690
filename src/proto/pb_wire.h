/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_PB_WIRE_H
#define PROTO_PB_WIRE_H

#include "base/buf.h"

#include <stdbool.h>
#include <stdint.h>

/* The protobuf wire format, one field at a time and without descriptors, like Go's package protowire.
 *
 * Prefer pb_encode and pb_parse (proto/pb.h). They convert whole messages, so they cannot do these two jobs:
 * - Build a response from parts that are already encoded, such as stored entries or the agent's cached SVIDs.
 * - Read a few fields of a stored message without allocating. An entry sync does that for every entry. */

/* --- writing: each function appends to `out` --- */

void pb_wire_put_varint(struct buf *out, uint64_t value);
void pb_wire_put_bytes(struct buf *out, unsigned number, const void *data, size_t len); /* or an embedded message */
void pb_wire_put_text(struct buf *out, unsigned number, const char *text);              /* nothing for "" */
void pb_wire_put_number(struct buf *out, unsigned number, uint64_t value);              /* nothing for 0 */

/* The encoded size of a varint: 1 to 10 bytes. */
static inline size_t pb_wire_varint_size(uint64_t value)
{
	return (size_t)(70 - __builtin_clzll(value | 1)) / 7;
}

/* Stores a varint in memory that the caller has reserved, and returns its end. */
static inline uint8_t *pb_wire_store_varint(uint8_t *to, uint64_t value)
{
	for (; value >= 0x80; value >>= 7)
		*to++ = (uint8_t)(value | 0x80);
	*to++ = (uint8_t)value;
	return to;
}

/* --- reading --- */

/* Reads a varint and advances *at. Bits above the 64th are dropped. False if it is truncated or exceeds 10 bytes. */
static inline bool pb_wire_get_varint(const uint8_t **at, const uint8_t *end, uint64_t *out)
{
	uint64_t value = 0;

	if (*at < end && **at < 0x80) { /* the common case */
		*out = *(*at)++;
		return true;
	}
	for (unsigned shift = 0; shift < 64 && *at < end; shift += 7) {
		uint8_t byte = *(*at)++;

		value |= (uint64_t)(byte & 0x7f) << shift;
		if (byte < 0x80) {
			*out = value;
			return true;
		}
	}
	return false;
}

struct pb_wire_field {
	uint32_t number;
	uint64_t varint;   /* 0 for a length-delimited field */
	struct span bytes; /* points into the message; empty for a varint */
};

/* Removes the first field from a nonempty message. False if the field is malformed, or is neither a varint nor
 * length-delimited: stored messages have no other wire types. */
static inline bool pb_wire_next(struct span *message, struct pb_wire_field *out)
{
	const uint8_t *at = message->data, *end = at + message->len;
	uint64_t tag, value;

	if (!pb_wire_get_varint(&at, end, &tag) || !pb_wire_get_varint(&at, end, &value))
		return false;
	if ((tag & 7) == 0)
		*out = (struct pb_wire_field){ (uint32_t)(tag >> 3), .varint = value };
	else if ((tag & 7) == 2 && value <= (uint64_t)(end - at))
		*out = (struct pb_wire_field){ (uint32_t)(tag >> 3), .bytes = { at, (size_t)value } };
	else
		return false;
	at += out->bytes.len;
	*message = (struct span){ at, (size_t)(end - at) };
	return true;
}

#endif
