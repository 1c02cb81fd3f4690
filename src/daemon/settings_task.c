/* SPDX-License-Identifier: Apache-2.0 */
/* Two jobs follow the stored settings: this one applies the live keys, and that of rollout_task.c restarts the node for
 * the others. They are separate because a check before a restart can take a minute. */
#include "daemon/settings_inside.h"

#include "authority/upstream.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/reason.h"
#include "ca/key_manager.h"
#include "config/settings_effect.h"
#include "proto/pb.h"
#include "raft/settings_reports.h"
#include "server/compared_settings.h"
#include "server/loaded_config.h"
#include "store/author.h"

#include <string.h>

enum { POLL_MS = 200, CONFIRM_MS = 10 * 1000, PROPOSE_MS = 60 * 1000 };

static bool is_pending(void *arg)
{
	struct settings_task *task = arg;

	return !task->sync.is_confirmed || settings_sync_is_due(&task->sync) || rollout_holds_service(task);
}

struct settings_task *settings_task_new(struct server *server, struct reloader *reloader,
					const struct handover *received, struct wait *stop, struct arena *arena)
{
	struct settings_task *task = arena_zalloc(arena, sizeof *task);
	const char *saved = received->file == NULL ? server->config->settings : received->old_settings;

	task->server = task->sync.server = server;
	task->reloader = task->sync.reloader = reloader;
	task->received = received;
	task->stop = stop;
	task->arena = arena;
	task->checker = (struct settings_checker){ settings_handle, is_pending, task };
	task->sync.is_trial = received->old_settings != NULL;
	task->sync.saved = saved != NULL ? xstrdup(saved) : NULL;
	condition_init(&task->synced);
	server->settings_checker = &task->checker;
	return task;
}

/* --- the report --- */

static void describe_progress(const struct settings_task *task, Pb__SettingsReport *report)
{
	const struct settings_sync *sync = &task->sync;
	bool is_behind = task->change != sync->change && !sync->is_trial; /* the rollout's job may be busy */

	report->phase = is_behind ? ROLLOUT_CHECKING : task->rollout.phase;
	report->ticket = task->rollout.ticket;
	report->accepted = task->rollout.record.accepted;
	report->serves = availability_serves(task->server->availability);
	report->restarts = report->ticket != 0 || sync->is_trial;
	report->started = settings_restart_checksum(sync->saved ?: task->server->config->settings);
	if (sync->stored != NULL && sync->change == 0 && sync->failure.code == CODE_OK && !report->restarts) {
		report->applied = sync->checksum;
		return;
	}
	report->pending = sync->checksum;
	report->failed = sync->failure.code != CODE_OK || report->phase == ROLLOUT_FAILED;
	report->reason = is_behind ? "it is checking them" : task->reason;
	if (sync->failure.code != CODE_OK)
		report->reason = sync->failure.text;
	report->blocked = task->is_blocked && !is_behind;
	report->next_roots = is_behind ? "" : task->next_roots;
}

void settings_publish(struct settings_task *task)
{
	const struct config *config = task->server->config;
	OWN_STRUCT(arena) arena = arena_new();
	const struct settings compared = compared_settings(task->server, arena);
	Pb__SettingsReport report = PB__SETTINGS_REPORT__INIT;
	OWN_BUF bytes = { 0 };

	describe_progress(task, &report);
	report.upstream_roots = task->roots;
	report.upstream = config->upstream != NULL ? config->upstream->name : "";
	report.key_manager = config->key_manager->name;
	report.overridden = task->sync.overridden.items;
	report.n_overridden = task->sync.overridden.n;
	report.takes_backups = config->n_backups > 0;
	report.compared = arena_alloc(arena, compared.n * sizeof *report.compared);
	for (size_t i = 0; i < compared.n; i++)
		report.compared[report.n_compared++] = (uint32_t)settings_checksum(compared.items[i].value);
	pb_encode(&report, &bytes);
	settings_reports_set_own(task->server->replica, buf_span(&bytes));
}

/* --- the live keys --- */

enum code settings_sync_now(struct settings_task *task, struct err *err)
{
	const struct settings_sync *sync = &task->sync;
	enum code rc;

