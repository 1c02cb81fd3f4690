/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_BOOTSTRAP_ZONE_H
#define KUBE_BOOTSTRAP_ZONE_H

#include "kube_bootstrap/pod_inside.h"

/* Asks the API server for this pod's node and zone, and gives them to the autopilot. In a task of the pod's loop.
 * False: the API server did not answer, so ask again later. */
bool pod_find_zone(struct pod *pod, struct replica *replica);

#endif
