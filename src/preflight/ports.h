/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PREFLIGHT_PORTS_H
#define PREFLIGHT_PORTS_H

#include "preflight/preflight.h"

/* A step: whether this machine has the address of each TCP listener of the server or the agent, and no two listeners
 * share a port. A port that is in use is an error only for PREFLIGHT_IMPORT, because otherwise the program itself may
 * hold the port. A problem with the metrics port is only a warning, as it is for `run`. */
enum code preflight_ports(struct preflight *preflight, struct err *err);
/* The same, for a caller that knows that the program is not running. A port that is in use is then an error. */
enum code preflight_free_ports(struct preflight *preflight, struct err *err);

/* For a running program: lists the ports that it holds, and checks that the other ports of a new `config` are free. */
const char *preflight_list_ports(const struct config *config, struct arena *arena);
enum code preflight_new_ports(const struct config *config, const char *held, struct err *err);

#endif
