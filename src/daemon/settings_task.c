/* SPDX-License-Identifier: Apache-2.0 */
/* New settings pass through these steps:
 *
 *   check -> reload -> wait for this node's turn -> restart -> save
 *                  \-> save, if the reload has applied them all
 *
 * The data directory gets only settings with which this node has run, or with which it is about to join. So after a
 * crash or a failed start, the node comes back with settings that work. */
#include "daemon/settings_task.h"

#include "authority/upstream.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/reason.h"
#include "daemon/settings_check.h"
#include "keys/client.h"
#include "proto/pb.h"
#include "raft/departure.h"
#include "raft/settings_reports.h"
#include "server/compared_settings.h"
#include "server/settings_report.h"
#include "store/author.h"
#include "store/shared_settings.h"

#include <string.h>

#define SUBSYSTEM KV("subsystem_name", "settings")

enum {
	POLL_MS = 500,
	RETRY_MS = 10 * 1000,
	REFRESH_MS = 5 * 1000, /* a reload or new files can change the report */
	ASK_MS = 5 * 1000,
	PROPOSE_MS = 60 * 1000,
	RESTART_MS = 60 * 1000, /* a member that is silent for longer is not merely restarting */
	REASON_MAX = 600,
};

struct settings_task {
	struct server *server;
	struct reloader *reloader;
	const struct handover *received;
	struct wait *stop;
	struct arena *arena; /* of the process */
	struct settings_checker checker;
	struct reader *reader;

	struct arena *texts;       /* for the next two, and replaced with them */
	const char *loaded;        /* by the reloader */
	const struct config *with; /* the configuration with those settings */
	bool is_saved;             /* the data directory is known to have them */
	int64_t retry_ms;          /* after a failure, the same settings are not tried before this time */
	atomic_bool must_retry;    /* an administrator has repeated the command */
	int64_t refreshed_ms;

	Pb__SettingsReport report;
	char reason[REASON_MAX];
	struct handover next; /* `file` is NULL unless the process must restart */
};

/* Signers run at less trusted sites, and take no backups. */
static const char *for_role(const char *text, bool signer, struct arena *arena)
{
	struct settings settings = settings_split(text, arena);

	if (signer)
		settings_unset(&settings, "backup");
	return settings_text(&settings);
}

static enum code check(struct settings_task *task, enum handover_purpose purpose, const char *text, struct arena *arena,
		       Pb__SettingsChecked *out, struct err *err)
{
	struct handover handover = reloader_texts(task->reloader, arena);

	handover.purpose = purpose;
	handover.settings = text;
	return settings_check(task->server->config, &handover, arena, out, err);
}

static enum code check_proposal(void *arg, const Pb__SettingsCheckRequest *request, struct arena *arena,
				Pb__SettingsChecked *out, struct err *err)
{
	struct settings_task *task = arg;
	bool signer = replica_is_signer(task->server->replica);

	if (!request->retry)
		return check(task, HANDOVER_PROPOSAL, for_role(request->text, signer, arena), arena, out, err);
	atomic_store(&task->must_retry, true);
	for (int64_t end_ms = clock_mono_ms() + ASK_MS; atomic_load(&task->must_retry) && clock_mono_ms() < end_ms;)
		TRY(task_sleep(POLL_MS / 10)); /* afterwards, a reported failure is a new one */
	return CODE_OK;
}

struct settings_task *settings_task_new(struct server *server, struct reloader *reloader,
					const struct handover *received, struct wait *stop, struct arena *arena)
{
	struct settings_task *task = arena_zalloc(arena, sizeof *task);

	*task = (struct settings_task){ server, reloader, received, stop, arena, { check_proposal, task } };
	task->with = server->config;
	task->loaded = server->config->settings;
	task->is_saved = received->file == NULL && task->loaded[0] == '\0';
	pb__settings_report__init(&task->report);
	server->settings_checker = &task->checker;
	return task;
}

