/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_FIELD_H
#define PROTO_FIELD_H

#include <protobuf-c/protobuf-c.h>
#include <stdbool.h>

/* Protobuf reflection: access to a field of a decoded message through the field's descriptor. */

/* The address of the field's member, and of its count if the field is repeated. */
static inline void *field_value(const void *message, const ProtobufCFieldDescriptor *field)
{
	return (char *)message + field->offset;
}

static inline size_t *field_count(const void *message, const ProtobufCFieldDescriptor *field)
{
	return (size_t *)((char *)message + field->quantifier_offset);
}

/* The value of a bool, int32 or int64 field. */
static inline int64_t field_number(const void *message, const ProtobufCFieldDescriptor *field)
{
	const void *value = field_value(message, field);

	return field->type == PROTOBUF_C_TYPE_INT64 ? *(const int64_t *)value : *(const int32_t *)value;
}

/* Returns the values of a string or message field, and their number in *n. An empty string or an absent message is no
 * value unless the field is repeated. */
static inline void *field_items(const void *message, const ProtobufCFieldDescriptor *field, size_t *n)
{
	char **value = field_value(message, field);

	if (field->label == PROTOBUF_C_LABEL_REPEATED) {
		*n = *field_count(message, field);
		return *value;
	}
	*n = *value != NULL && (field->type != PROTOBUF_C_TYPE_STRING || **value != '\0');
	return value;
}

/* Whether a field of one of those types is encoded, because it differs from its default. */
static inline bool field_is_set(const void *message, const ProtobufCFieldDescriptor *field)
{
	size_t n;

	if (field->type != PROTOBUF_C_TYPE_STRING && field->type != PROTOBUF_C_TYPE_MESSAGE)
		return field_number(message, field) != 0;
	field_items(message, field, &n);
	return n > 0;
}

#endif
