/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_REDACT_H
#define CONFIG_REDACT_H

#include "base/redact.h"
#include "config/config.h"

/* A server's configuration without its secrets, for the support bundle.
 *
 * The text is printed from the parsed file, so it has no comments, and environment variables are expanded. A value is
 * printed only if a table of keys describes it, and if it is a number, a bool, or the text of a key on an allowlist.
 * So the settings of external plugins, unknown keys and newly added keys are all left out. */

/* Appends the text in HCL. Adds the values that it leaves out to `redactor`, because errors can quote them. Also adds
 * the values in each plugin_data_file, and those of the environment variables whose names suggest a secret. */
void config_redact(const struct config *config, struct arena *arena, struct redactor *redactor, struct buf *out);

/* Whether the allowlist has the key. */
bool config_key_is_public(const char *key);

#endif
