/* SPDX-License-Identifier: Apache-2.0 */
/* A request describes a backup, and the monitor derives the file's name. No other file can be reached that way. */
#include "backup/delegate.h"

#include "backup/catalog.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

struct backup_file {
	char cluster_id[64], node[64];
	uint64_t block, revision, epoch;
	int64_t taken_at;
	uint32_t branch;
	uint8_t is_encrypted, is_marker;
};

static bool parse(const struct config *config, const char *key, struct arena *arena, struct catalog_entry *out)
{
	return catalog_parse_key(key, config->trust_domain, arena, out) ||
	       catalog_parse_marker(key, config->trust_domain, arena, out);
}

enum code backup_delegate(const struct config *config, const struct config_backup *block, enum directory_step step,
			  const char *key, int *fd, struct err *err)
{
	struct monitor_message message = { MONITOR_BACKUP_FILE, (int)step };
	struct backup_file file = { .block = (uint64_t)(block - config->backups) };
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog_entry entry;

	if (!parse(config, key, arena, &entry))
		return err_set(err, CODE_INTERNAL, "\"%s\" is not the name of a backup", key);
	snprintf(file.cluster_id, sizeof file.cluster_id, "%s", entry.cluster_id);
	snprintf(file.node, sizeof file.node, "%s", entry.node);
	file.revision = entry.revision;
	file.epoch = entry.epoch;
	file.taken_at = entry.taken_at;
	file.branch = entry.branch;
	file.is_encrypted = entry.encrypted;
	file.is_marker = entry.marker != NULL;
	memcpy(message.data, &file, sizeof file);
	TRY(monitor_call(&message, -1, NULL, err));
	if (fd != NULL && message.n_fds == 0)
		return err_errno(err, CODE_UNAVAILABLE, EMFILE, "open", key);
	if (fd != NULL)
		*fd = message.fds[0];
	return CODE_OK;
}

enum code backup_delegate_handle(const struct config *config, const struct monitor_message *request,
				 struct monitor_message *reply, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog_entry entry;
	struct backup_file file;
	const char *key;
	enum code rc;

	memcpy(&file, request->data, sizeof file);
	file.cluster_id[sizeof file.cluster_id - 1] = file.node[sizeof file.node - 1] = '\0';
	entry = (struct catalog_entry){ .cluster_id = file.cluster_id,
					.node = file.node,
					.taken_at = file.taken_at,
					.revision = file.revision,
					.encrypted = file.is_encrypted != 0,
					.epoch = file.epoch,
					.branch = file.branch };
	key = catalog_key_of(config->trust_domain, entry, file.is_marker != 0, arena);
	if (file.block >= config->n_backups || config->backups[file.block].directory == NULL ||
	    (unsigned)request->number >= DIRECTORY_STEPS || !parse(config, key, arena, &entry))
		return err_set(err, CODE_INVALID_ARGUMENT, "the request does not describe a backup of this server");
	reply->fds[0] = -1;
	rc = directory_perform(&config->backups[file.block], (enum directory_step)request->number, key, reply->fds,
			       err);
	reply->n_fds = reply->fds[0] >= 0;
	return rc;
}
