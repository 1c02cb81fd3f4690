/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_CAS_H
#define API_STATUS_CLUSTER_CAS_H

#include "api/call/call.h"
#include "cluster.pb-c.h"

/* Adds the CA of each of status->members, or of a single server, and advice about a rotation that is half done. */
enum code cluster_add_cas(struct call *call, struct view *view, Pb__ClusterStatus *status);

#endif
