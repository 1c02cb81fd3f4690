/* SPDX-License-Identifier: Apache-2.0 */
/* Masks. On encoded messages: one pass over the keys of the top level finds the runs of bytes that stay; the length is
 * then known and they are copied. The answer to an agent with ten thousand entries is made of these copies, so this is
 * a hot path. */
#include "proto/mask.h"

#include "proto/pb.h"
#include "proto/pb_wire.h"

#include <assert.h>
#include <string.h>

/* The fields of the message that a name in its mask stands for: the one of that name, or those of the oneof. */
static uint32_t fields_named(const ProtobufCMessageDescriptor *type, const char *name)
{
	const ProtobufCFieldDescriptor *field = protobuf_c_message_descriptor_get_field_by_name(type, name);
	uint32_t set = 0;

	if (field != NULL)
		return 1u << field->id;
	for (unsigned i = 0; i < type->n_fields; i++)
		if (type->fields[i].flags & PROTOBUF_C_FIELD_FLAG_ONEOF)
			set |= 1u << type->fields[i].id;
	return set;
}

uint32_t mask_of(const ProtobufCMessageDescriptor *type, const void *mask)
{
	const ProtobufCMessageDescriptor *names;
	uint32_t set = 1u << 1;

	if (mask == NULL)
		return (uint32_t)MASK_ALL;
	names = ((const ProtobufCMessage *)mask)->descriptor;
	for (unsigned i = 0; i < names->n_fields; i++)
		if (*(const protobuf_c_boolean *)((const char *)mask + names->fields[i].offset))
			set |= fields_named(type, names->fields[i].name);
	return set;
}

void mask_merge(void *to, const void *from, uint32_t set)
{
	const ProtobufCMessageDescriptor *type = ((const ProtobufCMessage *)to)->descriptor;

	for (const ProtobufCFieldDescriptor *field = type->fields; field < type->fields + type->n_fields; field++) {
		bool repeated = field->label == PROTOBUF_C_LABEL_REPEATED;

		if (!mask_has(set, field->id))
			continue;
		memcpy((char *)to + field->offset, (const char *)from + field->offset,
		       repeated ? sizeof(void *) : pb_size_of(field->type));
		if (repeated || (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)) /* the count, or the case */
			memcpy((char *)to + field->quantifier_offset, (const char *)from + field->quantifier_offset,
			       repeated ? sizeof(size_t) : sizeof(uint32_t));
	}
}

void mask_message(void *message, uint32_t set)
{
	const ProtobufCMessageDescriptor *type = ((const ProtobufCMessage *)message)->descriptor;
	_Alignas(max_align_t) char empty[512];

	assert(type->sizeof_message <= sizeof empty);
	protobuf_c_message_init(type, empty);
	mask_merge(message, empty, ~set);
}

/* --- encoded messages --- */

/* A set has room only for field numbers below 32. */
static inline bool next_field(struct span *message, struct pb_wire_field *out)
{
	return pb_wire_next(message, out) && out->number > 0 && out->number < 32;
}

enum { RUNS_MAX = 32 }; /* fields come in order, so a run ends at most once a number */

struct runs {
	struct span runs[RUNS_MAX];
	unsigned n;
	size_t len;
};

static bool find_runs(struct span message, uint32_t set, struct runs *out)
{
	const uint8_t *end = message.data + message.len, *start = NULL;

	out->n = 0;
	out->len = 0;
	if (set == (uint32_t)MASK_ALL) {
		out->runs[out->n++] = message;
		out->len = message.len;
		return true;
	}
	while (message.len > 0) {
		const uint8_t *field = message.data;
		struct pb_wire_field found;

		if (!next_field(&message, &found))
			return false;
		if (mask_has(set, found.number)) {
			if (start == NULL)
				start = field;
		} else if (start != NULL) {
			if (out->n == RUNS_MAX - 1)
				return false;
			out->runs[out->n++] = (struct span){ start, (size_t)(field - start) };
			out->len += (size_t)(field - start);
			start = NULL;
		}
	}
	if (start != NULL) {
		out->runs[out->n++] = (struct span){ start, (size_t)(end - start) };
		out->len += (size_t)(end - start);
	}
	return true;
}

static uint8_t *put_runs(uint8_t *to, const struct runs *runs)
{
	for (unsigned i = 0; i < runs->n; i++) {
		if (runs->runs[i].len > 0) /* an empty message may have no address */
			memcpy(to, runs->runs[i].data, runs->runs[i].len);
		to += runs->runs[i].len;
	}
	return to;
}

bool mask_copy(struct buf *out, struct span message, uint32_t set)
{
	struct runs runs;

	if (!find_runs(message, set, &runs))
		return false;
	buf_reserve(out, runs.len + 1); /* never no memory at all */
	put_runs(out->data + out->len, &runs);
	out->len += runs.len;
	return true;
}

bool mask_embed(struct buf *out, unsigned number, struct span message, uint32_t set)
{
	struct runs runs;
	uint8_t *to;

	if (!find_runs(message, set, &runs))
		return false;
	buf_reserve(out, runs.len + 11);
	to = out->data + out->len;
	*to++ = (uint8_t)(number << 3 | 2);
	to = pb_wire_store_varint(to, runs.len);
	out->len = (size_t)(put_runs(to, &runs) - out->data);
	return true;
}

bool mask_entry_version(struct span entry, struct entry_version *out)
{
	struct entry_version version = { 0 };
	struct pb_wire_field field;

	while (entry.len > 0) {
		if (!next_field(&entry, &field))
			return false;
		if (field.number == 1)
			version.id = field.bytes;
		else if (field.number == 11)
			version.revision = field.varint;
		else if (field.number == 15)
			version.created_at = field.varint;
	}
	*out = version;
	return true;
}
