/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_RUN_RELOAD_H
#define CMD_RUN_RELOAD_H

#include "cmd/run/control.h"
#include "server/server.h"

/* Reloads both `admin_ids` lists, the log level and the history block. Everything here runs on the main loop. */
struct reloader;

/* From now on SIGHUP causes a reload. `flags` are those of the start, and still override the file. The result lives in
 * `arena`, and its task ends with the loop. */
struct reloader *reloader_start(struct server *server, const struct config_flags *flags, struct arena *arena);

/* In a task: handles CONTROL_RELOAD, and describes the changes in `report`. After an error, nothing has changed. */
enum code reloader_handle(struct reloader *reloader, const struct control_request *request, struct buf *report,
			  struct err *err);

#endif
