/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_CHECKS_H
#define DAEMON_CHECKS_H

#include "daemon/attestor_check.h"

/* The server's preflight, for a configuration that has passed config_plugins. Writes nothing. For PREFLIGHT_RUN the
 * attestors, publishers, composers and the upstream authority stay open, also after an error, and the caller closes
 * them. In the other modes external plugins are started, asked to validate their settings, and stopped.
 * Sets *attestors also on failure, unless `attestors` is NULL. */
enum code checks_run(struct preflight *preflight, const struct attestor_check **attestors, struct err *err);

/* The only step that `spire-server validate` performs: loads the bundle endpoint's certificate. */
enum code checks_endpoint(struct preflight *preflight, struct err *err);

#endif
