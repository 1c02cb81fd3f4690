/* SPDX-License-Identifier: Apache-2.0 */
#include "proto/struct_json.h"

#include "base/json_writer.h"
#include "base/little_endian.h"
#include "proto/pb_wire.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

/* --- Struct to JSON --- */

static int by_key(const void *a, const void *b)
{
	return strcmp((*(const Pb__PluginField *const *)a)->key, (*(const Pb__PluginField *const *)b)->key);
}

static bool put_struct(struct buf *out, const char *key, const Pb__PluginStruct *from, int depth);

static bool put_value(struct buf *out, const char *key, const Pb__PluginValue *value, int depth)
{
	bool fine = depth < STRUCT_DEPTH_MAX;

	switch (value != NULL ? value->kind_case : PB__PLUGIN_VALUE__KIND__NOT_SET) {
	case PB__PLUGIN_VALUE__KIND_STRUCT_VALUE:
		return fine && put_struct(out, key, value->struct_value, depth + 1);
	case PB__PLUGIN_VALUE__KIND_LIST_VALUE:
		json_write(out, J_BEGIN_ARRAY(key));
		for (size_t i = 0; fine && i < value->list_value->n_values; i++)
			fine = put_value(out, NULL, value->list_value->values[i], depth + 1);
		json_write(out, J_END_ARRAY);
		return fine;
	case PB__PLUGIN_VALUE__KIND_STRING_VALUE:
		json_write(out, J_STR(key, value->string_value));
		return true;
	case PB__PLUGIN_VALUE__KIND_NUMBER_VALUE:
		/* exp and iat, for two, were integers */
		if (value->number_value == trunc(value->number_value) && fabs(value->number_value) < 1e18)
			json_write(out, J_NUM(key, (int64_t)value->number_value));
		else
			json_write(out, J_REAL(key, "%.17g", value->number_value));
		return isfinite(value->number_value);
	case PB__PLUGIN_VALUE__KIND_BOOL_VALUE:
		json_write(out, J_BOOL(key, value->bool_value));
		return true;
	default:
		json_write(out, J_NULL(key));
		return true;
	}
}

static bool put_struct(struct buf *out, const char *key, const Pb__PluginStruct *from, int depth)
{
	bool fine = true;

	if (from->n_fields > 0)
		qsort(from->fields, from->n_fields, sizeof *from->fields, by_key);
	json_write(out, J_BEGIN_OBJECT(key));
	for (size_t i = 0; fine && i < from->n_fields; i++)
		fine = put_value(out, from->fields[i]->key, from->fields[i]->value, depth);
	json_write(out, J_END_OBJECT);
	return fine;
}

bool struct_json(struct buf *out, const Pb__PluginStruct *from)
{
	return put_struct(out, NULL, from, 0);
}

/* --- JSON to Struct: field by field, because pb_encode would truncate a string at a NUL --- */

enum { VALUE_NULL = 1, VALUE_NUMBER, VALUE_STRING, VALUE_BOOL, VALUE_STRUCT, VALUE_LIST }; /* google.protobuf.Value */

static bool encode_value(struct buf *out, unsigned number, const struct json *value, int depth);

static bool encode_field(struct buf *out, const struct json *member, const struct json *value, int depth)
{
	OWN_BUF item = { 0 };
	bool fine;

	pb_wire_put_bytes(&item, 1, member->name, member->name_len);
	fine = encode_value(&item, 2, value, depth);
	pb_wire_put_bytes(out, 1, item.data, item.len);
	return fine;
}

static bool encode_value(struct buf *out, unsigned number, const struct json *value, int depth)
{
	OWN_BUF kind = { 0 }, items = { 0 };

	if (value->kind == JSON_NULL || value->kind == JSON_BOOL) {
		pb_wire_put_varint(&kind, (value->kind == JSON_NULL ? VALUE_NULL : VALUE_BOOL) << 3);
		pb_wire_put_varint(&kind, value->kind == JSON_BOOL && value->truth);
	} else if (value->kind == JSON_NUMBER) {
		union {
			double real;
			uint64_t bits;
		} both = { strtod(value->text, NULL) };
		uint8_t bytes[9] = { VALUE_NUMBER << 3 | 1 };

		le_put64(bytes + 1, both.bits);
		buf_append(&kind, bytes, sizeof bytes);
	} else if (value->kind == JSON_STRING) {
		pb_wire_put_bytes(&kind, VALUE_STRING, value->text, value->len);
	} else {
		bool list = value->kind == JSON_ARRAY;

		for (const struct json *at = value->first; at != NULL; at = at->next)
			if (depth == STRUCT_DEPTH_MAX ||
			    !(list ? encode_value(&items, 1, at, depth + 1) : encode_field(&items, at, at, depth + 1)))
				return false;
		pb_wire_put_bytes(&kind, list ? VALUE_LIST : VALUE_STRUCT, items.data, items.len);
	}
	pb_wire_put_bytes(out, number, kind.data, kind.len);
	return true;
}

bool struct_put_field(struct buf *out, const struct json *member, const struct json *value)
{
	return encode_field(out, member, value, 0);
}
