/* SPDX-License-Identifier: Apache-2.0 */
/* The snapshot is written next to the state first, so that its read transaction does not wait for the destination. */
#include "backup/take.h"

#include "base/fault.h"
#include "base/io_source.h"
#include "base/sum.h"
#include "base/task.h"
#include "server/loaded_config.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { RESERVE_MIB = 1024, MATCH_ATTEMPTS = 3, MATCH_PAUSE_MS = 500, LIST_ATTEMPTS = 4, LIST_PAUSE_MS = 1000 };

enum code backup_recipients(const struct config_backup *block, struct arena *arena, struct age_recipients *out,
			    struct err *err)
{
	struct age_recipient *items = arena_alloc(arena, block->recipients.n * sizeof *items);

	for (size_t i = 0; i < block->recipients.n; i++)
		if (age_recipient_parse(block->recipients.items[i], &items[i], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "backup \"%s\": recipients", block->name);
	*out = (struct age_recipients){ items, block->recipients.n };
	return CODE_OK;
}

/* A full disk would stop the Raft log, so a backup leaves 1 GiB free, or a quarter of a smaller disk. */
static enum code may_continue(const struct capture *c, struct err *err)
{
	uint64_t free_mib, reserve_mib;
	struct statvfs fs;

	if (atomic_load(c->cancelled))
		return err_set(err, CODE_CANCELLED, "the server is shutting down");
	if (statvfs(c->config->data_dir, &fs) != 0)
		return CODE_OK;
	free_mib = (uint64_t)fs.f_bavail * fs.f_frsize >> 20;
	reserve_mib = ((uint64_t)fs.f_blocks * fs.f_frsize >> 20) / 4;
	reserve_mib = (uint64_t)fault_number("backup.reserve_mib",
					     reserve_mib < RESERVE_MIB ? (long)reserve_mib : RESERVE_MIB);
	if (free_mib >= reserve_mib)
		return CODE_OK;
	return err_set(err, CODE_RESOURCE_EXHAUSTED,
		       "the disk of data_dir \"%s\" has %" PRIu64 " MiB free, and a backup must leave %" PRIu64
		       " MiB for the server; free some space or enlarge the disk",
		       c->config->data_dir, free_mib, reserve_mib);
}

/* --- the snapshot and the keys --- */

void capture_done(struct capture *c)
{
	if (c->about.head != NULL)
		close(c->fd);
	c->about.head = NULL;
	key_table_done(&c->keys);
	key_backup_free(TAKE(c->key_process));
}

struct snapshot_guard {
	const struct capture *capture;
	struct err why;
};

static bool snapshot_may_continue(void *ctx)
{
	struct snapshot_guard *guard = ctx;

	return may_continue(guard->capture, &guard->why) == CODE_OK;
}

static enum code take_snapshot(struct capture *c, const struct server *server, struct snapshot_authorities *authorities,
			       struct err *err)
{
	const struct snapshot_taker taker = { .software = VERSION,
					      .taken_at = replica_now_ms(server->replica) / 1000,
					      .config = server_loaded(server, c->arena) };
	struct snapshot_guard guard = { c };
	struct snapshot_about about;
	const char *path;
	enum code rc;

	TRY(may_continue(c, err));
	rc = replica_snapshot(server->replica, &taker, snapshot_may_continue, &guard, c->arena, &path, &about, err);
	if (rc != CODE_OK && guard.why.code != CODE_OK)
		return err_set(err, guard.why.code, "%s", guard.why.text);
	TRY(rc);
	rc = validity_read(path, c->arena, authorities, err);
	c->fd = rc == CODE_OK ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	if (rc == CODE_OK && c->fd < 0)
		rc = err_errno(err, CODE_INTERNAL, errno, "open", path);
	unlink(path);
	if (rc == CODE_OK)
		c->about = about;
	return rc;
}

static struct strings member_names(const struct snapshot_authorities *authorities, struct arena *arena)
{
	struct strings names = { arena_alloc(arena, authorities->n_members * sizeof *names.items), 0 };

	for (size_t i = 0; i < authorities->n_members; i++)
		if (!authorities->members[i]->removed)
			names.items[names.n++] = authorities->members[i]->name;
	return names;
}

/* Only a recovery or a restore marks members as lost, and each survivor marks the others. */
static uint32_t branch_of(const struct snapshot_authorities *authorities)
{
	uint64_t sum = 0;

	for (size_t i = 0; i < authorities->n_members; i++) {
		const char *node_id = authorities->members[i]->node_id;

		if (authorities->members[i]->lost)
			sum = sum_add(sum, node_id, strlen(node_id));
	}
	return (uint32_t)sum;
}

static enum code copy_in_key_process(struct capture *c, struct err *err)
{
	struct age_recipients recipients;

