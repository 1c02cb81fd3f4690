/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_GENERATED_H
#define CONFIG_GENERATED_H

#include "base/arena.h"
#include "base/buf.h"
#include "config/hcl.h"

#include <stdbool.h>

/* The text of configurations that Trefoil writes itself. */

/* Returns an HCL string, with its quotes, that parses as exactly `value`, also with -expandEnv. */
const char *config_quote(struct arena *arena, const char *value);

/* Returns `body` behind a comment that names `command` ("trefoil init"), and has `note` and a checksum of `body`. The
 * checksum decides only whether a command may replace the file. */
const char *config_stamp(struct arena *arena, const char *command, const char *note, const char *body);
/* Whether the file is from config_stamp, and unchanged. A NUL must follow its bytes. */
bool config_is_stamped(struct span file, struct arena *arena);

/* --- the files of `init` and `join` --- */

#define NODE_FILE_NOTE "What you set here overrides the shared settings."
#define NODE_AGENT_TTL "4h"

/* `init` stores NODE_AGENT_TTL as a shared setting. Up to 0.6.0, `init` and `join` wrote it into each file instead, as
 * a default. This removes that item from the parsed file, and returns whether the node keeps the default. All files of
 * these commands do, because a new node can join a cluster that has never stored the setting. */
bool config_take_node_default(const char *text, struct hcl_value *tree);

#endif
