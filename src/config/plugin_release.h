/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_PLUGIN_RELEASE_H
#define CONFIG_PLUGIN_RELEASE_H

#include "config/config.h"

/* The SPIRE release from which deploy/plugins has built an external plugin. These functions read the binary. */

/* Returns a version such as "1.15.5", or NULL for a custom plugin. */
const char *plugin_release(const char *cmd, struct arena *arena);

/* SPIRE's plugins silently ignore unknown keys, so this refuses a key of `data` that only a later release has. `data`
 * may be NULL. INVALID_ARGUMENT with REASON_NOT_BUILT. */
enum code plugin_release_check_keys(const struct config_plugin *plugin, const char *data, struct err *err);

#endif
