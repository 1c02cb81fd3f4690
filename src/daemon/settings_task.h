/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_SETTINGS_TASK_H
#define DAEMON_SETTINGS_TASK_H

#include "base/task.h"
#include "daemon/reload.h"

/* Keeps this node on the cluster's shared settings (docs/design/settings.md). The calls are listed in their order. */
struct settings_task;

enum { SETTINGS_TRIAL_MS = 120 * 1000 }; /* a node that is not ready by then returns to its previous settings */

/* `received` is what this program was handed. The task completes `stop` when the node must restart. */
struct settings_task *settings_task_new(struct server *server, struct reloader *reloader,
					const struct handover *received, struct wait *stop, struct arena *arena);

/* replica_options.accept_offer. ABORTED: the node must restart with the cluster's settings before it joins. */
enum code settings_task_accept_offer(void *task, const struct join_offer *offer, struct err *err);

/* In a task, before the API serves. The first node of a new or restored cluster stores its settings in the cluster. */
enum code settings_task_prepare(struct settings_task *task, struct err *err);
void settings_task_start(struct settings_task *task); /* on the main loop, when the start is complete */

/* After the server has stopped: what to restart with, or NULL. `failure` is the error if the start has failed. */
const struct handover *settings_task_handover(struct settings_task *task, const struct err *failure);
void settings_task_free(struct settings_task *task);

#endif
