/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_RELOAD_H
#define DAEMON_RELOAD_H

#include "daemon/control.h"
#include "daemon/handover.h"
#include "server/server.h"

/* Reloads both `admin_ids` lists, the issuers, the log level and the history block. Unless a function says
 * otherwise, it runs on the main loop. */
struct reloader;

/* `flags` are those of the start, and still override the file. The result lives in `arena`. */
struct reloader *reloader_new(struct server *server, const struct config_flags *flags, struct arena *arena);
void reloader_start(struct reloader *reloader); /* from now on, until the loop exits, SIGHUP causes a reload */
void reloader_free(struct reloader *reloader);  /* NULL is fine */

/* In a task: handles CONTROL_RELOAD, and describes the changes in `report`. After an error, nothing has changed. */
enum code reloader_handle(struct reloader *reloader, const struct control_request *request, struct buf *report,
			  struct err *err);

/* In a task: reloads the last file with other shared settings. */
enum code reloader_use_settings(struct reloader *reloader, const char *settings, struct err *err);
/* In a task of any loop: the same, but applies nothing. */
enum code reloader_try_settings(const struct reloader *reloader, const char *settings, bool *needs_restart,
				struct err *err);
/* Likewise. Fails if the settings need no restart, and name a file that the confinement hides from this process. */
enum code reloader_check_files(const struct reloader *reloader, const char *settings, struct err *err);
/* Likewise, and returns the configuration. Of the plugins, it has only the NodeAttestor oidc. */
enum code reloader_parse_settings(const struct reloader *reloader, const char *settings, struct arena *arena,
				  const struct config **out, struct err *err);

/* From any thread: sets `file` and `old_settings` to the texts that were last loaded. They live as long as `arena`. */
struct handover reloader_texts(const struct reloader *reloader, struct arena *arena);
const char *reloader_path(const struct reloader *reloader); /* of the file that the operator edits */

/* Whether the configuration is a systemd credential, so that only `reload` can open the original. */
bool reloader_is_credential(const char *path);

/* Adds the unknown keys to an error of config_load, which names them only in its notes. */
void reloader_name_unknown_keys(const struct config_notes *notes, struct arena *arena, struct err *err);

#endif
