/* SPDX-License-Identifier: Apache-2.0 */
/* `validate` accepts a missing state and missing keys, because a first start has neither. So jobs check those. */
#include "daemon/conditions.h"

#include "base/job.h"
#include "base/offload.h"
#include "daemon/settings_check.h"
#include "preflight/next_start.h"

#include <errno.h>
#include <unistd.h>

enum { DATA_MS = 2000, KEYS_MS = 20 * 1000 };

/* It opens no file, so that a lack of descriptors does not look like a loss. */
static enum code find_data_files(void *arg, struct err *err)
{
	static const char *const names[] = { "node/id", "raft/member", "raft/vote", "raft/log/head", "node/peer.key" };
	const struct server *server = arg;
	size_t n = sizeof names / sizeof *names - !server->config->cluster.enabled;
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < n; i++) {
		const char *path = arena_printf(arena, "%s/%s", server->config->data_dir, names[i]);

		if (access(path, R_OK) != 0)
			return err_errno(err, CODE_DATA_LOSS, errno, "access", path);
	}
	for (int attempt = 0; attempt < 2; attempt++) /* a Raft snapshot can replace the file meanwhile */
		if (access(replica_state_path(server->replica, arena), R_OK) == 0)
			return CODE_OK;
	return err_errno(err, CODE_DATA_LOSS, errno, "access", replica_state_path(server->replica, arena));
}

/* A member continues, because the other members store its writes. */
static enum code check_data(void *arg, struct err *err)
{
	struct server *server = arg;
	enum code rc = offload_call(find_data_files, server, err);

	if (!server->config->cluster.enabled)
		replica_refuse_writes(server->replica, rc != CODE_OK);
	return rc;
}

static enum code check_keys(void *arg, struct err *err)
{
	const struct conditions *conditions = arg;
	const char *path = conditions->server->config->key_manager->file;
	bool restored = false;

	if (conditions->keys->ops->check_stored(conditions->keys, &restored, err) == CODE_DATA_LOSS)
		return CODE_DATA_LOSS; /* JOB_SIGNING reports a key process that is down */
	if (restored) {
		log_warn("The file with this node's CA keys was deleted, and has been written again", KV("path", path));
		job_report(JOB_FILE_RESTORED, path, CODE_NOT_FOUND, "it has this node's CA keys");
	}
	return CODE_OK;
}

static enum code check_start(void *arg, struct err *err)
{
	const struct conditions *conditions = arg;
	Pb__SettingsChecked checked = PB__SETTINGS_CHECKED__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	struct handover handover = reloader_texts(conditions->reloader);

	if (job_has_problem(JOB_RELOAD))
		return CODE_OK; /* one problem is enough */
	handover.purpose = HANDOVER_NEXT_START;
	handover.settings = handover.old_settings;
	return settings_check(conditions->server->config, &handover, arena, &checked, err);
}

void conditions_start(struct conditions *conditions)
{
	struct server *server = conditions->server;

	job_start(loop_self(),
		  &(struct job_plan){ JOB_DATA_FILES, NULL, check_data, server, DATA_MS, .waits_first = true });
	if (server->config->key_manager->file != NULL && conditions->keys->ops->check_stored != NULL)
		job_start(loop_self(), &(struct job_plan){ JOB_KEY_FILE, NULL, check_keys, conditions,
							   job_time_ms(KEYS_MS), .waits_first = true });
	next_start_watch(server->config, check_start, conditions);
}
