/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_LOADED_CONFIG_H
#define SERVER_LOADED_CONFIG_H

#include "server/server.h"

/* The configuration of the last reload, which stays valid until `arena` is freed. Only its live keys are in effect
 * (config/settings_effect.h), and its plugins may be unconfigured. From any thread. */
const struct config *server_loaded(const struct server *server, struct arena *arena);

/* Takes `arena`, which contains `config`. Both are NULL at the exit. The previous configuration is freed after its last
 * use, so the new one must not point into it. */
void server_set_loaded(struct server *server, const struct config *config, struct arena *arena);

#endif
