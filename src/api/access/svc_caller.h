/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ACCESS_SVC_CALLER_H
#define API_ACCESS_SVC_CALLER_H

#include "api/handlers/svc.h"

unary_handler cluster_caller_roles;

#endif
