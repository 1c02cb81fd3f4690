/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/input/entry_json.h"

#include "base/json_writer.h"
#include "proto/pb.h"
#include "store/codec.h"

struct selector_data {
	const char *type, *value;
};

struct attributes_data {
	bool no_prefetch, include_jti;
};

static const struct json_field selector_fields[] = {
	{ "type", JSON_READ_STRING, offsetof(struct selector_data, type), NULL },
	{ "value", JSON_READ_STRING, offsetof(struct selector_data, value), NULL },
	{ 0 },
};
static const struct json_shape selector_shape = { "common", "Selector", sizeof(struct selector_data), selector_fields };

static const struct json_field attributes_fields[] = {
	{ "disable_x509_svid_prefetch", JSON_READ_BOOL, offsetof(struct attributes_data, no_prefetch), NULL },
	{ "jwt_svid_include_jti", JSON_READ_BOOL, offsetof(struct attributes_data, include_jti), NULL },
	{ 0 },
};
static const struct json_shape attributes_shape = { "common", "RegistrationEntry_AdditionalAttributes",
						    sizeof(struct attributes_data), attributes_fields };

#define INPUT_KEY(field, type, key, ...) { key, JSON_READ_##type, offsetof(struct entry_data, in.field), NULL },

static const struct json_field entry_keys[] = {
	{ "selectors", JSON_READ_OBJECTS, offsetof(struct entry_data, selectors), &selector_shape },
	{ "parent_id", JSON_READ_STRING, offsetof(struct entry_data, parent_id), NULL },
	{ "spiffe_id", JSON_READ_STRING, offsetof(struct entry_data, spiffe_id), NULL },
	{ "entry_id", JSON_READ_STRING, offsetof(struct entry_data, entry_id), NULL },
	{ "revision_number", JSON_READ_INT64, offsetof(struct entry_data, revision_number), NULL },
	{ "created_at", JSON_READ_INT64, offsetof(struct entry_data, created_at), NULL },
	{ "additional_attributes", JSON_READ_ANY, offsetof(struct entry_data, attributes), &attributes_shape },
	ENTRY_INPUT_FIELDS(INPUT_KEY) /* the other fields */
	{ "wit_svid_ttl", JSON_READ_INT32, offsetof(struct entry_data, wit_ttl), NULL },
	{ 0 },
};
const struct json_shape entry_json_shape = { "common", "RegistrationEntry", sizeof(struct entry_data), entry_keys };

#define SHOWN_KEY(field, type, ...) { #field, JSON_READ_##type, offsetof(struct entry_data, in.field), NULL },

static const struct json_field shown_keys[] = {
	{ "selectors", JSON_READ_OBJECTS, offsetof(struct entry_data, selectors), &selector_shape },
	{ "parent_id", JSON_READ_ANY, offsetof(struct entry_data, shown_parent_id), NULL },
	{ "spiffe_id", JSON_READ_ANY, offsetof(struct entry_data, shown_spiffe_id), NULL },
	{ "id", JSON_READ_STRING, offsetof(struct entry_data, entry_id), NULL },
	{ "revision_number", JSON_READ_INT64, offsetof(struct entry_data, revision_number), NULL },
	{ "created_at", JSON_READ_INT64, offsetof(struct entry_data, created_at), NULL },
	{ "additional_attributes", JSON_READ_ANY, offsetof(struct entry_data, attributes), &attributes_shape },
	ENTRY_INPUT_FIELDS(SHOWN_KEY) /* the other fields */
	{ "wit_svid_ttl", JSON_READ_INT32, offsetof(struct entry_data, wit_ttl), NULL },
	{ 0 },
};
const struct json_shape entry_shown_shape = { "types", "Entry", sizeof(struct entry_data), shown_keys };

static const struct json_field entries_fields[] = {
	{ "entries", JSON_READ_OBJECTS, offsetof(struct entries_data, entries), &entry_json_shape },
	{ "next_page_token", JSON_READ_ANY, offsetof(struct entries_data, page_token), NULL },
	{ 0 },
};
const struct json_shape entries_json_shape = { "common", "RegistrationEntries", sizeof(struct entries_data),
					       entries_fields };

static void copy_selectors(const struct json_list *list, Pb__Entry *out, struct arena *arena)
{
	out->selectors = arena_alloc(arena, list->n * sizeof *out->selectors);
	for (size_t i = 0; i < list->n; i++) {
		const struct selector_data *data = list->items[i];
		Pb__Selector *selector = pb_new(&pb__selector__descriptor, arena);

		if (data != NULL) {
			selector->type = data->type;
			selector->value = data->value;
		}
		out->selectors[out->n_selectors++] = selector;
	}
}

static enum code copy_attributes(const struct json *given, Pb__Entry *out, struct arena *arena, struct err *err)
{
	struct attributes_data data = { 0 };
	size_t offset;

	if (given == NULL || given->kind == JSON_NULL)
		return CODE_OK;
	TRY(json_read_value(given, &attributes_shape, &data, arena, &offset, err));
	out->additional_attributes = pb_new(&pb__entry__additional_attributes__descriptor, arena);
	out->additional_attributes->disable_x509_svid_prefetch = data.no_prefetch;
	out->additional_attributes->jwt_svid_include_jti = data.include_jti;
	return CODE_OK;
}

enum code entry_json_copy(const struct entry_data *data, struct arena *arena, Pb__Entry *out, struct err *err)
{
	copy_selectors(&data->selectors, out, arena);
	out->id = data->entry_id;
	TRY(entry_input_copy(&data->in, out, err));
	out->revision_number = data->revision_number;
	out->created_at = data->created_at;
	return copy_attributes(data->attributes, out, arena, err);
}

#define WRITE_STRING(field, key) json_write(out, J_OPT(key, entry->field))
#define WRITE_STRINGS(field, key)                                                                                      \
	json_write(out, J_IF(entry->n_##field > 0, J_STRINGS(key, entry->field, entry->n_##field)))
#define WRITE_BOOL(field, key) json_write(out, J_IF(entry->field, J_BOOL(key, true)))
#define WRITE_INT32(field, key) json_write(out, J_IF(entry->field != 0, J_NUM(key, entry->field)))
#define WRITE_INT64 WRITE_INT32
#define WRITE(field, type, key, ...) WRITE_##type(field, key);

static void write_attributes(struct buf *out, const Pb__Entry__AdditionalAttributes *attributes)
{
	json_write(out,
		   J_OBJECT("additional_attributes",
			    J_IF(attributes->disable_x509_svid_prefetch, J_BOOL("disable_x509_svid_prefetch", true)),
			    J_IF(attributes->jwt_svid_include_jti, J_BOOL("jwt_svid_include_jti", true))));
}

void entry_json_write(struct buf *out, const Pb__Entry *entry, const char *name, struct arena *arena)
{
	json_write(out, J_BEGIN_OBJECT(NULL), J_STR("entry_id", name),
		   J_STR("spiffe_id", spiffe_id_text(entry->spiffe_id, arena)),
		   J_STR("parent_id", spiffe_id_text(entry->parent_id, arena)), J_BEGIN_ARRAY("selectors"));
	for (size_t i = 0; i < entry->n_selectors; i++)
		json_write_object(out, J_STR("type", entry->selectors[i]->type),
				  J_STR("value", entry->selectors[i]->value));
	json_write(out, J_END_ARRAY);
	ENTRY_INPUT_FIELDS(WRITE)
	if (entry->additional_attributes != NULL)
		write_attributes(out, entry->additional_attributes);
	json_write(out, J_END_OBJECT);
}
