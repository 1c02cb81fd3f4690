/* SPDX-License-Identifier: Apache-2.0 */
#include "base/tar.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct header {
	char name[TAR_NAME_MAX], mode[8], uid[8], gid[8], size[12], mtime[12], checksum[8], type, link[100], magic[6],
		version[2], owners_and_device[80], directory[TAR_DIRECTORY_MAX], unused[12];
};
static_assert(sizeof(struct header) == TAR_BLOCK, "a header is one block");

enum { TYPE_FILE = '0', TYPE_GNU_NAME = 'L', TYPE_PAX = 'x', EXTENSION_MAX = 64 << 10 };

static const uint8_t zeros[TAR_BLOCK];

static size_t padding_of(uint64_t len)
{
	return (size_t)((TAR_BLOCK - len % TAR_BLOCK) % TAR_BLOCK);
}

/* The sum of all bytes, with blanks in place of the checksum itself. */
static uint64_t checksum_of(struct header header)
{
	uint64_t sum = 0;

	memset(header.checksum, ' ', sizeof header.checksum);
	for (size_t i = 0; i < sizeof header; i++)
		sum += ((const uint8_t *)&header)[i];
	return sum;
}

/* --- writing --- */

/* Octal with a final NUL. A number that does not fit, such as a size of 8 GiB, uses GNU's base-256 form. */
static void put_number(char *field, size_t len, uint64_t value)
{
	bool fits = value >> 3 * (len - 1) == 0;

	memset(field, 0, len);
	for (size_t i = fits ? len - 1 : len; i-- > 0; value >>= fits ? 3 : 8)
		field[i] = (char)(fits ? '0' + (value & 7) : value & 255);
	if (!fits)
		field[0] = (char)0x80;
}

struct counted {
	struct io_writer out;
	uint64_t len;
};

static enum code write_counted(void *ctx, struct span bytes, struct err *err)
{
	struct counted *counted = ctx;

	counted->len += bytes.len;
	return counted->out.write(counted->out.ctx, bytes, err);
}

enum code tar_write_file(struct io_writer out, const char *name, int64_t modified_s, uint64_t len,
			 struct io_reader content, struct err *err)
{
	struct header header = { .type = TYPE_FILE, .magic = "ustar", .version = { '0', '0' } };
	const char *slash = strrchr(name, '/');
	struct counted counted = { out };

	if (slash != NULL)
		snprintf(header.directory, sizeof header.directory, "%.*s", (int)(slash - name), name);
	snprintf(header.name, sizeof header.name, "%s", slash != NULL ? slash + 1 : name);
	put_number(header.mode, sizeof header.mode, 0600);
	put_number(header.uid, sizeof header.uid, 0);
	put_number(header.gid, sizeof header.gid, 0);
	put_number(header.size, sizeof header.size, len);
	put_number(header.mtime, sizeof header.mtime, modified_s > 0 ? (uint64_t)modified_s : 0);
	put_number(header.checksum, sizeof header.checksum, checksum_of(header));
	TRY(out.write(out.ctx, (struct span){ (const uint8_t *)&header, sizeof header }, err));
	TRY(io_copy(content, (struct io_writer){ write_counted, &counted }, err));
	if (counted.len != len)
		return err_set(err, CODE_INTERNAL, "%s has %" PRIu64 " bytes instead of %" PRIu64, name, counted.len,
			       len);
	return out.write(out.ctx, (struct span){ zeros, padding_of(len) }, err);
}

enum code tar_write_end(struct io_writer out, struct err *err)
{
	TRY(out.write(out.ctx, (struct span){ zeros, TAR_BLOCK }, err));
	return out.write(out.ctx, (struct span){ zeros, TAR_BLOCK }, err);
}

/* --- reading --- */

bool tar_applies(struct span head)
{
	const size_t at = offsetof(struct header, magic);

	/* The NUL counts, because text in another format may have "ustar" at this offset. */
	return head.len >= at + sizeof "ustar  " && (memcmp(head.data + at, "ustar", sizeof "ustar") == 0 ||
						     memcmp(head.data + at, "ustar  ", sizeof "ustar  ") == 0);
}

static enum code broken(const struct tar_reader *r, const char *how, struct err *err)
{
	return err_set(err, CODE_DATA_LOSS, "\"%s\" is %s; copy the file again, or use another copy", r->archive, how);
}

