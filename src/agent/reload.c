/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the agent's configuration file again, on a worker thread: for SIGHUP, and to check the next start. */
#include "agent/reload.h"

#include "agent/checks.h"
#include "agent/sync/one_shot.h"
#include "base/hangup.h"
#include "base/offload.h"
#include "base/task.h"
#include "config/agent.h"
#include "config/reload.h"
#include "plugin_host/process.h"
#include "preflight/next_start.h"

#include <string.h>
#include <unistd.h>

static const char *reloadable[] = { "agent.log_level", NULL };

struct reload {
	const struct agent_reloader *reloader;
	struct arena *arena;
	struct config config;
	struct config_notes notes, plugin_notes;
	struct strings pending;
};

static enum code load(void *arg, struct err *err)
{
	struct reload *reload = arg;
	const struct config *running = reload->reloader->running;
	int fd;

	TRY(config_reload_open(running->path, &fd, err)); /* a pipe would block the next step */
	close(fd);
	TRY(config_load_agent(&reload->reloader->flags, reload->arena, &reload->config, &reload->notes, err));
	TRY(config_plugins(&reload->config, reload->arena, &reload->plugin_notes, err));
	reload->pending = config_changed_keys(running->tree, reload->config.tree, reloadable, reload->arena);
	return CODE_OK;
}

static void on_hangup(void *arg)
{
	struct agent_reloader *reloader = arg;
	OWN_STRUCT(arena) arena = arena_new();
	struct reload *reload = arena_zalloc(arena, sizeof *reload);
	struct err err = { 0 };
	enum code rc;
	bool changed;

	reload->reloader = reloader;
	reload->arena = arena;
	rc = offload_call(load, reload, &err);
	config_notes_log(&reload->notes);
	config_notes_log(&reload->plugin_notes);
	if (rc != CODE_OK) {
		config_reload_log_failure(&err);
		return;
	}
	changed = config_reload_log_level(*reloader->level, reload->config.log.level);
	*reloader->level = reload->config.log.level;
	config_reload_log_success(reload->config.path, (struct strings){ reloadable, changed }, reload->pending, arena);
}

/* An agent that can attest again gets its identity back. Any other agent needs the stored SVID and its key. */
static enum code check_identity(const struct config *running, const struct config *next, struct arena *arena,
				struct err *err)
{
	const struct running self = next_start_describe(running, arena);
	const char *keys = running->agent->keys_path, *next_keys = next->agent->keys_path;
	struct stored_identity identity = agent_stored_identity(running->data_dir, keys, arena);

	TRY(next_start_compare(&self, next, err));
	if (identity.spiffe_id == NULL || identity.can_reattest)
		return CODE_OK;
	if (!next_start_keeps_data_dir(&self, next))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "data_dir is now %s, but the agent's identity is in %s; change it back, or stop the "
			       "agent and move the directory before the next start",
			       next->data_dir, running->data_dir);
	if (strcmp(keys, next_keys ?: "") != 0 &&
	    agent_stored_identity(next->data_dir, next_keys, arena).spiffe_id == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the configured KeyManager lacks the agent's key, which is in %s; change it back, or "
			       "stop the agent and move the file before the next start",
			       keys);
	return CODE_OK;
}

static enum code load_and_check(void *arg, struct err *err)
{
	struct reload *reload = arg;
	struct preflight preflight = { PREFLIGHT_SERVICE, &reload->config, reload->arena };

	TRY(load(reload, err));
	TRY(check_identity(reload->reloader->running, &reload->config, reload->arena, err));
	TRY(agent_checks_run_files(&preflight, err));
	for (const struct preflight_warning *at = preflight.warnings; at != NULL; at = at->next)
		if (at->impact == PREFLIGHT_ATTESTATION)
			return err_set(err, CODE_FAILED_PRECONDITION, "%s", at->text);
	return CODE_OK;
}

static enum code check_next_start(void *reloader, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct reload *reload = arena_zalloc(arena, sizeof *reload);

	reload->reloader = reloader;
	reload->arena = arena;
	TRY(offload_call(load_and_check, reload, err));
	for (size_t i = 0; i < reload->config.n_plugins; i++) {
		const struct config_plugin *plugin = &reload->config.plugins[i];

		if (plugin->enabled && plugin->cmd != NULL && plugin->checksum != NULL &&
		    process_check_sum(plugin->cmd, plugin->checksum, err) != CODE_OK)
			return err_wrap(err, err->code, "plugin \"%s\"", plugin->name);
	}
	return CODE_OK;
}

static void serve_hangups(void *reloader)
{
	hangup_serve(on_hangup, reloader);
}

void agent_reloader_start(struct agent_reloader *reloader, const struct config *running, enum log_level *level)
{
	reloader->running = running;
	reloader->level = level;
	task_spawn(loop_self(), "reload on SIGHUP", serve_hangups, reloader);
	next_start_watch(running, check_next_start, reloader);
}
