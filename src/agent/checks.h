/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_CHECKS_H
#define AGENT_CHECKS_H

#include "preflight/preflight.h"

/* The agent's preflight, after config_plugins. Writes nothing and keeps nothing open. */
enum code agent_checks_run(struct preflight *preflight, struct err *err);

/* The part of it that `spire-agent validate` performs: the external plugins and the length of the socket path. */
enum code agent_checks_run_basic(struct preflight *preflight, struct err *err);

/* For a running agent. It starts no plugin, and opens no socket. Blocks. */
enum code agent_checks_run_files(struct preflight *preflight, struct err *err);

#endif
