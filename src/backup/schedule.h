/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_SCHEDULE_H
#define BACKUP_SCHEDULE_H

#include "backup/archive.h"
#include "ca/key_manager.h"
#include "config/backup.h"
#include "server/server.h"

/* Takes the backups that the configuration asks for. Each node backs up its own replica and its own keys, so a backup
 * needs no leader, and no private key leaves the node unencrypted. Each backup block has a thread of its own, so a hung
 * destination delays neither the server nor another block. */
struct backups;

enum { BACKUP_TEXT_MAX = 512 };

/* The state of one backup block on this node. Times are Unix seconds. */
struct backup_status {
	const char *name;
	int64_t interval_s;
	/* The newest verified backup, which is remembered across restarts. taken_at_s is 0 if there is none. */
	int64_t taken_at_s, usable_until_s, expires_s; /* backup/validity.h */
	uint64_t revision;
	struct archive_sum sum;
	char location[BACKUP_TEXT_MAX];
	bool has_keys, upstream;
	bool lacks_keys; /* the backup cannot restore the trust domain without the node's own disk or memory */
	uint64_t failures;             /* since the start */
	char problem[BACKUP_TEXT_MAX]; /* why the last attempt failed, was skipped or hangs; "": it succeeded */
	char warning[BACKUP_TEXT_MAX]; /* what needs attention although the newest backup is verified, or "" */
};

/* *out is NULL if there is no backup block, and the other functions accept that. `keys` must outlive the result. */
enum code backups_new(struct server *server, struct key_manager *keys, struct backups **out, struct err *err);
void backups_start(struct backups *backups); /* after rotation_init */
/* Cancels the running backups, and waits a few seconds for their threads. Outside of a loop, before replica_stop.
 * False: a thread hangs in its destination. That thread no longer uses the server, but the configuration must stay
 * allocated and the process must leave with _exit. */
bool backups_close(struct backups *backups);

/* Returns the number of blocks. From any thread, without waiting. */
size_t backups_status(struct backups *backups, struct arena *arena, struct backup_status **out);

/* Starts a backup for that block, from a task. The same task must pass the result to backup_request_finish. */
struct backup_request *backups_request(struct backups *backups, const struct config_backup *block);
/* Waits until the backup is verified, and frees the request. The backup continues after the deadline. */
enum code backup_request_finish(struct backup_request *request, int64_t deadline_ms, struct backup_status *out,
				struct err *err);

#endif
