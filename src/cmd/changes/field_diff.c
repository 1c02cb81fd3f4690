/* SPDX-License-Identifier: Apache-2.0 */
/* Values are compared as text, so different values must have different texts. */
#include "cmd/changes/field_diff.h"

#include "base/gotext.h"
#include "base/gotime.h"
#include "base/string_list.h"
#include "cli/print.h"
#include "proto/pb.h"
#include "store/codec.h"
#include "store/object.h"
#include "store/store.h"

#include <inttypes.h>
#include <openssl/sha.h>
#include <string.h>

enum { SHORT_LIST = 6, FINGERPRINT_LEN = 8 };

struct texts {
	const char **items;
	size_t n;
};

static const char *string_text(const char *text, struct arena *arena)
{
	if (text[0] != '\0' && text[strcspn(text, " ,\"\\[]{}")] == '\0' && printable(text) == text)
		return text;
	return go_quoted(arena, text);
}

static const char *fingerprint(ProtobufCBinaryData bytes, struct arena *arena)
{
	uint8_t hash[SHA256_DIGEST_LENGTH];

	SHA256(bytes.data, bytes.len, hash);
	return arena_printf(arena, "sha256:%s", arena_hex(arena, hash, FINGERPRINT_LEN));
}

static const char *field_text(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field,
			      struct arena *arena);

static const char *message_text(const ProtobufCMessage *message, struct arena *arena)
{
	const ProtobufCMessageDescriptor *type = message->descriptor;
	const Pb__Selector *selector = (const Pb__Selector *)message;
	const char **fields = arena_alloc(arena, type->n_fields * sizeof *fields);
	const ProtobufCMessage *empty = pb_new(type, arena);
	size_t n = 0;

	if (type == &pb__spiffeid__descriptor)
		return string_text(spiffe_id_text((const Pb__SPIFFEID *)message, arena), arena);
	if (type == &pb__selector__descriptor)
		return string_text(arena_printf(arena, "%s:%s", selector->type, selector->value), arena);
	for (const ProtobufCFieldDescriptor *field = type->fields; field < type->fields + type->n_fields; field++) {
		const char *text = field_text(message, field, arena);

		if (strcmp(text, field_text(empty, field, arena)) != 0)
			fields[n++] = arena_printf(arena, "%s: %s", field->name, text);
	}
	return arena_printf(arena, "{%s}", strings_join(arena, fields, n, ", "));
}

static const char *number_text(const ProtobufCFieldDescriptor *field, int64_t number, struct arena *arena)
{
	enum { YEAR_9999 = 253402300 };
	char when[GO_TIME_MAX];

	if (strcmp(field->name, "expires_at") == 0 && number > 0 && number / 1000 < YEAR_9999)
		return arena_strdup(arena, go_time_rfc3339(number, when));
	return arena_printf(arena, "%" PRId64, number);
}

static const char *value_text(const ProtobufCFieldDescriptor *field, const void *value, struct arena *arena)
{
	switch (field->type) {
	case PROTOBUF_C_TYPE_MESSAGE:
		return *(void *const *)value != NULL ? message_text(*(void *const *)value, arena) : "none";
	case PROTOBUF_C_TYPE_STRING:
		return string_text(*(const char *const *)value, arena);
	case PROTOBUF_C_TYPE_BYTES:
		return fingerprint(*(const ProtobufCBinaryData *)value, arena);
	case PROTOBUF_C_TYPE_BOOL:
		return *(const protobuf_c_boolean *)value ? "true" : "false";
	case PROTOBUF_C_TYPE_INT64:
		return number_text(field, *(const int64_t *)value, arena);
	case PROTOBUF_C_TYPE_UINT64:
		return arena_printf(arena, "%" PRIu64, *(const uint64_t *)value);
	default:
		return number_text(field, *(const int32_t *)value, arena);
	}
}

static struct texts list_texts(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field,
			       struct arena *arena)
{
	const char *values = *(const char *const *)field_value(message, field);
	struct texts texts = { .n = *field_count(message, field) };

	texts.items = arena_alloc(arena, texts.n * sizeof *texts.items);
	for (size_t i = 0; i < texts.n; i++)
		texts.items[i] = value_text(field, values + i * pb_size_of(field->type), arena);
	return texts;
}