static enum code save(const struct settings_task *task, const char *text, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	return file_replace(settings_path(task->server->config->data_dir, arena),
			    (struct span){ (const uint8_t *)text, strlen(text) }, NULL, err);
}

static void plan_restart(struct settings_task *task, const char *settings, const char *fallback)
{
	task->next = reloader_texts(task->reloader, task->arena);
	task->next.settings = arena_strdup(task->arena, settings);
	task->next.old_settings = fallback;
}

/* --- joining --- */

/* Its first CA would put another root into the trust bundle. A hand-written file has the last word even here. */
static enum code check_same_upstream(const struct config *config, const struct join_offer *offer, struct arena *arena,
				     struct err *err)
{
	const char *name = config->upstream != NULL ? config->upstream->name : "", *roots;
	const struct settings shared = settings_split(config->settings, arena);
	Pb__SettingsReport *theirs;

	if (pb_parse(&pb__settings_report__descriptor, offer->report, arena, (void **)&theirs, NULL) != CODE_OK ||
	    theirs->upstream[0] == '\0' ||
	    !(config->is_generated || settings_have(&shared, "plugins.UpstreamAuthority")))
		return CODE_OK;
	if (config->is_generated && strcmp(name, theirs->upstream) != 0)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"%s has UpstreamAuthority \"%s\" in its own configuration file, and without it this node "
			"would add a root to the trust bundle; run `" NAME " settings import` on %s, or give this "
			"node the same plugin (docs/operate/settings.md)",
			offer->member, theirs->upstream, offer->member);
	roots = key_process_upstream_roots(config, arena);
	if (config->upstream != NULL && roots[0] != '\0' && theirs->upstream_roots[0] != '\0' &&
	    strcmp(roots, theirs->upstream_roots) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s has the root %s, but the upstream CA of %s has the root %s; copy the files from %s",
			       config->upstream->roots_file, roots, offer->member, theirs->upstream_roots,
			       offer->member);
	return CODE_OK;
}

static enum code consider_offer(struct settings_task *task, const struct join_offer *offer, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *text = for_role(offer->settings, offer->signer, arena);
	Pb__SettingsChecked checked = PB__SETTINGS_CHECKED__INIT;
	bool is_new = strcmp(text, task->loaded) != 0;

	if (is_new || text[0] != '\0')
		TRY(check(task, HANDOVER_CHECK, text, arena, &checked, err));
	if (is_new) {
		plan_restart(task, text, NULL);
		return CODE_OK;
	}
	TRY(check_same_upstream(task->server->config, offer, arena, err));
	return task->is_saved ? CODE_OK : save(task, text, err);
}

enum code settings_task_accept_offer(void *arg, const struct join_offer *offer, struct err *err)
{
	struct settings_task *task = arg;

