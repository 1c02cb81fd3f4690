/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PREFLIGHT_PLUGIN_VERSION_H
#define PREFLIGHT_PLUGIN_VERSION_H

#include "preflight/preflight.h"

/* The SPIRE release from which deploy/plugins has built the external plugins. Custom plugins have no such version. */

/* The attestors of older releases have known vulnerabilities. deploy/dist/plugins has the same limit. */
#define PLUGIN_VERSION_OLDEST "1.15.3"

/* Returns the different versions of the enabled plugins, such as "1.15.3". Reads their binaries, so it blocks. */
struct strings plugin_versions(const struct config *config, struct arena *arena);

bool plugin_version_is_vulnerable(const char *version);

/* Prints a line for each version to standard error. */
void plugin_versions_print(const struct config *config, struct arena *arena);

/* A step that warns of a vulnerable version. */
enum code preflight_plugin_versions(struct preflight *preflight, struct err *err);

#endif
