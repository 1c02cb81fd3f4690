/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PREFLIGHT_SERVICE_ENVIRONMENT_H
#define PREFLIGHT_SERVICE_ENVIRONMENT_H

#include "base/arena.h"

/* The value of a variable in server.env. NULL: it is unset or empty, or this user cannot read the file. */
const char *service_environment_get(const char *name, struct arena *arena);

/* For a command that is about to start the server's plugins outside the service: sets the variables of server.env, such
 * as cloud credentials, which the plugins then inherit. A variable that is already set keeps its value. Does nothing if
 * this user cannot read the file. No other thread may be reading the environment. */
void service_environment_load(void);

#endif
