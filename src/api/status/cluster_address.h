/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_ADDRESS_H
#define API_STATUS_CLUSTER_ADDRESS_H

#include "api/call/call.h"
#include "cluster.pb-c.h"

/* Adds a problem if no interface has this node's advertised IP address. Behind NAT that is normal, so call it only on
 * a node without a leader. Waits, so no view may be open. */
void cluster_add_lost_address(struct call *call, Pb__ClusterStatus *status);

#endif
