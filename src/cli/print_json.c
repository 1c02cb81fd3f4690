/* SPDX-License-Identifier: Apache-2.0 */
/* Driven by protobuf-c's descriptors, so that a new message needs nothing here. Nesting is that of the types: a
 * handful. */
#include "cli/print_json.h"

#include "base/json_writer.h"
#include "proto/pb.h"

#include "types.pb-c.h"
#include "workload.pb-c.h"

#include <assert.h>
#include <inttypes.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

static const void *at(const ProtobufCMessage *message, unsigned offset)
{
	return (const char *)message + offset;
}

static bool is_repeated(const ProtobufCFieldDescriptor *field)
{
	return field->label == PROTOBUF_C_LABEL_REPEATED;
}

static size_t count_of(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field)
{
	return *(const size_t *)at(message, field->quantifier_offset);
}

static bool is_empty_string(const void *member)
{
	const char *text = *(const char *const *)member;

	return text == NULL || text[0] == '\0';
}

/* A message that is not set, the other arms of a oneof: what protobuf's JSON shows as null, and nobody sees. */
static bool is_absent(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field)
{
	const void *member = at(message, field->offset);

	if (is_repeated(field))
		return false;
	if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0 &&
	    *(const uint32_t *)at(message, field->quantifier_offset) != field->id)
		return true;
	return field->type == PROTOBUF_C_TYPE_MESSAGE && *(const ProtobufCMessage *const *)member == NULL;
}

static void put_message(struct buf *out, const char *key, const ProtobufCMessage *message);

static void put_value(struct buf *out, const char *key, const ProtobufCFieldDescriptor *field, const void *member)
{
	const ProtobufCBinaryData *bytes = member;
	const ProtobufCEnumValue *known;
	char digits[24];

	switch (field->type) {
	case PROTOBUF_C_TYPE_UINT32:
		json_write(out, J_NUM(key, *(const uint32_t *)member));
		break;
	case PROTOBUF_C_TYPE_INT32:
		json_write(out, J_NUM(key, *(const int32_t *)member));
		break;
	case PROTOBUF_C_TYPE_INT64:
	case PROTOBUF_C_TYPE_UINT64:
		snprintf(digits, sizeof digits, field->type == PROTOBUF_C_TYPE_INT64 ? "%" PRId64 : "%" PRIu64,
			 *(const uint64_t *)member);
		json_write(out, J_STR(key, digits));
		break;
	case PROTOBUF_C_TYPE_BOOL:
		json_write(out, J_BOOL(key, *(const protobuf_c_boolean *)member));
		break;
	case PROTOBUF_C_TYPE_ENUM:
		known = protobuf_c_enum_descriptor_get_value(field->descriptor, *(const int *)member);
		if (known != NULL)
			json_write(out, J_STR(key, known->name));
		else
			json_write(out, J_NUM(key, *(const int *)member));
		break;
	case PROTOBUF_C_TYPE_STRING:
		json_write(out, J_STR(key, is_empty_string(member) ? "" : *(const char *const *)member));
		break;
	case PROTOBUF_C_TYPE_BYTES:
		json_write(out, J_BASE64(key, bytes->data, bytes->len));
		break;
	default:
		assert(field->type == PROTOBUF_C_TYPE_MESSAGE);
		put_message(out, key, *(const ProtobufCMessage *const *)member);
	}
}

static void put_list(struct buf *out, const ProtobufCFieldDescriptor *field, const char *items, size_t n)
{
	json_write(out, J_BEGIN_ARRAY(field->name));
	for (size_t i = 0; i < n; i++)
		put_value(out, NULL, field, items + i * pb_size_of(field->type));
	json_write(out, J_END_ARRAY);
}

/* The only map in our messages. protobuf-c represents it as a list. */
static void put_bundles(struct buf *out, const char *key, Pb__WorkloadBundle *const *items, size_t n)
{
	json_write(out, J_BEGIN_OBJECT(key));
	for (size_t i = 0; i < n; i++)
		json_write(out, J_BASE64(items[i]->key, items[i]->value.data, items[i]->value.len));
	json_write(out, J_END_OBJECT);
}

static void put_message(struct buf *out, const char *key, const ProtobufCMessage *message)
{
	const ProtobufCMessageDescriptor *type = message->descriptor;

	json_write(out, J_BEGIN_OBJECT(key));
	for (unsigned i = 0; i < type->n_fields; i++) {
		const ProtobufCFieldDescriptor *field = &type->fields[type->fields_sorted_by_name[i]];
		const void *member = at(message, field->offset);

		if (is_absent(message, field))
			continue;
		/* SPIRE prints this list before x509_authorities. Trefoil's Bundle has no such field. */
		if (type == &pb__bundle__descriptor && field->offset == offsetof(Pb__Bundle, x509_authorities))
			json_write(out, J_BEGIN_ARRAY("wit_authorities"), J_END_ARRAY);
		if (field->descriptor == &pb__workload_bundle__descriptor)
			put_bundles(out, field->name, *(Pb__WorkloadBundle *const *const *)member,
				    count_of(message, field));
		else if (is_repeated(field))
			put_list(out, field, *(const char *const *)member, count_of(message, field));
		else
			put_value(out, field->name, field, member);
	}
	json_write(out, J_END_OBJECT);
}

void print_json(struct buf *out, const ProtobufCMessage *message)
{
	put_message(out, NULL, message);
}

void print_json_with(struct buf *out, const ProtobufCMessage *message, struct buf *members)
{
	print_json(out, message);
	out->len--; /* the closing brace */
	json_write(out, J_FROM(members), J_END_OBJECT);
}
