/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_PLUGIN_ADVICE_H
#define CONFIG_PLUGIN_ADVICE_H

#include "base/arena.h"

/* Names the files of this release that contain SPIRE's plugins. In a pod, names the image instead. */
const char *plugin_source(void);

/* Returns `remark`, with plugin_source added to its BUILD_IT (config/plugin.h) if it has one. */
const char *plugin_advice(const char *remark, struct arena *arena);

/* The advice from the plugin table for a plugin that is not built in. NULL: the table has no row for it. */
const char *plugin_advice_for(const char *type, const char *name, struct arena *arena);

#endif
