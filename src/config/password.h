/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_PASSWORD_H
#define CONFIG_PASSWORD_H

#include "config/hcl.h"

#include <stdbool.h>

/* Finds tokens and passwords in a configuration, whose file is then a secret. The names of the keys decide, because the
 * settings of external plugins are unknown. */

bool config_has_password(const struct hcl_value *value);

/* The same for a plugin_data_file. Returns false if `path` is NULL, is not a regular file, or is not HCL. Blocks. */
bool config_file_has_password(const char *path);

/* Whether a value under any key is a private key, or a URL with a password. */
bool config_text_has_secret(const char *text);

#endif
