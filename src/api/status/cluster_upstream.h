/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_UPSTREAM_H
#define API_STATUS_CLUSTER_UPSTREAM_H

#include "api/call/call.h"
#include "cluster.pb-c.h"

/* Adds a problem for each upstream CA that expires soon, and that a current member or a single server still uses for
 * new CAs. No view may be open. */
enum code cluster_add_upstream_problems(struct call *call, Pb__ClusterStatus *status);

#endif
