/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_FULL_ENTRY_H
#define TESTS_LIB_FULL_ENTRY_H

/* Entries that are built from the descriptor, so that a new field is tested without a change to the tests. */

#include "lib/test.h"
#include "proto/entry_fields.h"
#include "proto/pb.h"
#include "store/codec.h"

static inline const char *full_entry_text(struct arena *arena, unsigned field, int variant, int item)
{
	return arena_printf(arena, "field%u-%d-%d.test", field, variant, item);
}

static inline void *full_entry_item(struct arena *arena, const ProtobufCFieldDescriptor *field, int variant, int item)
{
	const char *text = full_entry_text(arena, field->id, variant, item);
	void *message;

	if (field->type == PROTOBUF_C_TYPE_STRING)
		return (void *)text;
	message = pb_new(field->descriptor, arena);
	if (field->descriptor == &pb__spiffeid__descriptor) {
		((Pb__SPIFFEID *)message)->trust_domain = "example.org";
		((Pb__SPIFFEID *)message)->path = arena_printf(arena, "/%s", text);
	} else if (field->descriptor == &pb__selector__descriptor) {
		((Pb__Selector *)message)->type = "unix";
		((Pb__Selector *)message)->value = text;
	} else {
		CHECK(field->id == ENTRY_ATTRIBUTES);
		((Pb__Entry__AdditionalAttributes *)message)->jwt_svid_include_jti = variant == 1;
		((Pb__Entry__AdditionalAttributes *)message)->disable_x509_svid_prefetch = variant == 2;
	}
	return message;
}

/* Variant 1 sets every field. Variant 2 differs from it in every field. Lists have two items, in sorted order. */
static inline Pb__Entry *full_entry(struct arena *arena, int variant)
{
	Pb__Entry *entry = pb_new(&pb__entry__descriptor, arena);

	ENTRY_FIELDS_FOR (field) {
		void *value = field_value(entry, field);

		if (field->label == PROTOBUF_C_LABEL_REPEATED) {
			void *items[] = { full_entry_item(arena, field, variant, 0),
					  full_entry_item(arena, field, variant, 1) };

			*(void **)value = arena_memdup(arena, items, sizeof items);
			*field_count(entry, field) = 2;
		} else if (field->type == PROTOBUF_C_TYPE_BOOL) {
			*(protobuf_c_boolean *)value = variant == 1;
		} else if (field->type == PROTOBUF_C_TYPE_INT32) {
			*(int32_t *)value = 100 * (int)field->id + variant;
		} else if (field->type == PROTOBUF_C_TYPE_INT64) {
			*(int64_t *)value = INT64_C(5000000000) + 100 * field->id + variant;
		} else {
			*(void **)value = full_entry_item(arena, field, variant, 0);
		}
	}
	return entry;
}

/* Compares the fields of the set, and names the first that differs. */
static inline void check_same_fields(const Pb__Entry *got, const Pb__Entry *want, uint32_t set)
{
	OWN_STRUCT(arena) arena = arena_new();

	ENTRY_FIELDS_FOR (field) {
		Pb__Entry left = *got, right = *want;
		struct span a, b;

		mask_message(&left, set & 1u << field->id);
		mask_message(&right, set & 1u << field->id);
		a = message_pack_arena(&left, arena);
		b = message_pack_arena(&right, arena);
		if (a.len != b.len || (a.len > 0 && memcmp(a.data, b.data, a.len) != 0))
			fail_msg("the field %s differs", field->name);
	}
}

#endif
