/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_CHECKS_H
#define DAEMON_CHECKS_H

#include "daemon/attestor_check.h"

/* The server's preflight, for a configuration that has passed config_plugins. Writes nothing. For PREFLIGHT_RUN the
 * attestors, publishers, composers and the upstream authority stay open, also after an error, and the caller closes
 * them. In the other modes external plugins are started, asked to validate their settings, and stopped.
 * Sets *attestors also on failure, unless `attestors` is NULL. */
enum code checks_run(struct preflight *preflight, const struct attestor_check **attestors, struct err *err);

/* Validates one plugin as if there were no others. `loaded` is a configuration that config_plugins has not seen.
 * Does not open a KeyManager: checks_run may have tried it, and each attempt with a wrong PIN can lock an HSM. */
enum code checks_one_plugin(const struct config *loaded, const struct config_plugin *plugin, struct arena *arena,
			    struct err *err);

#endif
