/* SPDX-License-Identifier: Apache-2.0 */
/* The input is a backup file. It is read as it is, and again with correct tar checksums, so that mutated headers reach
 * the code behind that check. A refusal has a reason, and a file that is accepted has been read to its end. */
#include "backup/archive.h"
#include "base/tar.h"
#include "input.h"
#include "lib/age_file.h"

enum { CHECKSUM_AT = 148, SNAPSHOT_MAX = 1 << 20 };

static enum code count_bytes(void *ctx, struct span bytes, struct err *err)
{
	size_t *len = ctx;

	*len += bytes.len;
	return *len <= SNAPSHOT_MAX ? CODE_OK : err_set(err, CODE_RESOURCE_EXHAUSTED, "the snapshot is too large");
}

static void read_file(struct span file, size_t longest)
{
	static struct age_identities key;
	struct input_stream stream = input_stream(file, longest);
	OWN_ARCHIVE archive = { 0 };
	struct err err = { 0 };
	size_t len = 0;

	if (key.n == 0)
		key = age_file_identity(1);
	if (archive_read((struct io_reader){ input_stream_read, &stream }, "f", &key,
			 (struct io_writer){ count_bytes, &len }, &archive, &err) != CODE_OK) {
		assert(err.code != CODE_INTERNAL && err.text[0] != '\0');
		return;
	}
	assert(archive.sum.len == file.len);
	assert(archive_applies(file) || len == file.len);
}

static void set_checksum(uint8_t *header)
{
	unsigned sum = 0;

	memset(header + CHECKSUM_AT, ' ', 8);
	for (size_t i = 0; i < TAR_BLOCK; i++)
		sum += header[i];
	snprintf((char *)header + CHECKSUM_AT, 8, "%06o", sum);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_BUF copy = { 0 };

	read_file((struct span){ data, size }, 300);
	if (!tar_applies((struct span){ data, size }))
		return 0;
	buf_append(&copy, data, size);
	for (size_t at = 0; at + TAR_BLOCK <= size; at += TAR_BLOCK)
		if (tar_applies((struct span){ data + at, TAR_BLOCK }))
			set_checksum(copy.data + at);
	read_file(buf_span(&copy), 0);
	return 0;
}
