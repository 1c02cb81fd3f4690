/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_HISTORY_SETTINGS_H
#define SERVER_HISTORY_SETTINGS_H

#include "server/server.h"

/* Appliers cannot read the configuration, so the leader copies its history {} block into the replicated state. It does
 * so only after every member supports the history (docs/design/history.md). */

/* This node's values, which a reload can change. Thread-safe. */
struct config_history history_settings_get(const struct server *server);
void history_settings_set(struct server *server, struct config_history settings);

/* From a task of the main loop, before the API serves. A node that leads, or is the only voter, stores its values
 * before this returns, so that its first write is recorded. Whenever this node leads, a new task then keeps them
 * stored, and prunes the records that are older than `keep`. */
enum code history_settings_start(struct server *server, struct err *err);

/* The cause and the remedy, for HistoryStatus.reason. `was_started`: the state has a history. */
const char *history_why_not_recording(struct server *server, bool was_started, struct arena *arena);

#endif
