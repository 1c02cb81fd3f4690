/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/archive.h"

#include "base/gojson.h"
#include "base/gotime.h"
#include "base/gunzip.h"
#include "base/io_source.h"
#include "base/json_writer.h"
#include "base/secret.h"
#include "base/tar.h"
#include "ca/age.h"
#include "store/codec.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MANIFEST_NAME "manifest.json"
#define KEYS_NAME KEY_FILE_IN_BACKUP
#define SNAPSHOT_NAME "state.snap"

enum { ARCHIVE_FORMAT = 1, SMALL_FILE_MAX = 4 << 20 };

/* --- sums --- */

struct archive_summer {
	struct io_writer next;
	struct hasher *hasher;
	uint64_t len;
};

struct archive_summer *archive_summer_new(struct io_writer next)
{
	struct archive_summer *summer = xcalloc(1, sizeof *summer);

	summer->next = next;
	summer->hasher = hasher_new();
	hasher_begin(summer->hasher);
	return summer;
}

enum code archive_summer_write(void *summer, struct span bytes, struct err *err)
{
	struct archive_summer *s = summer;

	hasher_add(s->hasher, bytes.data, bytes.len);
	s->len += bytes.len;
	return s->next.write == NULL ? CODE_OK : s->next.write(s->next.ctx, bytes, err);
}

struct archive_sum archive_summer_end(struct archive_summer *summer)
{
	struct archive_sum sum = { summer->len };

	hasher_end(summer->hasher, sum.digest);
	return sum;
}

void archive_summer_free(struct archive_summer *summer)
{
	hasher_free(summer->hasher);
	free(summer);
}

/* --- writing --- */

static void format_manifest(const struct archive_content *content, struct buf *out)
{
	const Pb__SnapshotHead *head = content->about->head;
	char taken_at[GO_TIME_MAX], usable_until[GO_TIME_MAX];
	OWN_BUF compact = { 0 };

	json_write_object(&compact, J_NUM("format", ARCHIVE_FORMAT), J_STR("version", head->software),
			  J_STR("trust_domain", head->trust_domain), J_STR("cluster_id", head->cluster_id),
			  J_STR("node", head->node), J_STR("node_id", head->node_id), J_NUM("revision", head->revision),
			  J_STR("taken_at", go_time_rfc3339(head->taken_at, taken_at)),
			  J_IF(content->usable_until_s != 0,
			       J_STR("usable_until", go_time_rfc3339(content->usable_until_s, usable_until))),
			  J_OPT("key_manager", content->key_manager), J_BOOL("includes_keys", content->keys != NULL));
	json_indent(out, buf_span(&compact), "  ");
	buf_put(out, '\n');
}

static enum code write_small(struct io_writer out, const char *name, int64_t time_s, struct span bytes, struct err *err)
{
	return tar_write_file(out, name, time_s, bytes.len, io_from_span(&bytes), err);
}

static enum code write_tar(const struct archive_content *content, struct io_writer out, struct err *err)
{
	int64_t time_s = content->about->head->taken_at;
	OWN_BUF manifest = { 0 };

	format_manifest(content, &manifest);
	TRY(write_small(out, MANIFEST_NAME, time_s, buf_span(&manifest), err));
	if (content->keys != NULL)
		TRY(content->key_process != NULL ? key_backup_add_keys(content->key_process, time_s, err)
						 : key_table_write_tar(content->keys, time_s, out, err));
	TRY(tar_write_file(out, SNAPSHOT_NAME, time_s, content->about->len, content->snapshot, err));
	return tar_write_end(out, err);
}

enum code archive_write(const struct archive_content *content, struct age_recipients recipients, struct io_writer out,
			struct archive_sum *sum, struct err *err)
{
	OWN_STRUCT(archive_summer) summer = archive_summer_new(out);
	struct io_writer summed = { archive_summer_write, summer };
	OWN_STRUCT(age_writer) cipher = NULL;

	assert(recipients.n > 0 || content->keys == NULL);
	if (recipients.n == 0) {
		TRY(write_tar(content, summed, err));
	} else if (content->key_process != NULL) {
		TRY(write_tar(content, key_backup_writer(content->key_process, summed), err));
		TRY(key_backup_end(content->key_process, err));
	} else {
		TRY(age_writer_new(recipients, summed, &cipher, err));
		TRY(write_tar(content, (struct io_writer){ age_write, cipher }, err));
		TRY(age_writer_end(cipher, err));
	}
	*sum = archive_summer_end(summer);
	return CODE_OK;
}

/* --- reading --- */

void archive_done(struct archive *archive)
{
	key_table_done(&archive->keys);
}

bool archive_applies(struct span head)
{
	return gunzip_applies(head) || age_applies(head) || tar_applies(head);
}

static enum code read_small(struct tar_reader *tar, struct buf *out, struct err *err)
{
	if (tar->len > SMALL_FILE_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s in \"%s\" is larger than %d bytes", tar->name,
			       tar->archive, SMALL_FILE_MAX);
	return io_read_full((struct io_reader){ tar_read, tar }, (size_t)tar->len, out, err);
}

