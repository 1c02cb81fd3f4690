/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/record.h"

#include "base/file.h"
#include "base/gojson.h"
#include "base/json_writer.h"

#include <stdio.h>
#include <string.h>

static const char *path_of(const char *data_dir, const char *name, struct arena *arena)
{
	return arena_printf(arena, "%s/backup-%s.json", data_dir, name);
}

static uint64_t number_of(const struct json *object, const char *name)
{
	const struct json *value = json_get(object, name);
	uint64_t number;

	return value != NULL && value->kind == JSON_NUMBER && json_uint64(value, &number) ? number : 0;
}

static bool truth_of(const struct json *object, const char *name)
{
	const struct json *value = json_get(object, name);

	return value != NULL && value->kind == JSON_BOOL && value->truth;
}

struct backup_record backup_record_read(const char *data_dir, const char *name, uint64_t settings)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct backup_record record = { settings };
	const struct json *json;
	OWN_BUF digest = { 0 };
	const char *text;
	struct span bytes;

	if (file_read(path_of(data_dir, name, arena), arena, &bytes, NULL) != CODE_OK ||
	    json_parse((const char *)bytes.data, bytes.len, arena, &json, NULL) != CODE_OK ||
	    number_of(json, "settings") != settings)
		return record;
	text = json_text_of(json, "sha256");
	if (!buf_unbase64(&digest, text, strlen(text), 0) || digest.len != ARCHIVE_DIGEST)
		return record;
	memcpy(record.sum.digest, digest.data, ARCHIVE_DIGEST);
	record.sum.len = number_of(json, "bytes");
	record.authorities = number_of(json, "authorities");
	record.taken_at_s = (int64_t)number_of(json, "taken_at");
	record.revision = number_of(json, "revision");
	record.validity.usable_until_s = (int64_t)number_of(json, "usable_until");
	record.validity.expires_s = (int64_t)number_of(json, "expires");
	record.validity.upstream = truth_of(json, "upstream");
	record.has_keys = truth_of(json, "has_keys");
	record.clock_was_steady = truth_of(json, "clock_was_steady");
	snprintf(record.key, sizeof record.key, "%s", json_text_of(json, "key"));
	return record;
}

enum code backup_record_write(const char *data_dir, const char *name, const struct backup_record *record,
			      struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF text = { 0 };

	json_write_object(&text, J_NUM("settings", record->settings), J_NUM("authorities", record->authorities),
			  J_STR("key", record->key), J_NUM("taken_at", record->taken_at_s),
			  J_NUM("revision", record->revision), J_NUM("usable_until", record->validity.usable_until_s),
			  J_NUM("expires", record->validity.expires_s), J_BOOL("upstream", record->validity.upstream),
			  J_BOOL("has_keys", record->has_keys), J_BOOL("clock_was_steady", record->clock_was_steady),
			  J_NUM("bytes", record->sum.len), J_BASE64("sha256", record->sum.digest, ARCHIVE_DIGEST));
	return file_replace(path_of(data_dir, name, arena), buf_span(&text), NULL, err);
}
