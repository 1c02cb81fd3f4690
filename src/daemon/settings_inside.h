/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_SETTINGS_INSIDE_H
#define DAEMON_SETTINGS_INSIDE_H

#include "base/condition.h"
#include "daemon/rollout.h"
#include "daemon/settings_sync.h"
#include "daemon/settings_task.h"
#include "server/settings_report.h"

#define SUBSYSTEM KV("subsystem_name", "settings")
#define SETTINGS_FAILED "Cannot apply the shared settings; keeping the previous ones"

enum { ASK_MS = 5 * 1000, REASON_MAX = 600 };

struct settings_task {
	struct server *server;
	struct reloader *reloader;
	const struct handover *received;
	struct wait *stop;
	struct arena *arena; /* of the process */
	struct settings_checker checker;
	struct settings_sync sync;
	bool is_syncing;
	struct condition synced;
	_Atomic uint64_t saved_checksum; /* of the stored text whose live keys are in effect and on disk */
	atomic_bool must_retry;          /* an administrator has repeated the command */

	struct rollout rollout;
	uint64_t change; /* that the phase and the next fields are about */
	enum rollout_check check;
	int64_t check_again_ms;
	char reason[REASON_MAX], next_roots[REASON_MAX], roots[REASON_MAX];
	bool is_blocked, was_refused, falls_back;
	int64_t roots_due_ms, trial_end_ms;
	int64_t hold_end_ms; /* until then, a member that has not served yet restarts first; 0: not begun */

	struct handover next; /* `file` is NULL unless the process must restart */
};

/* settings_task.c */
void settings_publish(struct settings_task *task);
enum code settings_sync_now(struct settings_task *task, struct err *err);
void settings_plan_restart(struct settings_task *task, const char *settings, const char *fallback);

/* settings_requests.c */
enum code settings_check_text(const struct settings_task *task, enum handover_purpose purpose, const char *text,
			      struct arena *arena, Pb__SettingsChecked *out, struct err *err);
enum code settings_handle(void *task, const Pb__SettingsCheckRequest *request, struct arena *arena,
			  Pb__SettingsChecked *out, struct err *err);

/* rollout_task.c */
void rollout_load(struct settings_task *task);
void rollout_start(struct settings_task *task);
bool rollout_holds_service(struct settings_task *task);

#endif