	if (consider_offer(task, offer, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "this node has not joined, and its token is still valid");
	if (task->next.file != NULL)
		return err_set(err, CODE_ABORTED, "this node must restart with the cluster's shared settings");
	return CODE_OK;
}

/* --- the report --- */

static void publish(struct settings_task *task)
{
	const struct config *config = task->server->config;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__SettingsReport report = task->report;
	struct settings compared;
	OWN_BUF bytes = { 0 };

	report.upstream_roots = key_process_upstream_roots(config, arena);
	report.upstream = config->upstream != NULL ? config->upstream->name : "";
	report.reason = task->reason;
	report.overridden = task->with->overridden.items;
	report.n_overridden = task->with->overridden.n;
	report.takes_backups = config->n_backups > 0;
	compared = compared_settings(task->server, arena);
	report.compared = arena_alloc(arena, compared.n * sizeof *report.compared);
	for (size_t i = 0; i < compared.n; i++)
		report.compared[report.n_compared++] = (uint32_t)settings_checksum(compared.items[i].value);
	pb_encode(&report, &bytes);
	settings_reports_set_own(task->server->replica, buf_span(&bytes));
	task->refreshed_ms = clock_mono_ms();
}

static void report_pending(struct settings_task *task, const char *stored, bool failed, const char *reason)
{
	char before[REASON_MAX];

	memcpy(before, task->reason, sizeof before);
	err_shorten(task->reason, sizeof task->reason, reason);
	if (task->report.pending == settings_checksum(stored) && task->report.failed == failed &&
	    strcmp(before, task->reason) == 0)
		return;
	if (failed)
		log_error("Cannot apply the shared settings; keeping the previous ones", SUBSYSTEM,
			  KV("error", reason));
	task->report.pending = settings_checksum(stored);
	task->report.failed = failed;
	task->report.applied = 0;
	publish(task);
}

static void report_applied(struct settings_task *task, const char *stored)
{
	if (task->report.applied == settings_checksum(stored) && task->report.pending == 0)
		return;
	if (stored[0] != '\0' || task->report.applied != 0)
		log_info("Using the shared settings", SUBSYSTEM);
	task->report.applied = settings_checksum(stored);
	task->report.pending = 0;
	task->report.failed = false;
	task->reason[0] = '\0';
	publish(task);
}

/* --- following the cluster --- */

static enum code read_stored(const struct settings_task *task, struct arena *arena, const char **out, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(task->reader, &view, err));
	return view_shared_settings(view, arena, out, err);
}

static enum code load(struct settings_task *task, const char *text, struct err *err)
{
	OWN_STRUCT(arena) texts = arena_new();
	Pb__SettingsChecked checked = PB__SETTINGS_CHECKED__INIT;
	const struct config *with;

	TRY(check(task, HANDOVER_CHECK, text, texts, &checked, err));
	TRY(reloader_use_settings(task->reloader, text, texts, &with, err));
	task->with = with;
	task->loaded = arena_strdup(texts, text);
	task->is_saved = false;
	arena_free(task->texts);
	task->texts = TAKE(texts);
	return CODE_OK;
}

/* Members restart in the order of their IDs, so that at most one is down even if the quorum allows more. */
static enum code await_turn(struct settings_task *task, const char *stored, struct arena *arena, struct err *err)
{
	struct replica_member *members;
	size_t n = replica_members(task->server->replica, arena, &members);

	if (!task->server->config->cluster.enabled)
		return CODE_OK;
	for (size_t i = 0; i < n && !members[i].self; i++) {
		const Pb__MemberSettings *progress = settings_progress(
			&members[i], settings_report_of(task->server, &members[i], arena), stored, arena);

		if (!progress->applied && !progress->failed && members[i].heard_ms != 0 &&
		    clock_mono_ms() - members[i].heard_ms < RESTART_MS)
			return err_set(err, CODE_UNAVAILABLE, "it restarts after %s", members[i].name);
	}
	if (departure_request(task->server->replica, true, RESTART_MS, clock_mono_ms() + ASK_MS, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "it cannot restart yet");
	return CODE_OK;
}

static void restart(struct settings_task *task, const char *stored, struct arena *arena)
{
	struct err err = { 0 };

	if (await_turn(task, stored, arena, &err) != CODE_OK) {
		report_pending(task, stored, false, err.text);
	} else if (!task->stop->done) {
		report_pending(task, stored, false, "it is restarting");
		log_info("Restarting to apply the shared settings", SUBSYSTEM);
		plan_restart(task, task->loaded, task->server->config->settings);
		wait_done(task->stop);
	}
}

/* This node's state can be older than its saved settings, so a difference counts only after a barrier. */
static enum code follow_once(struct settings_task *task, struct arena *arena, const char **stored, struct err *err)
{
	struct replica *replica = task->server->replica;
	const char *wanted = NULL;

