/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_BOOTSTRAP_STATEFULSET_H
#define KUBE_BOOTSTRAP_STATEFULSET_H

#include "kube_bootstrap/pod_inside.h"

/* What the Kubernetes API server says about this pod's StatefulSet and its pods. The functions that send requests run
 * in a task of the pod's loop. */

/* The ordinal of the pod `name` in the StatefulSet of the pod `own`; -1 if `name` cannot be a pod of it. */
int64_t statefulset_ordinal(const char *own, const char *name);

/* `asking` needs only its arena and its deadline. */
enum code statefulset_get_pod(const struct pod *pod, const char *name, struct kube_asking *asking,
			      struct kube_pod *out);

enum pod_state {
	POD_UNKNOWN, /* the request failed */
	POD_MISSING,
	POD_TERMINATING,
	POD_UNREADY,
	POD_READY,
};
enum pod_state statefulset_pod_state(const struct pod *pod, const char *name, int64_t deadline_ms);

struct statefulset {
	enum {
		STATEFULSET_UNKNOWN, /* it cannot be read, or another kind of controller owns this pod */
		STATEFULSET_RUNNING,
		STATEFULSET_STOPPED, /* it is deleted, or scaled to zero */
	} state;
	int64_t first, replicas; /* of a running one: it wants the ordinals from `first` to first + replicas - 1 */
};

/* Updates *set, and pod->grace_s. If the API server does not answer, both keep their values. */
void statefulset_read(struct pod *pod, int64_t deadline_ms, struct statefulset *set);

/* Has a scale-down made the pod with this ordinal surplus? */
bool statefulset_excludes(const struct statefulset *set, int64_t ordinal);

#endif
