/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_BOOTSTRAP_SCALE_DOWN_H
#define KUBE_BOOTSTRAP_SCALE_DOWN_H

#include "kube_bootstrap/statefulset.h"

/* Deals with members whose pods have gone without leaving the cluster. All functions run in a task of the pod's loop,
 * and must be called regularly. They do nothing if remove_after is 0. */

/* Removes each unreachable member whose pod is surplus, or has been missing for remove_after. A smaller `missing_ms`
 * shortens that time for pods of this StatefulSet. */
void scale_down_remove_members(struct pod *pod, const struct replica_cluster *cluster, const struct statefulset *set,
			       int64_t missing_ms);

/* True if the cluster has two members, and a scale-down has taken the other one. Every acknowledged write was stored by
 * both, so this node can continue alone. */
bool scale_down_left_alone(struct pod *pod, const struct replica_cluster *cluster, const struct roll *roll);

/* Did a member that has been removed write this row? */
bool scale_down_row_is_obsolete(const struct replica_cluster *cluster, const struct roll_row *row);

#endif