	for (int pass = 0; pass < 2 && (wanted == NULL || strcmp(wanted, task->loaded) != 0); pass++) {
		if (pass > 0 && replica_barrier(replica, clock_mono_ms() + ASK_MS, err) != CODE_OK)
			return CODE_OK;
		TRY(read_stored(task, arena, stored, err));
		*stored = *stored ?: "";
		if (task->report.failed && task->report.pending == settings_checksum(*stored) &&
		    clock_mono_ms() < task->retry_ms)
			return CODE_OK;
		wanted = for_role(*stored, replica_is_signer(replica), arena);
	}
	if (strcmp(wanted, task->loaded) != 0)
		TRY(load(task, wanted, err));
	if (!task->is_saved && reloader_restart_keys(task->server->config, task->with, arena).n > 0) {
		restart(task, *stored, arena);
		return CODE_OK;
	}
	if (!task->is_saved)
		TRY(save(task, task->loaded, err));
	task->is_saved = true;
	if (availability_serves(task->server->availability))
		report_applied(task, *stored);
	return CODE_OK;
}

static void follow(void *arg)
{
	struct settings_task *task = arg;

	do {
		OWN_STRUCT(arena) arena = arena_new();
		const char *stored = "";
		struct err err = { 0 };

		if (clock_mono_ms() - task->refreshed_ms >= REFRESH_MS)
			publish(task);
		if (atomic_load(&task->must_retry)) {
			task->report.failed = false;
			publish(task);
			atomic_store(&task->must_retry, false);
		}
		if (follow_once(task, arena, &stored, &err) == CODE_OK)
			continue;
		report_pending(task, stored, true, err.text);
		task->retry_ms = clock_mono_ms() + fault_number("settings.retry_ms", RETRY_MS);
	} while (task_sleep(POLL_MS) == CODE_OK && !task->stop->done);
}

static void report_start(struct settings_task *task, const char *stored, struct arena *arena)
{
	if (task->received->failure != NULL) {
		report_pending(task, stored, true, task->received->failure);
		task->retry_ms = INT64_MAX;
	} else if (task->received->old_settings == NULL &&
		   strcmp(for_role(stored, replica_is_signer(task->server->replica), arena), task->loaded) == 0) {
		report_applied(task, stored);
	} else {
		report_pending(task, stored, false, "it is starting");
	}
}

enum code settings_task_prepare(struct settings_task *task, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__SettingsSet set = PB__SETTINGS_SET__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct replica_member *members;
	Pb__Outcome *outcome;
	const char *stored;

	TRY(replica_reader(task->server->replica, &task->reader, err));
	TRY(read_stored(task, arena, &stored, err));
	if (stored != NULL || task->loaded[0] == '\0' || replica_members(task->server->replica, arena, &members) > 1) {
		report_start(task, stored ?: "", arena);
		return CODE_OK;
	}
	report_start(task, task->loaded, arena);
	set.text = task->loaded;
	command.kind_case = PB__COMMAND__KIND_SETTINGS_SET;
	command.settings_set = &set;
	command.author = (Pb__Author *)AUTHOR_CLUSTER("the settings of the first node");
	return propose(task->server->replica, &command, clock_mono_ms() + PROPOSE_MS, arena, &outcome, err);
}

void settings_task_start(struct settings_task *task)
{
	task_spawn(loop_self(), "follow the shared settings", follow, task);
}

const struct handover *settings_task_handover(struct settings_task *task, const struct err *failure)
{
	if (task->next.file == NULL && failure != NULL && task->received->old_settings != NULL) {
		log_error("Failed to start with the new shared settings; using the previous ones", SUBSYSTEM,
			  KV("error", failure->text));
		plan_restart(task, task->received->old_settings, NULL);
		task->next.failure = arena_printf(task->arena, "it failed to start with them: %s", failure->text);
	}
	if (task->next.file == NULL && failure != NULL && failure->code == CODE_ABORTED &&
	    failure->reason == REASON_RETIRED)
		plan_restart(task, task->loaded, NULL); /* see pod_settle */
	return task->next.file != NULL ? &task->next : NULL;
}

void settings_task_free(struct settings_task *task)
{
	reader_close(task->reader);
	arena_free(task->texts);
}
