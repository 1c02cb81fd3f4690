/* SPDX-License-Identifier: Apache-2.0 */
#include "proto/struct_json.h"

#include "base/json_writer.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { DEPTH_MAX = 32 };

static int by_key(const void *a, const void *b)
{
	return strcmp((*(const Pb__PluginField *const *)a)->key, (*(const Pb__PluginField *const *)b)->key);
}

static bool put_struct(struct buf *out, const char *key, const Pb__PluginStruct *from, int depth);

static bool put_value(struct buf *out, const char *key, const Pb__PluginValue *value, int depth)
{
	bool fine = depth < DEPTH_MAX;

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
