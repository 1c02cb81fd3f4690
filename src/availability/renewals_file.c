/* SPDX-License-Identifier: Apache-2.0 */
/* The journal's file:
 *
 *   header: magic[8] crc32c[4] version[4] owner[40] 0[8]
 *   record: len[4] crc32c[4] synced[8] bytes
 *
 * Numbers are little-endian; the crc covers all of the record but itself.
 * `synced` is how long the file was, all of it on the disk, when the record was written. So a bad record tells damage
 * from a write that was cut short: if a good one behind it says that the bad one had been synced, it is damage. */
#include "availability/renewals_file.h"

#include "base/buf.h"
#include "base/crc.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/little_endian.h"
#include "base/log.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { HEADER = 64, VERSION_AT = 12, OWNER_AT = 16, OWNER_MAX = 40, VERSION_NOW = 1 };
enum { HEAD = 16, RECORD_MAX = 64 << 10 };
static const char magic[8] = "renewal";
enum { FILE_MAX = 512 << 20 }; /* more is none of ours */

struct renewals_file {
	int fd;
	char *path;
	char owner[OWNER_MAX];
	uint64_t len;   /* all of it synced */
	bool uncertain; /* a sync has failed */
};

static void put_record(struct buf *out, struct span record, uint64_t synced)
{
	uint8_t head[HEAD];
	uint32_t crc;

	assert(record.len <= RECORD_MAX);
	le_put32(head, (uint32_t)record.len);
	le_put64(head + 8, synced);
	crc = crc32c(crc32c(crc32c(0, head, 4), head + 8, 8), record.data, record.len);
	le_put32(head + 4, crc);
	buf_append(out, head, HEAD);
	buf_append(out, record.data, record.len);
}

/* *len: of the record at that place, head and all. */
static bool is_good(const uint8_t *at, size_t left, size_t *len)
{
	uint32_t body;

	if (left < HEAD || (body = le_get32(at)) > RECORD_MAX || body > left - HEAD)
		return false;
	*len = HEAD + body;
	return crc32c(crc32c(crc32c(0, at, 4), at + 8, 8), at + HEAD, body) == le_get32(at + 4);
}

/* --- the header --- */

static void put_header(const struct renewals_file *file, struct buf *out)
{
	uint8_t header[HEADER] = { 0 };

	memcpy(header, magic, sizeof magic);
	le_put32(header + VERSION_AT, VERSION_NOW);
	memcpy(header + OWNER_AT, file->owner, OWNER_MAX);
	le_put32(header + 8, crc32c(0, header + VERSION_AT, HEADER - VERSION_AT));
	buf_append(out, header, HEADER);
}

static enum code damaged(const struct renewals_file *file, uint64_t at, struct err *err)
{
	return err_set(err, CODE_DATA_LOSS,
		       "the renewal journal \"%s\" is corrupt at byte %" PRIu64
		       "; move the file away (agents that renewed through this node while it had no leader must then "
		       "attest again)",
		       file->path, at);
}

static enum code check_header(const struct renewals_file *file, const uint8_t *header, size_t len, struct err *err)
{
	if (len < HEADER || memcmp(header, magic, sizeof magic) != 0 ||
	    le_get32(header + 8) != crc32c(0, header + VERSION_AT, HEADER - VERSION_AT))
		return damaged(file, 0, err);
	if (le_get32(header + VERSION_AT) > VERSION_NOW)
		return err_set(err, CODE_UNIMPLEMENTED,
			       "the renewal journal \"%s\" has format %u, but this version supports formats up to %d; "
			       "run the newer version",
			       file->path, le_get32(header + VERSION_AT), VERSION_NOW);
	if (memcmp(header + OWNER_AT, file->owner, OWNER_MAX) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the renewal journal \"%s\" belongs to node %.*s, not to this node (%s): the data "
			       "directory contains files from another node",
			       file->path, OWNER_MAX - 1, (const char *)header + OWNER_AT, file->owner);
	return CODE_OK;
}

/* --- reading --- */

/* What begins at `at` is no good record. */
static enum code judge_tail(struct renewals_file *file, const uint8_t *data, size_t len, size_t at, struct err *err)
{
	size_t ignored;

	for (size_t i = at + 1; i < len; i++)
		if (is_good(data + i, len - i, &ignored) && le_get64(data + i + 8) > at)
			return damaged(file, at, err);
	log_warn("Discarding an incomplete record that a crash left at the end of the renewal journal",
		 KV("path", file->path), KV_NUM("bytes", (int64_t)(len - at)));
	if (ftruncate(file->fd, (off_t)at) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "truncate", file->path);
	return CODE_OK;
}

