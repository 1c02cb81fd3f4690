/* SPDX-License-Identifier: Apache-2.0 */
/* The file is a log of the cache's changes, each after its length and checksum. A truncated end is a change that no
 * caller has seen. Any other damage might hide a deletion, so the whole file is then discarded. The file is rewritten
 * when its size has doubled, and when it holds the keys or tokens of a deleted entry. */
#include "agent/cache/kept.h"

#include "base/blocking.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/sum.h"
#include "base/systemd.h"
#include "base/task.h"
#include "ca/der.h"
#include "proto/pb.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SLACK = 256 << 10, AGAIN_MS = 50 * 1000 };
enum { PURGE_BYTES_PER_MS = 2048 }; /* limits the CPU time for rewrites while many entries are deleted */
#define FILE_NAME "cache"
#define NEW_NAME "cache.new"

struct kept {
	struct buf folder, owner;
	FILE *file; /* NULL: it is to be written anew */
	size_t len, whole_len;
	int64_t again_ms;
	bool needs_purge, is_rewriting;
	int64_t next_purge_ms;
};

struct head {
	uint32_t len, sum;
};

/* Anybody can make a folder in /dev/shm before we do. */
static int open_folder(struct kept *kept)
{
	BLOCKING_ALLOWED; /* the folder is in memory */
	struct stat st;
	int fd;

	if (mkdir(buf_text(&kept->folder), 0700) != 0 && errno != EEXIST)
		return -1;
	fd = open(buf_text(&kept->folder), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0 || (fstat(fd, &st) == 0 && st.st_uid == geteuid() && (st.st_mode & 0007) == 0 && fchmod(fd, 0700) == 0))
		return fd;
	close(fd);
	errno = EACCES;
	return -1;
}

/* --- writing --- */

static void note(struct kept *kept, const Pb__Kept *message)
{
	OWN_BUF bytes = { 0 };
	struct head head;

	if (kept == NULL || kept->file == NULL)
		return;
	pb_encode(message, &bytes);
	head = (struct head){ (uint32_t)bytes.len, (uint32_t)sum_add(0, bytes.data, bytes.len) };
	kept->len += fwrite(&head, 1, sizeof head, kept->file);
	kept->len += fwrite(buf_text(&bytes), 1, bytes.len, kept->file);
	explicit_bzero(bytes.data, bytes.len);
}

#define NOTE(kept, field, value)                                                                                       \
	do {                                                                                                           \
		Pb__Kept message = PB__KEPT__INIT;                                                                     \
		message.field = (value);                                                                               \
		note(kept, &message);                                                                                  \
	} while (0)

void kept_entry(struct kept *kept, const struct record *record)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Kept message = PB__KEPT__INIT;

	if (kept == NULL || kept->file == NULL)
		return;
	message.entry = record_entry(record, arena);
	message.entry_number = record->number;
	note(kept, &message);
}

void kept_svid(struct kept *kept, const struct record *record)
{
	Pb__KeptSvid svid = PB__KEPT_SVID__INIT;

	svid.entry_id = record->id;
	if (record->svid != NULL) {
		svid.chain = pb_bytes(record->svid->chain);
		svid.key = pb_bytes(record->svid->key);
		svid.not_after = record->svid->not_after_s;
		svid.renew_at = record->svid->renew_at_s;
	}
	NOTE(kept, svid, &svid);
}

void kept_bundle(struct kept *kept, const struct bundle *bundle)
{
	NOTE(kept, bundle, (Pb__Bundle *)bundle->message);
}

void kept_jwt(struct kept *kept, const struct jwt *from)
{
	Pb__KeptJwt jwt = PB__KEPT_JWT__INIT;

	jwt.key = pb_bytes((struct span){ from->key, JWT_KEY_LEN });
	jwt.token = from->token;
	jwt.issued_at = from->issued_at_s;
	jwt.not_after = from->not_after_s;
	jwt.renew_at = from->renew_at_s;
	jwt.entry_sum = from->entry_sum;
	NOTE(kept, jwt, &jwt);
}

void kept_gone(struct kept *kept, const char *entry_id, const char *bundle)
{
	Pb__Kept message = PB__KEPT__INIT;

	message.gone_entry = entry_id;
	message.gone_bundle = bundle;
	note(kept, &message);
}

void kept_purge(struct kept *kept)
{
	if (kept != NULL)
		kept->needs_purge = true;
}

int64_t kept_purge_due_ms(const struct cache *cache)
{
	const struct kept *kept = cache->kept;

	if (kept == NULL || !cache->is_known || !kept->needs_purge)
		return INT64_MAX;
	return kept->next_purge_ms > kept->again_ms ? kept->next_purge_ms : kept->again_ms;
}