static const char *list_text(struct texts texts, struct arena *arena)
{
	return arena_printf(arena, "[%s]", strings_join(arena, texts.items, texts.n, ", "));
}

static const char *field_text(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field,
			      struct arena *arena)
{
	if (message->descriptor == &pb__setting__descriptor) /* its value has quotes already */
		return arena_strdup(arena, printable(*(const char *const *)field_value(message, field)));
	if (field->label == PROTOBUF_C_LABEL_REPEATED)
		return list_text(list_texts(message, field, arena), arena);
	if ((field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0 &&
	    *(const uint32_t *)((const char *)message + field->quantifier_offset) != field->id)
		return "none";
	return value_text(field, field_value(message, field), arena);
}

/* Replaces the items that `other` also has by their number. */
static const char *short_list_text(struct texts list, struct texts other, struct arena *arena)
{
	const char **sorted = arena_memdup(arena, other.items, other.n * sizeof *sorted);
	struct texts own = { arena_alloc(arena, (list.n + 1) * sizeof *own.items) };

	strings_sort(sorted, other.n);
	for (size_t i = 0; i < list.n; i++)
		if (!strings_sorted_have(sorted, other.n, list.items[i]))
			own.items[own.n++] = list.items[i];
	if (own.n < list.n) {
		own.items[own.n] = arena_printf(arena, "%zu unchanged", list.n - own.n);
		own.n++;
	}
	return list_text(own, arena);
}

static void shorten_lists(struct field_diff *diff, struct texts before, struct texts after, struct arena *arena)
{
	const char *one, *two;

	if (before.n <= SHORT_LIST && after.n <= SHORT_LIST)
		return;
	one = short_list_text(before, after, arena);
	two = short_list_text(after, before, arena);
	if (strcmp(one, two) != 0) /* otherwise only the order differs */
		*diff = (struct field_diff){ diff->name, one, two };
}

/* The message without what object_digest ignores. */
static const ProtobufCMessage *content(Pb__ObjectKind kind, const Pb__ObjectValue *value, struct arena *arena)
{
	Pb__FederationRelationship *relationship;
	Pb__Entry *entry;

	if (object_message(kind, value) == NULL)
		return NULL;
	if (kind == PB__OBJECT_KIND__ENTRY) {
		entry = entry_normalized(value->entry, arena);
		entry->revision_number = entry->created_at = 0;
		entry->n_selectors = selectors_set(entry->selectors, entry->n_selectors, arena, &entry->selectors);
		return &entry->base;
	}
	if (kind == PB__OBJECT_KIND__RELATIONSHIP) {
		relationship = arena_memdup(arena, value->relationship, sizeof *relationship);
		relationship->trust_domain_bundle = NULL;
		return &relationship->base;
	}
	return object_message(kind, value);
}

size_t field_diffs(Pb__ObjectKind kind, const Pb__ObjectValue *before, const Pb__ObjectValue *after,
		   struct arena *arena, struct field_diff **out)
{
	const ProtobufCMessage *old = content(kind, before, arena), *new = content(kind, after, arena);
	const ProtobufCMessageDescriptor *type;
	size_t n = 0;

	*out = NULL;
	if (old == NULL && new == NULL)
		return 0;
	type = (old != NULL ? old : new)->descriptor;
	old = old != NULL ? old : pb_new(type, arena);
	new = new != NULL ? new : pb_new(type, arena);
	*out = arena_alloc(arena, type->n_fields * sizeof **out);
	/* The first field of each kind is the object's name. */
	for (const ProtobufCFieldDescriptor *field = type->fields + 1; field < type->fields + type->n_fields; field++) {
		struct field_diff diff = { field->name, field_text(old, field, arena), field_text(new, field, arena) };

		if (strcmp(diff.before, diff.after) == 0)
			continue;
		if (field->label == PROTOBUF_C_LABEL_REPEATED)
			shorten_lists(&diff, list_texts(old, field, arena), list_texts(new, field, arena), arena);
		(*out)[n++] = diff;
	}
	return n;
}