static enum code load(struct renewals_file *file, enum code (*each)(void *ctx, struct span record, struct err *err),
		      void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct stat st;
	uint8_t *data;
	ssize_t len;
	size_t at;

	if (fstat(file->fd, &st) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "stat", file->path);
	if (st.st_size > FILE_MAX)
		return damaged(file, FILE_MAX, err);
	data = arena_alloc(arena, (size_t)st.st_size + 1);
	len = file_pread(file->fd, data, (size_t)st.st_size, 0);
	if (len < 0)
		return err_errno(err, CODE_INTERNAL, errno, "read", file->path);
	TRY(check_header(file, data, (size_t)len, err));
	for (at = HEADER; at < (size_t)len;) {
		size_t step;

		if (!is_good(data + at, (size_t)len - at, &step)) {
			TRY(judge_tail(file, data, (size_t)len, at, err));
			break;
		}
		TRY(each(ctx, (struct span){ data + at + HEAD, step - HEAD }, err));
		at += step;
	}
	/* It may be in memory only: written by a process that was killed, or one whose sync failed, after which Linux takes
	 * the pages for clean. So it is written again before it counts. */
	if (!file_pwrite(file->fd, data, at, 0) || fdatasync(file->fd) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "sync", file->path);
	file->len = at;
	return CODE_OK;
}

/* --- writing --- */

/* A new file in its place. */
static enum code put_anew(struct renewals_file *file, const struct buf *content, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *temporary = arena_printf(arena, "%s.tmp", file->path);
	int fd = open(temporary, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	enum code rc = CODE_OK;

	if (fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "open", temporary);
	errno = ENOSPC;
	if (fault_at("renewals.rewrite") || !file_pwrite(fd, content->data, content->len, 0) || fsync(fd) != 0)
		rc = err_errno(err, CODE_INTERNAL, errno, "write", temporary);
	else if (rename(temporary, file->path) != 0)
		rc = err_errno(err, CODE_INTERNAL, errno, "rename", temporary);
	if (rc != CODE_OK) {
		close(fd);
		unlink(temporary);
		return rc;
	}
	if (file->fd >= 0)
		close(file->fd);
	file->fd = fd;
	file->len = content->len;
	file->uncertain = !file_sync_parent(file->path);
	return file->uncertain ? err_errno(err, CODE_INTERNAL, errno, "sync", file->path) : CODE_OK;
}

enum code renewals_file_rewrite(struct renewals_file *file, const struct span *records, size_t n, struct err *err)
{
	OWN_BUF content = { 0 };

	put_header(file, &content);
	for (size_t i = 0; i < n; i++)
		put_record(&content, records[i], content.len); /* renamed only when all of it is synced */
	return put_anew(file, &content, err);
}

enum code renewals_file_append(struct renewals_file *file, const struct span *records, size_t n, struct err *err)
{
	OWN_BUF content = { 0 };

	if (file->uncertain)
		return err_set(err, CODE_UNAVAILABLE,
			       "cannot write to the renewal journal \"%s\": an earlier sync to disk failed",
			       file->path);
	for (size_t i = 0; i < n; i++)
		put_record(&content, records[i], file->len);
	errno = ENOSPC;
	if (fault_at("renewals.write") || !file_pwrite(file->fd, content.data, content.len, file->len)) {
		err_errno(err, CODE_UNAVAILABLE, errno, "write", file->path);
		file->uncertain = ftruncate(file->fd, (off_t)file->len) != 0;
		return CODE_UNAVAILABLE;
	}
	errno = EIO;
	if (fault_at("renewals.sync") || fdatasync(file->fd) != 0) {
		file->uncertain = true;
		return err_errno(err, CODE_UNAVAILABLE, errno, "sync", file->path);
	}
	file->len += content.len;
	return CODE_OK;
}

/* --- the interface --- */

enum code renewals_file_open(const char *path, const char *owner,
			     enum code (*each)(void *ctx, struct span record, struct err *err), void *ctx,
			     struct renewals_file **out, struct err *err)
{
	OWN_STRUCT(renewals_file) file = xcalloc(1, sizeof *file);

	assert(strlen(owner) < OWNER_MAX);
	strcpy(file->owner, owner);
	file->path = xstrdup(path);
	file->fd = open(path, O_RDWR | O_CLOEXEC);
	if (file->fd >= 0)
		TRY(load(file, each, ctx, err));
	else if (errno == ENOENT)
		TRY(renewals_file_rewrite(file, NULL, 0, err));
	else
		return err_errno(err, CODE_INTERNAL, errno, "open", path);
	*out = TAKE(file);
	return CODE_OK;
}

void renewals_file_close(struct renewals_file *file)
{
	if (file == NULL)
		return;
	if (file->fd >= 0)
		close(file->fd);
	free(file->path);
	free(file);
}

uint64_t renewals_file_len(const struct renewals_file *file)
{
	return file->len;
}