static bool get_number(const char *field, size_t len, uint64_t *out)
{
	size_t i = 0;

	*out = 0;
	if ((uint8_t)field[0] == 0x80) {
		for (i = 1; i < len && *out >> 55 == 0; i++)
			*out = *out << 8 | (uint8_t)field[i];
		return i == len;
	}
	while (i < len && field[i] == ' ')
		i++;
	for (; i < len && field[i] >= '0' && field[i] <= '7'; i++)
		*out = *out << 3 | (uint64_t)(field[i] - '0');
	return i == len || field[i] == ' ' || field[i] == '\0';
}

/* Discards up to `len` bytes, and subtracts their number. */
static enum code discard(const struct tar_reader *r, uint64_t *len, struct err *err)
{
	uint8_t bytes[TAR_BLOCK];
	enum code rc = CODE_OK;

	for (size_t got = 1; *len > 0 && got > 0 && rc == CODE_OK; *len -= rc == CODE_OK ? got : 0)
		rc = r->source.read(r->source.ctx, bytes, *len < sizeof bytes ? (size_t)*len : sizeof bytes, &got, err);
	explicit_bzero(bytes, sizeof bytes); /* the file may hold private keys */
	return rc;
}

static enum code read_header(struct tar_reader *r, struct header *header, struct err *err)
{
	uint64_t rest = r->unread + r->padding;
	size_t got = 0;

	TRY(discard(r, &rest, err));
	if (rest == 0)
		TRY(io_read_up_to(r->source, header, sizeof *header, &got, err));
	return got == sizeof *header ? CODE_OK : broken(r, "truncated", err);
}

/* Keeps the last element of `path`. */
static void set_name(struct tar_reader *r, const char *path, size_t max)
{
	size_t len = strnlen(path, max);
	const char *slash = memrchr(path, '/', len);
	const char *name = slash == NULL ? path : slash + 1;

	snprintf(r->name, sizeof r->name, "%.*s", (int)(path + len - name), name);
}

/* A pax header consists of records of the form "LENGTH KEY=VALUE\n". */
static void set_pax_name(struct tar_reader *r, const char *text, size_t len)
{
	static const char key[] = " path=";

	while (len > 0) {
		char *after;
		size_t record = strtoul(text, &after, 10), value_at = (size_t)(after - text) + strlen(key);

		if (record == 0 || record > len)
			return;
		if (value_at < record && strncmp(after, key, strlen(key)) == 0)
			set_name(r, text + value_at, record - value_at - 1);
		text += record;
		len -= record;
	}
}

/* A path of more than 100 bytes is in a record before the file's header. */
static enum code read_long_name(struct tar_reader *r, char type, struct err *err)
{
	OWN_BUF text = { 0 };

	if (r->len == 0 || r->len > EXTENSION_MAX)
		return CODE_OK;
	TRY(io_read_full((struct io_reader){ tar_read, r }, (size_t)r->len, &text, err));
	if (type == TYPE_PAX)
		set_pax_name(r, buf_text(&text), text.len);
	else
		set_name(r, buf_text(&text), text.len);
	return CODE_OK;
}

enum code tar_next(struct tar_reader *r, bool *found, struct err *err)
{
	uint64_t checksum, everything = UINT64_MAX;
	struct header header;

	r->name[0] = '\0';
	for (;;) {
		TRY(read_header(r, &header, err));
		*found = memcmp(&header, zeros, sizeof header) != 0;
		if (!*found)
			return discard(r, &everything, err);
		if (!get_number(header.checksum, sizeof header.checksum, &checksum) ||
		    checksum != checksum_of(header) || !get_number(header.size, sizeof header.size, &r->len))
			return broken(r, "damaged: a tar header is not valid", err);
		r->unread = r->len;
		r->padding = padding_of(r->len);
		if (header.type == TYPE_FILE || header.type == '\0')
			break;
		if (header.type == TYPE_PAX || header.type == TYPE_GNU_NAME)
			TRY(read_long_name(r, header.type, err));
		else
			r->name[0] = '\0';
	}
	if (r->name[0] == '\0')
		set_name(r, header.name, sizeof header.name);
	return CODE_OK;
}

enum code tar_read(void *reader, void *out, size_t room, size_t *got, struct err *err)
{
	struct tar_reader *r = reader;

	*got = 0;
	if (r->unread == 0)
		return CODE_OK;
	TRY(r->source.read(r->source.ctx, out, r->unread < room ? (size_t)r->unread : room, got, err));
	r->unread -= *got;
	return *got > 0 ? CODE_OK : broken(r, "truncated", err);
}
