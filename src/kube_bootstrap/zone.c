/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the Kubernetes node that runs this pod. The pod's zone is that node's label topology.kubernetes.io/zone. */
#include "kube_bootstrap/zone.h"

#include "base/clock.h"
#include "base/log.h"
#include "config/kubernetes.h"
#include "raft/autopilot.h"

enum { ASK_MS = 5 * 1000 };

bool pod_find_zone(struct pod *pod, struct replica *replica)
{
	const struct config_cluster *config = &pod->config->cluster;
	OWN_STRUCT(arena) arena = arena_new();
	struct kube_asking asking = { .fetcher = pod->roll.fetcher, .arena = arena,
				      .deadline_ms = clock_mono_ms() + ASK_MS };
	struct err err = { 0 };
	struct kube_node node;
	struct kube_pod self;
	struct kube *kube;
	const char *zone;
	enum code rc;

	if (kube_find(config->kubernetes->kube_config_file, arena, &kube, &err) != CODE_OK)
		return false;
	asking.kube = kube;
	rc = kube_get_pod(&asking, pod->roll.namespace, config->name, &self, &err);
	if (rc == CODE_OK) {
		autopilot_set_kubernetes_node(replica, self.node_name);
		if (config->zone != NULL || self.node_name[0] == '\0')
			return true;
		rc = kube_get_node(&asking, self.node_name, &node, &err);
	}
	if (rc != CODE_OK) {
		if (asking.status != 403 && asking.status != 404)
			return false;
		log_info("The zone of this pod is unknown; allow its service account to get nodes, "
			 "or set cluster { zone }",
			 KV("subsystem_name", "raft"), KV("error", err.text));
		return true;
	}
	if (node.labels == NULL)
		return true;
	zone = kube_text(node.labels, "topology.kubernetes.io/zone");
	if (zone != NULL)
		autopilot_set_zone(replica, zone);
	return true;
}