	while (task->is_syncing)
		TRY(condition_wait(&task->synced, INT64_MAX));
	task->is_syncing = true;
	rc = settings_sync_pass(&task->sync, err);
	task->is_syncing = false;
	condition_wake(&task->synced);
	if (sync->stored != NULL && sync->saved != NULL &&
	    (sync->failure.code == CODE_OK || strcmp(sync->saved, sync->loaded->settings) == 0))
		task->saved_checksum = sync->checksum;
	if (sync->failure.code != CODE_OK)
		log_error(SETTINGS_FAILED, SUBSYSTEM, KV("error", sync->failure.text));
	else if (sync->stored != NULL && sync->stored[0] != '\0' && sync->change == 0 && !sync->is_trial)
		log_info("Using the shared settings", SUBSYSTEM);
	settings_publish(task);
	return rc;
}

static enum code follow(void *arg, struct err *err)
{
	struct settings_task *task = arg;

	if (!task->sync.is_confirmed)
		task->sync.is_confirmed =
			replica_barrier(task->server->replica, clock_mono_ms() + CONFIRM_MS, NULL) == CODE_OK;
	return settings_sync_is_due(&task->sync) ? settings_sync_now(task, err) : CODE_OK;
}

/* --- the start and the end --- */

static enum code store_first_settings(const struct settings_task *task, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__SettingsSet set = PB__SETTINGS_SET__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct replica_member *members;
	const char *stored = NULL;
	Pb__Outcome *outcome;

	TRY(settings_read_stored(task->sync.reader, arena, &stored, err));
	set.text = task->server->config->settings;
	if (stored != NULL || set.text[0] == '\0' || replica_members(task->server->replica, arena, &members) > 1)
		return CODE_OK;
	command.kind_case = PB__COMMAND__KIND_SETTINGS_SET;
	command.settings_set = &set;
	command.author = (Pb__Author *)AUTHOR_CLUSTER("the settings of the first node");
	return propose(task->server->replica, &command, clock_mono_ms() + PROPOSE_MS, arena, &outcome, err);
}

enum code settings_task_prepare(struct settings_task *task, struct err *err)
{
	TRY(replica_reader(task->server->replica, &task->sync.reader, err));
	TRY(store_first_settings(task, err));
	rollout_load(task);
	return task->server->config->cluster.enabled ? settings_sync_now(task, err) : follow(task, err);
}

void settings_task_start(struct settings_task *task)
{
	job_start(loop_self(), &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "apply the shared settings", follow,
						   task, POLL_MS });
	rollout_start(task);
}

void settings_plan_restart(struct settings_task *task, const char *settings, const char *fallback)
{
	task->next = reloader_texts(task->reloader, task->arena);
	task->next.settings = arena_strdup(task->arena, settings);
	task->next.old_settings = fallback;
}

static void plan_fallback(struct settings_task *task, const char *cause)
{
	log_error("Failed to start with the new shared settings; using the previous ones", SUBSYSTEM,
		  KV("error", cause));
	settings_plan_restart(task, task->sync.saved, NULL);
	task->next.failure = arena_printf(task->arena, "it failed to start with them: %s", cause);
}

/* The settings are chosen only now, because they can change while the node drains. */
const struct handover *settings_task_handover(struct settings_task *task, const struct err *failure)
{
	const struct settings_sync *sync = &task->sync;
	const char *loaded = server_loaded(task->server, task->arena)->settings;
	bool is_restarting = task->rollout.phase == ROLLOUT_RESTARTING;

	if (task->next.file != NULL)
		return &task->next;
	if (sync->is_trial && (failure != NULL || task->falls_back))
		plan_fallback(task, failure != NULL ? failure->text : "it did not become ready in time");
	else if (is_restarting && sync->change == task->rollout.record.tried && sync->failure.code == CODE_OK)
		settings_plan_restart(task, sync->wanted, loaded);
	else if (is_restarting ||
		 (failure != NULL && failure->code == CODE_ABORTED && failure->reason == REASON_RETIRED))
		settings_plan_restart(task, loaded, NULL); /* see pod_settle */
	return task->next.file != NULL ? &task->next : NULL;
}

void settings_task_free(struct settings_task *task)
{
	settings_sync_done(&task->sync);
}
