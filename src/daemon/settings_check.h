/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_SETTINGS_CHECK_H
#define DAEMON_SETTINGS_CHECK_H

#include "daemon/handover.h"
#include "preflight/preflight.h"
#include "settings.pb-c.h"

/* Checks whether this node can run with other shared settings. A second run of the program does that, with its own
 * monitor and key process. So it has the rights of a restarted server, can open plugins again, and can hang without
 * harm. */

/* In a task. INVALID_ARGUMENT: the node cannot use the settings. */
enum code settings_check(const struct config *config, const struct handover *handover, struct arena *arena,
			 Pb__SettingsChecked *out, struct err *err);
int settings_check_main(const struct handover *handover, const struct config_flags *flags, struct arena *arena);

/* Names the missing files of the upstream CA and their source, which the plugin's own error does not. */
enum code settings_check_upstream(const struct preflight *preflight, struct err *err);

#endif
