/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_GENERATED_H
#define CONFIG_GENERATED_H

#include "base/arena.h"
#include "base/buf.h"

#include <stdbool.h>

/* The text of configurations that Trefoil writes itself. */

/* Returns an HCL string, with its quotes, that parses as exactly `value`, also with -expandEnv. */
const char *config_quote(struct arena *arena, const char *value);

/* Returns `body` behind a comment that names `command` ("trefoil init") and has a checksum of `body`. */
const char *config_stamp(struct arena *arena, const char *command, const char *body);
/* Whether the file is from config_stamp, and unchanged. A NUL must follow its bytes. */
bool config_is_stamped(struct span file, struct arena *arena);

#endif
