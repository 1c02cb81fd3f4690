/* SPDX-License-Identifier: Apache-2.0 */
/* Messages as bytes: decoding into an arena, dropping what we do not know, and walking encoded entries without decoding
 * them. */
#include "store/codec.h"

#include "base/id.h"
#include "base/log.h"
#include "proto/pb.h"
#include "proto/pb_wire.h"

#include <openssl/evp.h>
#include <stdlib.h>
#include <string.h>

static void *alloc_in_arena(void *arena, size_t size)
{
	return arena_alloc(arena, size);
}

static void free_in_arena(void *arena __attribute__((unused)), void *held __attribute__((unused)))
{
}

/* The field belongs to a oneof, which holds another field or none. */
static bool is_other_choice(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field)
{
	return (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) &&
	       *(const uint32_t *)((const char *)message + field->quantifier_offset) != field->id;
}

/* Our messages nest by their descriptors, which have no cycle: the depth is that of the schema. */
static void drop_unknown(ProtobufCMessage *message)
{
	const ProtobufCMessageDescriptor *type = message->descriptor;

	message->n_unknown_fields = 0;
	message->unknown_fields = NULL;
	for (unsigned i = 0; i < type->n_fields; i++) {
		const ProtobufCFieldDescriptor *field = &type->fields[i];
		size_t n;

		if (field->type != PROTOBUF_C_TYPE_MESSAGE || is_other_choice(message, field))
			continue;
		for (ProtobufCMessage **item = field_items(message, field, &n); n > 0; n--)
			drop_unknown(*item++);
	}
}

void *message_unpack(const ProtobufCMessageDescriptor *type, struct span bytes, struct arena *arena)
{
	ProtobufCAllocator allocator = { alloc_in_arena, free_in_arena, arena };
	ProtobufCMessage *message = protobuf_c_message_unpack(type, &allocator, bytes.len, bytes.data);

	if (message != NULL)
		drop_unknown(message);
	return message;
}

struct span message_pack_arena(const void *message, struct arena *arena)
{
	size_t size = protobuf_c_message_get_packed_size(message);
	uint8_t *bytes = arena_alloc(arena, size);

	protobuf_c_message_pack(message, bytes);
	return (struct span){ bytes, size };
}

/* Replaces what one value of the field points to with a copy. */
static void copy_target(const ProtobufCFieldDescriptor *field, void *value, struct arena *arena)
{
	ProtobufCBinaryData *bytes = value;
	const void **pointer = value;

	if (field->type == PROTOBUF_C_TYPE_BYTES)
		bytes->data = bytes->len > 0 ? arena_memdup(arena, bytes->data, bytes->len) : NULL;
	else if (field->type == PROTOBUF_C_TYPE_MESSAGE && *pointer != NULL)
		*pointer = message_copy(*pointer, arena);
	else if (field->type == PROTOBUF_C_TYPE_STRING && *pointer != field->default_value)
		*pointer = *pointer != NULL ? arena_strdup(arena, *pointer) : field->default_value;
}

static void copy_list(void *message, const ProtobufCFieldDescriptor *field, struct arena *arena)
{
	size_t n = *field_count(message, field), size = pb_size_of(field->type);
	char **items = field_value(message, field);

	*items = n > 0 ? arena_memdup(arena, *items, n * size) : NULL;
	for (size_t i = 0; i < n; i++)
		copy_target(field, *items + i * size, arena);
}

void *message_copy(const void *message, struct arena *arena)
{
	const ProtobufCMessageDescriptor *type = ((const ProtobufCMessage *)message)->descriptor;
	ProtobufCMessage *copy = arena_memdup(arena, message, type->sizeof_message);

	copy->n_unknown_fields = 0;
	copy->unknown_fields = NULL;
	for (const ProtobufCFieldDescriptor *field = type->fields; field < type->fields + type->n_fields; field++) {
		if (field->label == PROTOBUF_C_LABEL_REPEATED)
			copy_list(copy, field, arena);
		else if (!is_other_choice(copy, field))
			copy_target(field, field_value(copy, field), arena);
	}
	return copy;
}

/* --- reading without decoding --- */

bool message_next(struct span *at, uint32_t number, struct span *value)
{
	struct pb_wire_field field;

	while (at->len > 0) {
		if (!pb_wire_next(at, &field)) {
			at->len = 0;
			return false;
		}
		if (field.number == number) {
			*value = field.bytes;
			return true;
		}
	}
	return false;
}

bool pair_peek(struct span message, struct span *one, struct span *two)
{
	struct pb_wire_field field;

	*one = *two = (struct span){ NULL, 0 };
	while (message.len > 0) {
		if (!pb_wire_next(&message, &field))
			return false;
		if (field.number == 1)
			*one = field.bytes;
		else if (field.number == 2)
			*two = field.bytes;
	}
	return true;
}

