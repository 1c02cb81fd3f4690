/* SPDX-License-Identifier: Apache-2.0 */
/* Writes a parsed JSON or YAML value as compact JSON. */
#include "base/json_tree.h"

#include "base/json_writer.h"

bool json_write_tree(struct buf *out, const char *key, const struct json *value, int levels)
{
	bool object = value->kind == JSON_OBJECT, complete = levels > 0 || value->first == NULL;

	if (value->kind == JSON_STRING) {
		json_write(out, J_STR(key, value->text));
	} else if (value->kind == JSON_NUMBER) {
		json_write(out, J_RAW(key, value->text));
	} else if (value->kind != JSON_ARRAY && !object) {
		json_write(out, J_RAW(key, value->kind == JSON_NULL ? "null" : value->truth ? "true" : "false"));
	} else {
		json_write(out, J_IF(object, J_BEGIN_OBJECT(key)), J_IF(!object, J_BEGIN_ARRAY(key)));
		for (const struct json *item = levels > 0 ? value->first : NULL; item != NULL; item = item->next)
			complete = json_write_tree(out, object ? item->name : NULL, item, levels - 1) && complete;
		json_write(out, J_IF(object, J_END_OBJECT), J_IF(!object, J_END_ARRAY));
	}
	return complete;
}
