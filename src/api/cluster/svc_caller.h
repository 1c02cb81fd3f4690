/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CLUSTER_SVC_CALLER_H
#define API_CLUSTER_SVC_CALLER_H

#include "api/handlers/svc.h"

unary_handler cluster_caller_roles;

#endif