bool entry_peek(struct span blob, struct entry_peek *out)
{
	struct pb_wire_field field;

	*out = (struct entry_peek){ 0 };
	while (blob.len > 0) {
		if (!pb_wire_next(&blob, &field))
			return false;
		switch (field.number) {
		case 1:
			out->id = field.bytes;
			break;
		case 2:
			if (!pair_peek(field.bytes, &out->spiffe_td, &out->spiffe_path))
				return false;
			break;
		case 3:
			if (!pair_peek(field.bytes, &out->parent_td, &out->parent_path))
				return false;
			break;
		case 7:
			out->admin = field.varint != 0;
			break;
		case 8:
			out->downstream = field.varint != 0;
			break;
		case 11:
			out->revision = (int64_t)field.varint;
			break;
		case 14:
			out->hint = field.bytes;
			break;
		case 15:
			out->created_at = (int64_t)field.varint;
			break;
		default:
			break;
		}
	}
	return true;
}

int selector_compare(const Pb__Selector *a, const Pb__Selector *b)
{
	int types = strcmp(a->type, b->type);

	return types != 0 ? types : strcmp(a->value, b->value);
}

static int compare_selectors(const void *left, const void *right)
{
	return selector_compare(*(const Pb__Selector *const *)left, *(const Pb__Selector *const *)right);
}

void selectors_sort(Pb__Selector **selectors, size_t n)
{
	if (n > 1)
		qsort(selectors, n, sizeof *selectors, compare_selectors);
}

size_t selectors_set(Pb__Selector *const *selectors, size_t n, struct arena *arena, Pb__Selector ***out)
{
	Pb__Selector **set = arena_memdup(arena, selectors, n * sizeof *set);
	size_t kept = 0;

	selectors_sort(set, n);
	for (size_t i = 0; i < n; i++)
		if (kept == 0 || compare_selectors(&set[kept - 1], &set[i]) != 0)
			set[kept++] = set[i];
	*out = set;
	return kept;
}

static int span_compare(struct span span, const char *text)
{
	size_t len = strnlen(text, span.len + 1); /* a filter can hold megabytes, and is compared with every row */
	int order = memcmp(span.data != NULL ? (const void *)span.data : "", text, span.len < len ? span.len : len);

	return order != 0 ? order : (span.len > len) - (span.len < len);
}

static bool behaviour_holds(int behaviour, size_t n_row, size_t n_filter, size_t hits)
{
	switch (behaviour) {
	case PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_EXACT:
		return hits == n_row && hits == n_filter;
	case PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET:
		return n_row > 0 && hits == n_row;
	case PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET:
		return hits == n_filter;
	case PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY:
		return hits > 0;
	default:
		return false;
	}
}

static bool set_has_selector(const struct selector_set *set, struct span type, struct span value)
{
	size_t low = 0, high = set->n;

	while (low < high) {
		size_t mid = low + (high - low) / 2;
		int order = span_compare(type, set->items[mid]->type);

		if (order == 0)
			order = span_compare(value, set->items[mid]->value);
		if (order == 0)
			return true;
		if (order < 0)
			high = mid;
		else
			low = mid + 1;
	}
	return false;
}

bool selectors_match(struct span message, uint32_t field, const struct selector_set *filter, int behaviour)
{
	size_t n = 0, hits = 0;
	struct span item, type, value;

	while (message_next(&message, field, &item)) {
		n++;
		if (pair_peek(item, &type, &value) && set_has_selector(filter, type, value))
			hits++;
	}
	return behaviour_holds(behaviour, n, filter->n, hits);
}

static int compare_span_with_item(const void *span, const void *item)
{
	return span_compare(*(const struct span *)span, *(const char *const *)item);
}

bool strings_match(struct span message, uint32_t field, const struct string_set *filter, int behaviour)
{
	size_t n = 0, hits = 0;
	struct span item;

	while (message_next(&message, field, &item)) {
		n++;
		hits += bsearch(&item, filter->items, filter->n, sizeof *filter->items, compare_span_with_item) != NULL;
	}
	return behaviour_holds(behaviour, n, filter->n, hits);
}

const char *spiffe_id_text(const Pb__SPIFFEID *id, struct arena *arena)
{
	return id != NULL ? id_join(id->trust_domain, id->path, arena) : "";
}

struct hasher {
	EVP_MD *sha256;
	EVP_MD_CTX *ctx;
};

struct hasher *hasher_new(void)
{
	struct hasher *hasher = xcalloc(1, sizeof *hasher);

	hasher->sha256 = EVP_MD_fetch(NULL, "SHA256", NULL);
	hasher->ctx = EVP_MD_CTX_new();
	if (hasher->sha256 == NULL || hasher->ctx == NULL)
		log_fatal("OpenSSL does not provide SHA-256, which the state database requires; activate the default "
			  "provider in the OpenSSL configuration (OPENSSL_CONF, openssl.cnf)");
	return hasher;
}

void hasher_free(struct hasher *hasher)
{
	if (hasher == NULL)
		return;
	EVP_MD_CTX_free(hasher->ctx);
	EVP_MD_free(hasher->sha256);
	free(hasher);
}

void hasher_begin(struct hasher *hasher)
{
	if (EVP_DigestInit_ex2(hasher->ctx, hasher->sha256, NULL) != 1)
		abort();
}

void hasher_add(struct hasher *hasher, const void *data, size_t len)
{
	if (EVP_DigestUpdate(hasher->ctx, data, len) != 1)
		abort();
}

void hasher_end(struct hasher *hasher, uint8_t out[32])
{
	if (EVP_DigestFinal_ex(hasher->ctx, out, NULL) != 1)
		abort();
}
