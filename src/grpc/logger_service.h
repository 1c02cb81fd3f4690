/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_LOGGER_SERVICE_H
#define GRPC_LOGGER_SERVICE_H

#include "base/err.h"
#include "base/log.h"
#include "logger.pb-c.h"

#include <sys/types.h>

/* The logic of SPIRE's Logger service. The server and the agent serve it under different names. */

/* INVALID_ARGUMENT unless the request names a known level. */
enum code logger_requested_level(const Pb__SetLogLevelRequest *request, enum log_level *out, struct err *err);
/* Sets the level of this process. A change is logged at every level, because it explains why lines are missing. */
void logger_change_level(enum log_level level, uid_t caller);
void logger_fill_reply(enum log_level configured, Pb__Logger *reply);

#endif