	TRY(backup_recipients(c->block, c->arena, &recipients, err));
	return key_backup_begin(recipients, &c->key_process, &c->keys, err);
}

enum code capture_take(struct capture *c, const struct server *server, struct key_manager *keys, struct err *err)
{
	bool in_key_process = key_process_backs_up(c->config);
	bool copies_keys = c->block->include_keys && (in_key_process || keys->ops->copy_keys != NULL);

	/* A rotation between the two steps can replace a key that the snapshot still needs. */
	for (unsigned attempt = 1;; attempt++) {
		struct snapshot_authorities authorities = { 0 };

		TRY(take_snapshot(c, server, &authorities, err));
		c->validity = validity_of(&authorities, server->node);
		c->members = member_names(&authorities, c->arena);
		c->branch = branch_of(&authorities);
		if (!copies_keys)
			return CODE_OK;
		if (in_key_process)
			TRY(copy_in_key_process(c, err));
		else
			keys->ops->copy_keys(keys, &c->keys);
		c->has_keys = c->keys.n > 0;
		/* With an HSM, the copy has only the keys that the node still takes from a file. */
		if (!c->config->key_manager->is_local ||
		    validity_check_keys(&authorities, server->node, &c->keys, err) == CODE_OK)
			return CODE_OK;
		capture_done(c);
		if (attempt == MATCH_ATTEMPTS || task_sleep(MATCH_PAUSE_MS) != CODE_OK)
			return err_wrap(
				err, CODE_FAILED_PRECONDITION,
				"this node's keys do not match its authorities; the node needs a leader to prepare "
				"new ones");
	}
}

/* --- the file --- */

struct guarded_upload {
	const struct capture *capture;
	struct upload *upload;
};

static enum code write_guarded(void *ctx, struct span bytes, struct err *err)
{
	const struct guarded_upload *to = ctx;

	TRY(may_continue(to->capture, err));
	if (fault_at("backup.write"))
		return err_errno(err, CODE_RESOURCE_EXHAUSTED, ENOSPC, "write", "the backup");
	return upload_write(to->upload, bytes, err);
}

static enum code write_archive(const struct capture *c, struct storage *storage, const char *key,
			       struct archive_sum *sum, struct err *err)
{
	struct io_file snapshot = { c->fd, "the temporary snapshot file" };
	const struct archive_content content = { io_from_file(&snapshot),       &c->about,
						 c->has_keys ? &c->keys : NULL, c->config->key_manager->name,
						 c->validity.usable_until_s,    c->key_process };
	struct guarded_upload to = { c };
	OWN_STRUCT(upload) upload = NULL;
	struct age_recipients recipients;

	TRY(backup_recipients(c->block, c->arena, &recipients, err));
	TRY(upload_begin(storage, key, &upload, err));
	to.upload = upload;
	TRY(archive_write(&content, recipients, (struct io_writer){ write_guarded, &to }, sum, err));
	return upload_commit(upload, err);
}

/* Every restore from the destination begins with a listing. Some services list a new object only after a delay. */
static enum code await_listing(const struct capture *c, struct storage *storage, const struct catalog_entry *entry,
			       struct catalog *out, struct err *err)
{
	for (unsigned attempt = 1;; attempt++) {
		TRY(catalog_list(storage, c->config->trust_domain, entry->cluster_id, c->arena, out, err));
		if (catalog_find(out, entry->key) != NULL)
			return CODE_OK;
		if (attempt == LIST_ATTEMPTS ||
		    task_sleep(fault_number("backup.list_pause_ms", LIST_PAUSE_MS)) != CODE_OK)
			return err_set(
				err, CODE_FAILED_PRECONDITION, "the listing of %s lacks the file; check %s",
				storage_location(c->block, "", c->arena),
				c->block->s3 != NULL
					? "that s3.endpoint has no bucket name, and that no proxy caches listings"
					: "the file system, and that no other program moves the backups");
	}
}

enum code capture_store(const struct capture *c, struct storage *storage, const struct catalog_entry *entry,
			struct archive_sum *sum, const char **warning, struct err *err)
{
	struct catalog catalog;

	if (entry->epoch > 1)
		TRY(catalog_mark(storage, entry, err));
	TRY(write_archive(c, storage, entry->key, sum, err));
	if (await_listing(c, storage, entry, &catalog, err) != CODE_OK)
		return err_wrap(err, err->code, "%s was written and is kept, but a restore cannot find it",
				strrchr(entry->key, '/') + 1);
	for (size_t i = catalog.n; i-- > 0;) {
		if (catalog_history_of(&catalog.entries[i], entry) != HISTORY_RIVAL)
			continue;
		*warning = arena_printf(
			c->arena,
			"`latest` does not choose this node's backups, because %s is from a recovery without "
			"this node; stop the cluster that you have discarded, and move its backups elsewhere",
			catalog_describe(&catalog.entries[i], c->arena));
		/* Without a marker, `latest` could not rule out that this backup is from the newer epoch. */
		return entry->epoch == 1 ? catalog_mark(storage, entry, err) : CODE_OK;
	}
	return CODE_OK;
}
