/* SPDX-License-Identifier: Apache-2.0 */
/* Encoders for single protobuf fields. They write the same bytes as pb_encode does for a proto3 field. */
#include "proto/pb_wire.h"

#include <string.h>

void pb_wire_put_varint(struct buf *out, uint64_t value)
{
	buf_reserve(out, 10);
	out->len = (size_t)(pb_wire_store_varint(out->data + out->len, value) - out->data);
}

void pb_wire_put_bytes(struct buf *out, unsigned number, const void *data, size_t len)
{
	pb_wire_put_varint(out, number << 3 | 2);
	pb_wire_put_varint(out, len);
	buf_append(out, data, len);
}

void pb_wire_put_text(struct buf *out, unsigned number, const char *text)
{
	if (text[0] != '\0')
		pb_wire_put_bytes(out, number, text, strlen(text));
}

void pb_wire_put_number(struct buf *out, unsigned number, uint64_t value)
{
	if (value == 0)
		return;
	pb_wire_put_varint(out, number << 3);
	pb_wire_put_varint(out, value);
}
