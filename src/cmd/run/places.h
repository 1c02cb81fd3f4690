/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_RUN_PLACES_H
#define CMD_RUN_PLACES_H

#include "base/err.h"
#include "config/config.h"

/* Where the server is to keep its data and to listen: whether a start on this machine could work there, for `validate`.
 * Makes, locks and changes nothing, but a KeyManager that is a program is started, asked and ended. A server may be running with the same configuration: a port that is in use is no
 * fault. What this user may not look at is not judged. The configuration has been through config_plugins. */
enum code places_check(const struct config *config, struct err *err);

/* Whether TLS can be what the configuration asks for. */
enum code places_check_tls(const struct config *config, struct err *err);

#endif
