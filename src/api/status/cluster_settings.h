/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_SETTINGS_H
#define API_STATUS_CLUSTER_SETTINGS_H

#include "api/call/call.h"
#include "cluster.pb-c.h"

/* Adds the problems of the members' settings. Call it after `status` has its members, and with no view open. */
enum code cluster_add_settings_problems(struct call *call, Pb__ClusterStatus *status);

#endif
