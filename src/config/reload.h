/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_RELOAD_H
#define CONFIG_RELOAD_H

#include "base/buf.h"
#include "config/config.h"

/* What the reloads of the server and of the agent share. */

/* Opens the configuration file again. Fails for a pipe, which has been read already. Blocks. */
enum code config_reload_open(const char *path, int *fd, struct err *err);
/* Reads all of that file as config_load would, and does not use the descriptor's position, which others may share. */
enum code config_reload_read(int fd, const char *path, bool expand_env, struct arena *arena, struct span *out,
			     struct err *err);

/* The sorted keys, such as "server.ca_ttl", whose values differ between two parsed files, without the keys in
 * `reloadable`, which ends with NULL. Comments, layout and the order of different keys do not count. */
struct strings config_changed_keys(const struct hcl_value *before, const struct hcl_value *after,
				   const char *const *reloadable, struct arena *arena);

/* Sets and logs the level if the configured level has changed. Otherwise a level from `logger set` stays in effect. */
bool config_reload_log_level(enum log_level before, enum log_level after);

/* The last log lines of a reload. Values are never logged, because they can be secret. */
void config_reload_log_success(const char *path, struct strings applied, struct strings pending, struct arena *arena);
void config_reload_log_failure(const struct err *why);

#endif