static void close_file(struct kept *kept)
{
	if (kept->file != NULL)
		fclose(TAKE(kept->file));
}

static void remove_files(struct kept *kept)
{
	BLOCKING_ALLOWED; /* the folder is in memory */
	int folder = open_folder(kept);

	close_file(kept);
	if (folder < 0)
		return;
	unlinkat(folder, FILE_NAME, 0);
	unlinkat(folder, NEW_NAME, 0);
	close(folder);
	rmdir(buf_text(&kept->folder));
}

static bool begin_file(struct cache *cache, int folder)
{
	BLOCKING_ALLOWED; /* the folder is in memory */
	struct kept *kept = cache->kept;
	int fd;

	close_file(kept);
	fd = openat(folder, NEW_NAME, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	kept->file = fd < 0 ? NULL : fdopen(fd, "w");
	if (kept->file == NULL)
		return false;
	kept->len = 0;
	NOTE(kept, owner, pb_bytes(buf_span(&kept->owner)));
	for (const struct bundle *bundle = cache->bundles; bundle != NULL; bundle = bundle->next)
		kept_bundle(kept, bundle);
	for (const struct record *record = cache->departed; record != NULL; record = record->next_by_id) {
		kept_entry(kept, record);
		kept_gone(kept, record->id, "");
	}
	return true;
}

/* The old file is complete, and stays until the rename. Between the steps, other tasks can only add tokens. */
static bool write_anew(struct cache *cache, int folder, bool in_steps)
{
	struct kept *kept = cache->kept;
	size_t bucket, n = 0;

	if (!begin_file(cache, folder))
		return false;
	CACHE_FOR (record, bucket, cache) {
		kept_entry(kept, record);
		if (record_svid(record) != NULL)
			kept_svid(kept, record);
		if (in_steps && ++n % RECORDS_PER_TURN == 0)
			task_sleep(1);
	}
	BLOCKING_ALLOWED;

	LIST_FOR (item, &cache->jwts)
		kept_jwt(kept, LIST_ITEM(item, struct jwt, link));
	kept->whole_len = kept->len;
	return fflush(kept->file) == 0 && !ferror(kept->file) && renameat(folder, NEW_NAME, folder, FILE_NAME) == 0;
}

/* logind empties /dev/shm of a user who logs out. */
static bool goes_on(struct kept *kept)
{
	BLOCKING_ALLOWED; /* the folder is in memory */
	struct stat st;

	return kept->file != NULL && kept->len < 2 * kept->whole_len + SLACK && fflush(kept->file) == 0 && !ferror(kept->file) &&
	       fstat(fileno(kept->file), &st) == 0 && st.st_nlink > 0;
}

static void flush(struct cache *cache, bool in_steps)
{
	struct kept *kept = cache->kept;
	struct err result;
	int folder;

	if (kept == NULL || !cache->is_known || kept->is_rewriting || clock_mono_ms() < kept->again_ms ||
	    (clock_mono_ms() < kept_purge_due_ms(cache) && goes_on(kept)))
		return;
	kept->needs_purge = false; /* first, because another task can ask for the next purge meanwhile */
	kept->is_rewriting = true;
	folder = open_folder(kept);
	result.code = CODE_OK;
	if (folder < 0 || !write_anew(cache, folder, in_steps)) {
		err_errno(&result, CODE_UNAVAILABLE, errno, "write in", buf_text(&kept->folder));
		if (!job_has_problem(PROBLEM_CACHE_NOT_SAVED))
			log_warn("Failed to save the SVID cache; after a restart, the agent has no SVIDs until it "
				 "reaches a server. Set RUNTIME_DIRECTORY to a writable directory on a memory file "
				 "system",
				 KV("path", buf_text(&kept->folder)), KV("error", result.text));
		remove_files(kept);
		kept->again_ms = clock_mono_ms() + job_time_ms(AGAIN_MS);
	}
	job_report(PROBLEM_CACHE_NOT_SAVED, NULL, result.code, result.text);
	if (folder >= 0)
		close(folder);
	kept->is_rewriting = false;
	kept->next_purge_ms = clock_mono_ms() + (int64_t)(kept->whole_len / PURGE_BYTES_PER_MS);
}

void kept_flush(struct cache *cache)
{
	flush(cache, false);
}

void kept_flush_in_steps(struct cache *cache)
{
	flush(cache, true);
}

void kept_purge_now(struct cache *cache)
{
	if (kept_purge_due_ms(cache) == INT64_MAX)
		return;
	cache->kept->next_purge_ms = 0;
	kept_flush(cache);
}

void kept_set_owner(struct cache *cache, struct span owner)
{
	if (cache->kept == NULL)
		return;
	cache->kept->owner.len = 0;
	buf_append(&cache->kept->owner, owner.data, owner.len);
	NOTE(cache->kept, owner, pb_bytes(owner));
	kept_flush(cache);
}

/* --- reading --- */

static void take(struct cache *cache, const Pb__Kept *message)
{
	const Pb__KeptSvid *svid = message->svid;
	struct record *record = cache_find(cache, svid != NULL ? svid->entry_id : message->gone_entry);

	if (message->bundle != NULL)
		cache_put_bundle(cache, message->bundle);
	else if (message->entry != NULL)
		cache_put(cache, message->entry, message->entry_number);
	else if (message->jwt != NULL && message->jwt->key.len == JWT_KEY_LEN)
		cache_put_jwt(cache, message->jwt);
	else if (message->gone_bundle[0] != '\0')
		cache_remove_bundle(cache, message->gone_bundle);
	else if (record != NULL && svid == NULL)
		cache_remove(cache, record);
	else if (record != NULL && (svid->chain.len == 0 || svid->key.len == 0))
		cache_set_svid(cache, record, NULL);
	else if (record != NULL)
		cache_set_svid(
			cache, record,
			&(struct svid){ 0, svid->not_after, svid->renew_at, pb_span(svid->chain), pb_span(svid->key) });
}

/* A record that seems to be truncated has a damaged length instead if a prefix of the bytes matches its checksum. */
static bool has_complete_prefix(const uint8_t *bytes, size_t len, uint32_t checksum)
{
	const uint64_t basis = sum_add(0, NULL, 0); /* which each call of sum_add mixes in again */
	uint64_t sum = basis;

	for (size_t i = 0; i < len && (uint32_t)sum != checksum; i++)
		sum = sum_add(sum ^ basis, &bytes[i], 1);
	return (uint32_t)sum == checksum;
}

/* -> whether it is sound, and that owner's. */
static bool read_notes(struct cache *cache, FILE *file, struct span owner)
{
	OWN_BUF bytes = { 0 };
	bool is_ours = false;
	struct head head;

	while (fread(&head, sizeof head, 1, file) == 1) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__Kept *message;

		if (head.len > 2 * LIMIT_MESSAGE)
			return false;
		bytes.len = 0;
		buf_reserve(&bytes, head.len + 1);
		bytes.len = fread(bytes.data, 1, head.len, file);
		if (bytes.len < head.len)
			return is_ours && !ferror(file) && !has_complete_prefix(bytes.data, bytes.len, head.sum);
		if (head.sum != (uint32_t)sum_add(0, bytes.data, head.len) ||
		    pb_parse(&pb__kept__descriptor, (struct span){ bytes.data, head.len }, arena, (void **)&message, NULL) != CODE_OK)
			return false;
		is_ours |= message->owner.len > 0 && span_is(owner, message->owner.data, message->owner.len);
		take(cache, message);
	}
	return is_ours && !ferror(file);
}

