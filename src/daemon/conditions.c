/* SPDX-License-Identifier: Apache-2.0 */
/* `validate` accepts a missing state and missing keys, because a first start has neither. So jobs check those. */
#include "daemon/conditions.h"

#include "base/file.h"
#include "base/job.h"
#include "base/offload.h"
#include "daemon/same_server.h"
#include "daemon/settings_check.h"
#include "keys/client.h"
#include "raft/link/peer_key.h"
#include "raft/membership_peek.h"
#include "raft/node.h"
#include "raft/state_files.h"
#include "store/store.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

enum { DATA_MS = 2000, KEYS_MS = 20 * 1000, CONTENTS_MS = 20 * 1000 };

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

static bool has_key_file(const struct conditions *conditions)
{
	return conditions->server->config->key_manager->file != NULL && conditions->keys->ops->check_stored != NULL;
}

static enum code check_keys(void *arg, struct err *err)
{
	const struct conditions *conditions = arg;
	const char *path = conditions->server->config->key_manager->file;
	bool restored = false;

	if (conditions->keys->ops->check_stored(conditions->keys, &restored, err) == CODE_DATA_LOSS)
		return CODE_DATA_LOSS; /* PROBLEM_SIGNING_FAILING reports a key process that is down */
	if (restored) {
		log_warn("The file with this node's CA keys was deleted, and has been written again", KV("path", path));
		job_report(PROBLEM_FILE_RESTORED, path, CODE_NOT_FOUND, "it has this node's CA keys");
	}
	return CODE_OK;
}

/* A member continues if other members store its writes. The remedy needs the key file, so that is written at once. */
static enum code check_data(void *arg, struct err *err)
{
	struct conditions *conditions = arg;
	struct server *server = conditions->server;
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_member *members;
	struct err why = { 0 };
	enum code rc = offload_call(find_data_files, server, err);

	replica_refuse_writes(server->replica, rc != CODE_OK && replica_members(server->replica, arena, &members) <= 1);
	if (rc != CODE_OK && has_key_file(conditions))
		job_report(PROBLEM_KEY_FILE, NULL, check_keys(conditions, &why), why.text);
	return rc;
}

/* Other errors say nothing about a file's content: find_data_files reports a missing file, or descriptors are short. */
static enum code only_damage(enum code rc)
{
	return rc == CODE_DATA_LOSS || rc == CODE_FAILED_PRECONDITION ? rc : CODE_OK;
}

static enum code read_state(void *arg, struct err *err)
{
	const struct server *server = arg;
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = replica_state_path(server->replica, arena);
	enum code rc = store_probe(path, err);

	/* A Raft snapshot can replace the file meanwhile. */
	return strcmp(path, replica_state_path(server->replica, arena)) == 0 ? only_damage(rc) : CODE_OK;
}

static enum code read_node_files(void *arg, struct err *err)
{
	const struct server *server = arg;
	const char *data_dir = server->config->data_dir;
	OWN_STRUCT(arena) arena = arena_new();
	struct membership membership;
	struct span id;

	if (find_data_files(arg, err) != CODE_OK ||
	    file_read(arena_printf(arena, "%s/node/id", data_dir), arena, &id, err) != CODE_OK)
		return CODE_OK;
	if (strncmp((const char *)id.data, server->node, strlen(server->node)) != 0)
		return err_set(err, CODE_DATA_LOSS, "%s/node/id must contain this node's ID, %s", data_dir,
			       server->node);
	if (only_damage(membership_peek(data_dir, arena, &membership, err)) != CODE_OK)
		return err->code = CODE_DATA_LOSS;
	if (!server->config->cluster.enabled)
		return CODE_OK;
	return only_damage(peer_key_check(arena_printf(arena, "%s/node/peer.key", data_dir), err));
}

static enum code check_state(void *server, struct err *err)
{
	return offload_call(read_state, server, err);
}

/* A wrong mode only needs a correction, but a damaged file cannot be repaired. */
static enum code check_node_files(void *server, struct err *err)
{
	enum code rc = offload_call(read_node_files, server, err);

	job_report(PROBLEM_NEXT_START, "because of its peer key", rc == CODE_FAILED_PRECONDITION ? rc : CODE_OK,
		   err->text);
	return rc == CODE_FAILED_PRECONDITION ? CODE_OK : rc;
}

/* A key process that does not answer is another problem. */
static enum code check_approval(void *arg __attribute__((unused)), struct err *err)
{
	return key_process_check_approval(err) == CODE_PERMISSION_DENIED ? err->code : CODE_OK;
}

struct description {
	const struct server *server;
	struct arena *arena;
	struct running *out;
};

static enum code describe(void *arg, struct err *err)
{
	struct description *description = arg;

	return same_server_describe(description->server, description->arena, description->out, err);
}

static enum code check_start(void *arg, struct err *err)
{
	const struct conditions *conditions = arg;
	Pb__SettingsChecked checked = PB__SETTINGS_CHECKED__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	struct handover handover = reloader_texts(conditions->reloader, arena);

	if (job_has_problem(PROBLEM_RELOAD_FAILED))
		return CODE_OK; /* one problem is enough */
	if (job_has_problem(PROBLEM_DATA_LOST) || job_has_problem(PROBLEM_KEY_FILE)) {
		next_start_repeat(); /* after the repair */
		return CODE_OK;
	}
	TRY(offload_call(describe, &(struct description){ conditions->server, arena, &handover.running }, err));
	handover.purpose = HANDOVER_NEXT_START;
	handover.settings = handover.old_settings;
	return settings_check(conditions->server->config, &handover, arena, &checked, err);
}

void conditions_start(struct conditions *conditions)
{
	struct server *server = conditions->server;

	job_start(loop_self(),
		  &(struct job_plan){ PROBLEM_DATA_LOST, NULL, check_data, conditions, DATA_MS, .waits_first = true });
	job_start(loop_self(), &(struct job_plan){ PROBLEM_DATA_LOST, STATE_IS_DAMAGED, check_state, server,
						   job_time_ms(CONTENTS_MS), .waits_first = true });
	job_start(loop_self(), &(struct job_plan){ PROBLEM_DATA_LOST, "in the node's records", check_node_files, server,
						   job_time_ms(CONTENTS_MS), .waits_first = true });
	if (has_key_file(conditions))
		job_start(loop_self(), &(struct job_plan){ PROBLEM_KEY_FILE, NULL, check_keys, conditions,
							   job_time_ms(KEYS_MS), .waits_first = true });
	if (key_process_has_upstream(server->config))
		job_start(loop_self(), &(struct job_plan){ PROBLEM_APPROVAL_MISSING, NULL, check_approval, NULL,
							   job_time_ms(KEYS_MS), .waits_first = true });
	next_start_watch(server->config, check_start, conditions);
}
