/* SPDX-License-Identifier: Apache-2.0 */
/* An empty ConfigMap does not prove that there is no cluster: somebody may have deleted it and created it again. So a
 * pod bootstraps only after the other pods of its StatefulSet have written that they have no data, which a member
 * never does. This depends neither on DNS nor on which pod is faster. The names of the other pods follow from this
 * pod's name, so the right to get pods is enough. */
#include "kube_bootstrap/statefulset.h"

#include "base/clock.h"
#include "base/fault.h"
#include "raft/consensus/conf.h"

#include <string.h>

enum {
	ASK_MS = 5000,
	PENDING_MS = 30 * 1000, /* a pod that cannot be scheduled must not block a new installation for ever */
};

static enum code check_sibling(struct kube_asking *asking, const char *namespace, const char *name, bool is_patient,
			       struct err *err)
{
	struct kube_pod sibling;
	enum code rc = kube_get_pod(asking, namespace, name, &sibling, err);

	if (rc != CODE_OK && (asking->status == 404 || (asking->status == 403 && !is_patient)))
		return CODE_OK;
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot tell whether pod %s exists and holds a cluster's data", name);
	if (strcmp(sibling.phase, "Running") != 0 && !is_patient)
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE,
		       "pod %s has not written to the ConfigMap yet, and may hold a cluster's data; if this lasts, "
		       "read that pod's log and events",
		       name);
}

enum code pod_check_siblings(struct pod *pod, const struct roll *roll, int64_t waited_ms, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct kube_asking asking = { .fetcher = pod->roll.fetcher, .arena = arena };
	const char *own = pod->config->cluster.name, *dash = strrchr(own, '-');
	bool is_patient = waited_ms < fault_number("pod.pending_ms", PENDING_MS);
	struct kube *kube;
	long ordinal = statefulset_ordinal(own, own);

	if (ordinal < 0)
		return CODE_OK; /* not a StatefulSet's pod, so no other pod could join it */
	TRY(kube_find(pod->config->cluster.kubernetes->kube_config_file, arena, &kube, err));
	asking.kube = kube;
	for (long i = ordinal < CONF_MAX ? 0 : ordinal - CONF_MAX + 1; i < ordinal + CONF_MAX; i++) {
		const char *name = arena_printf(arena, "%.*s-%ld", (int)(dash - own), own, i);

		asking.deadline_ms = clock_mono_ms() + ASK_MS;
		if (i != ordinal && roll_find(roll, name) == NULL)
			TRY(check_sibling(&asking, pod->roll.namespace, name, is_patient, err));
	}
	return CODE_OK;
}
