/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_COMPARED_SETTINGS_H
#define SERVER_COMPARED_SETTINGS_H

#include "config/settings.h"
#include "server/server.h"

/* The values in effect of the settings that must be equal on all members, wherever they come from. If one differs, a
 * result depends on which node answers or leads. An empty value means that the setting is absent.
 *
 * Members compare them by position, so add new ones at the end. Thread-safe. */
struct settings compared_settings(const struct server *server, struct arena *arena);

#endif
