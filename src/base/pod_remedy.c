/* SPDX-License-Identifier: Apache-2.0 */
/* A text that leads to the deletion of a claim must state when that is safe. */
#include "base/pod_remedy.h"

#include <stdatomic.h>
#include <stdbool.h>

static const char *const texts[] = {
	[REMEDY_UNREACHABLE] = "Check its pod with `kubectl describe pod` and `kubectl logs`. A pod with a local "
			       "volume stays Pending until its Kubernetes node is back and uncordoned.",
	[REMEDY_LOST_MEMBER] = "If its Kubernetes node is permanently lost, add a free node, and run `kubectl delete "
			       "node` for the lost one. If its volume is lost, replace the pod's claim "
			       "(docs/kubernetes/operations.md#replace-a-lost-volume).",
	[REMEDY_NO_QUORUM] = "Check the server pods with `kubectl describe pod`, and bring their Kubernetes nodes "
			     "back. If the pods run, repair the network between them. Delete no claim unless its data "
			     "is permanently lost (docs/kubernetes/operations.md#handle-failures).",
	[REMEDY_CUT_OFF] = "This pod is cut off from a cluster that has a leader. Check the pod network, the "
			   "NetworkPolicies and DNS. Delete no claim.",
	[REMEDY_NETWORK] = "Check the pod network, the NetworkPolicies, and the DNS records of the servers' headless "
			   "Service.",
	[REMEDY_LAGGING] = "Wait for it to catch up. If the lag grows, check the pod's DNS record, its network and "
			   "its volume.",
	[REMEDY_VOTERS] = "Run 3, 5 or 7 servers (Helm value server.replicas). If a pod does not join, check it with "
			  "`kubectl describe pod` and `kubectl logs`.",
	[REMEDY_TIE] = "Add servers to break the tie (Helm value server.replicas).",
	[REMEDY_ZONES] = "Provide Kubernetes nodes in three zones. Then, while the cluster is healthy, move one pod "
			 "at a time (docs/kubernetes/operations.md#spread-the-servers).",
	[REMEDY_DISK] = "Enlarge the pod's claim (docs/kubernetes/operations.md#change-the-storage).",
	[REMEDY_ROLLOUT] = "Let the rollout finish. If `kubectl rollout status` shows no progress, see "
			   "docs/kubernetes/operations.md#upgrade.",
	[REMEDY_OVERRIDDEN] = "To use the shared values, delete these settings from the pods' configuration (Helm "
			      "value server.config).",
	[REMEDY_AGENTS] = "`" NAME " agent list -output table` shows the agents. Check their pods with `kubectl "
			  "describe pod` and `kubectl logs`. Do not delete an agent's pod: it has the cached SVIDs.",
	[REMEDY_OPEN_FILES] = "Raise the container runtime's limit of open files.",
	[REMEDY_RESOURCES] = "Raise the pods' requests and limits (Helm value server.resources).",
	[REMEDY_UPSTREAM] = "Create an upstream CA (docs/deploy/upstream-ca.md), and give it to all pods in a Secret "
			    "(Helm value upstreamAuthority.existingSecret).",
	[REMEDY_KEY_ENCRYPTION] = "Mount a key from a Secret (Helm values server.extraVolumes and "
				  "server.extraVolumeMounts), and set encryption_key_file in KeyManager \"disk\" "
				  "(Helm value server.config).",
	[REMEDY_AUDIT_LOG] = "Set audit_log_enabled and audit_log_chain to true in the server block (Helm value "
			     "server.config).",
	[REMEDY_PLUGINS] = "Use the release's image with plugins (Helm value image.plugins), and update any "
			   "plugin_checksum.",
	[REMEDY_BACKUPS] = "Back up to S3 or to a shared volume (Helm value backup; "
			   "docs/kubernetes/backup.md#turn-on-backups).",
	[REMEDY_SCRAPE] = "Let Prometheus scrape the pods (Helm values monitoring.podMonitor and monitoring.labels), "
			  "and check the NetworkPolicies.",
	[REMEDY_MANUAL] = "The image has no manual. Read it in the release archive or in the source.",
	[REMEDY_REJOIN] = "the pod restarts and rejoins automatically",
	[REMEDY_DAMAGED] = "if the other pods have a quorum, replace this pod's claim "
			   "(docs/kubernetes/operations.md#replace-a-lost-volume)",
	[REMEDY_DIVERGED] = "copy this pod's volume, which alone has those changes. To continue without them, replace "
			    "this pod's claim (docs/kubernetes/operations.md#replace-a-lost-volume)",
	[REMEDY_APPROVE_SETTING] = "move the setting into the pods' configuration (Helm value server.config)",
};

static atomic_bool enabled;

void pod_remedies_enable(void)
{
	enabled = true;
}

const char *pod_remedy(enum pod_remedy remedy, const char *usual)
{
	return enabled && remedy != NO_POD_REMEDY ? texts[remedy] : usual;
}
