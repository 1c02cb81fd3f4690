/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_CAUSES_H
#define API_STATUS_CLUSTER_CAUSES_H

#include "cluster.pb-c.h"

/* Sets the `cause` of each problem that another problem of the status explains. Only problems without one alert. */
void cluster_find_causes(Pb__ClusterStatus *status);

#endif