const char *kept_base_directory(struct arena *arena)
{
	return systemd_runtime_directory(arena) ?: "/dev/shm";
}

void kept_open(struct cache *cache, const char *data_dir, struct span owner)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct kept *kept = xcalloc(1, sizeof *kept);
	char *whole = realpath(data_dir, NULL);
	FILE *file;
	int folder;

	buf_printf(&kept->folder, "%s/" NAME "-agent-%u-%016" PRIx64, kept_base_directory(arena), (unsigned)geteuid(),
		   sum_add(0, whole, whole != NULL ? strlen(whole) : 0));
	free(whole);
	buf_append(&kept->owner, owner.data, owner.len);
	folder = open_folder(kept);
	file = folder < 0 ? NULL : fdopen(openat(folder, FILE_NAME, O_RDONLY | O_NOFOLLOW | O_CLOEXEC), "r");
	cache->is_known = file != NULL && read_notes(cache, file, owner);
	if (file != NULL)
		fclose(file);
	if (folder >= 0)
		close(folder);
	if (!cache->is_known) {
		cache_clear(cache);
		remove_files(kept);
	}
	kept->needs_purge = true; /* the previous process may have exited before a purge */
	cache->kept = kept;
}

void kept_close(struct cache *cache)
{
	if (cache->kept == NULL)
		return;
	close_file(cache->kept);
	buf_done(&cache->kept->folder);
	buf_done(&cache->kept->owner);
	free(TAKE(cache->kept));
}

void kept_delete(struct cache *cache)
{
	if (cache->kept != NULL)
		remove_files(cache->kept);
	kept_close(cache);
}