static enum code read_manifest(struct tar_reader *tar, struct archive *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *manifest, *format;
	OWN_BUF text = { 0 };
	int64_t number;

	TRY(read_small(tar, &text, err));
	if (json_parse(buf_text(&text), text.len, arena, &manifest, err) != CODE_OK)
		return err_wrap(err, CODE_DATA_LOSS, MANIFEST_NAME " in \"%s\" is damaged", tar->archive);
	format = json_get(manifest, "format");
	if (format != NULL && format->kind == JSON_NUMBER && json_int64(format, &number) && number > ARCHIVE_FORMAT)
		return err_set(err, CODE_UNIMPLEMENTED, "\"%s\" has backup format %s; use a newer version of " NAME,
			       tar->archive, format->text);
	snprintf(out->key_manager, sizeof out->key_manager, "%s", json_text_of(manifest, "key_manager"));
	return CODE_OK;
}

static enum code read_keys(struct tar_reader *tar, struct archive *out, struct err *err)
{
	OWN_SECRET text = { 0 };

	TRY(read_small(tar, &text, err));
	if (key_table_parse(buf_span(&text), KEYS_NAME, &out->keys, err) != CODE_OK)
		return err_wrap(err, CODE_DATA_LOSS, "cannot read the keys in \"%s\"", tar->archive);
	out->has_keys = true;
	return CODE_OK;
}

static enum code read_tar(struct io_reader in, const char *name, struct io_writer snapshot, struct archive *out,
			  struct err *err)
{
	struct tar_reader tar = { in, name };
	bool has_snapshot = false, found;

	for (;;) {
		bool is_snapshot, is_keys;

		TRY(tar_next(&tar, &found, err));
		if (!found)
			break;
		is_snapshot = strcmp(tar.name, SNAPSHOT_NAME) == 0;
		is_keys = strcmp(tar.name, KEYS_NAME) == 0;
		if ((is_snapshot && has_snapshot) || (is_keys && out->has_keys))
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"\"%s\" contains %s more than once; extract the backup that you want with `tar -xf`",
				name, tar.name);
		has_snapshot |= is_snapshot;
		if (is_snapshot)
			TRY(io_copy((struct io_reader){ tar_read, &tar }, snapshot, err));
		else if (is_keys)
			TRY(read_keys(&tar, out, err));
		else if (strcmp(tar.name, MANIFEST_NAME) == 0)
			TRY(read_manifest(&tar, out, err));
	}
	return has_snapshot ? CODE_OK
			    : err_set(err, CODE_INVALID_ARGUMENT,
				      "\"%s\" is a tar archive without a file " SNAPSHOT_NAME
				      "; extract the snapshot file with `tar -xf`",
				      name);
}

/* The layers of a file, from the outside in: gzip, age, gzip, tar. Each is optional. */
static enum code read_layers(struct io_reader in, const char *name, const struct age_identities *identities,
			     struct io_writer snapshot, struct archive *out, struct err *err)
{
	OWN_STRUCT(gunzip) outer = gunzip_new(in, name);
	OWN_STRUCT(age_reader) cipher = NULL;
	OWN_STRUCT(gunzip) inner = NULL;
	struct io_peek outer_head, inner_head;

	in = (struct io_reader){ gunzip_read, outer };
	TRY(io_peek(&in, &outer_head, err));
	out->encrypted = age_applies(outer_head.head);
	if (out->encrypted && (identities == NULL || identities->n == 0))
		return err_set(err, CODE_UNAUTHENTICATED,
			       "\"%s\" is encrypted; pass the private key with -identity FILE", name);
	if (out->encrypted) {
		TRY(age_reader_new(&(struct age_input){ in, name, identities, TAR_BLOCK }, &cipher, err));
		inner = gunzip_new((struct io_reader){ age_read, cipher }, name);
		in = (struct io_reader){ gunzip_read, inner };
	}
	TRY(io_peek(&in, &inner_head, err));
	out->is_tar = tar_applies(inner_head.head);
	return out->is_tar ? read_tar(in, name, snapshot, out, err) : io_copy(in, snapshot, err);
}

struct summed_input {
	struct io_reader source;
	struct archive_summer *summer;
};

static enum code read_summed(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	const struct summed_input *input = ctx;

	TRY(input->source.read(input->source.ctx, out, room, got, err));
	return archive_summer_write(input->summer, (struct span){ out, *got }, err);
}

enum code archive_read(struct io_reader in, const char *name, const struct age_identities *identities,
		       struct io_writer snapshot, struct archive *out, struct err *err)
{
	OWN_STRUCT(archive_summer) summer = archive_summer_new((struct io_writer){ 0 });
	struct summed_input input = { in, summer };
	OWN_ARCHIVE archive = { 0 };

	TRY(read_layers((struct io_reader){ read_summed, &input }, name, identities, snapshot, &archive, err));
	archive.sum = archive_summer_end(summer);
	*out = archive;
	archive = (struct archive){ 0 };
	return CODE_OK;
}
