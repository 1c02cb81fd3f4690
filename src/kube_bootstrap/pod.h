/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_BOOTSTRAP_POD_H
#define KUBE_BOOTSTRAP_POD_H

#include "config/config.h"
#include "raft/replica.h"

/* A node that is a pod of a StatefulSet, with cluster { kubernetes {} } (docs/design/peers.md "Pods"). One that has
 * data needs no API server to start. */
struct pod;

/* Call it before the confinement, which forbids moves between directories. Sets aside the data of a node that the
 * cluster has refused. It does not open the state. */
enum code pod_discard_retired(const char *data_dir, struct err *err);
/* Call it before the data directory is opened. If an earlier run has found that no other node has the cluster's state,
 * this node becomes a cluster of one. ABORTED with REASON_RETIRED: it is no voter, and must restart empty. */
enum code pod_settle(const char *data_dir, struct err *err);

/* Without cluster {} each replica of a StatefulSet would be a server with a state of its own, behind one Service.
 * FAILED_PRECONDITION: this is a pod that is not the first of its set, and it has no data. */
enum code pod_check_single(const char *data_dir, struct err *err);

/* Call this after all checks of a restore, and before it writes into the empty config->data_dir. With
 * cluster { kubernetes {} }, it replaces the records in the membership ConfigMap with a reservation for this pod. No
 * pod bootstraps a cluster from then on, and the other pods wait until the restored node runs. Blocks.
 * FAILED_PRECONDITION: another pod of the StatefulSet exists. */
enum code pod_reserve_for_restore(const struct config *config, struct err *err);

/* replica_start, and where there is no data the way to them: founding, or a join. Waits for as long as neither can
 * be, and says for what. `options` names the data directory and the node's id; both outlive the pod. */
enum code pod_start(const struct config *config, struct replica_options *options, struct pod **out,
		    struct replica **replica, struct err *err);

/* Keeps a restarted pod unready until a leader has confirmed its state, for as long as a quorum of the other pods is
 * ready. A rollout therefore stops at a pod that cannot reach the others. `availability` must outlive pod_close. */
struct availability;
void pod_guard_readiness(struct pod *pod, struct availability *availability);

/* A graceful shutdown that protects the quorum; both calls accept NULL. Call pod_begin_stop at the signal. After
 * `drain_end_ms`, a surplus pod leaves the cluster. pod_await_stop waits in a task until the node may exit, the pod's
 * grace period is almost over, or *hurry is set. It returns whether the node has left the cluster. */
void pod_begin_stop(struct pod *pod, int64_t drain_end_ms);
bool pod_await_stop(struct pod *pod, const bool *hurry);

void pod_close(struct pod *pod); /* before replica_stop; NULL is fine */
void pod_free(struct pod *pod);  /* after it */
OWNABLE_STRUCT(pod, pod_free)

#endif
