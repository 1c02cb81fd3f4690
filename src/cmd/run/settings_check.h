/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_RUN_SETTINGS_CHECK_H
#define CMD_RUN_SETTINGS_CHECK_H

#include "cmd/run/handover.h"
#include "preflight/preflight.h"
#include "settings.pb-c.h"

/* Checks whether this node can run with other shared settings. A child process does that, because it has the server's
 * user and mounts, can open plugins a second time, and can hang without harm. The server probes S3 itself. */

/* In a task. INVALID_ARGUMENT: the node cannot use the settings. */
enum code settings_check(const struct handover *handover, const struct config_flags *flags, struct arena *arena,
			 Pb__SettingsChecked *out, struct err *err);
int settings_check_main(const struct handover *handover, const struct config_flags *flags, struct arena *arena);

/* Names the missing files of the upstream CA and their source, which the plugin's own error does not. */
enum code settings_check_upstream(const struct preflight *preflight, struct err *err);

/* The IDs of the root CAs in the files of the configured upstream CA; "" if they are unknown. May wait in a task. */
const char *settings_upstream_roots(const struct config *config, struct arena *arena);

#endif
