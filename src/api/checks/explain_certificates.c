/* SPDX-License-Identifier: Apache-2.0 */
/* The chain of an entry with options continues with the state of its cluster. All other clusters share one chain. */
#include "api/checks/chain_steps.h"
#include "config/pod_certificates.h"

const char *explain_certificate_cluster(const Pb__Entry *entry)
{
	size_t len = strlen(POD_CERTIFICATES_PARENT);

	return strncmp(entry->parent_id->path, POD_CERTIFICATES_PARENT, len) == 0 ? entry->parent_id->path + len : NULL;
}

static void add_findings(struct chain *chain, const Pb__ClusterPods *pods, const struct strings *clusters)
{
	check_part(chain, EXPLAIN_WORKLOAD, "", NULL);
	for (size_t i = 0; i < pods->n_certificate_clusters; i++)
		if (strings_have(clusters, pods->certificate_clusters[i]))
			SAY(chain, LINK_OK,
			    "pods with this service account in cluster %s may request a Pod Certificate",
			    pods->certificate_clusters[i]);
	for (size_t i = 0; i < pods->n_pending_certificates; i++) {
		const Pb__ClusterPod *pod = pods->pending_certificates[i];

		if (strings_have(clusters, pod->cluster))
			SAY(chain, LINK_BROKEN, "the Pod Certificate of %s%s in cluster %s stays pending: %s",
			    pod->name[0] != '\0' ? "pod " : "each pod", pod->name, pod->cluster, pod->reason);
	}
}

void chain_add_certificate_options(struct chain *chain, const Pb__ClusterPods *pods, const char *cluster)
{
	size_t from = chain->n;

	add_findings(chain, pods, &(struct strings){ &cluster, 1 });
	if (chain->n == from)
		SAY(chain, LINK_BROKEN,
		    "the entry has no effect: its SPIFFE ID must be /ns/NAMESPACE/sa/ACCOUNT, and "
		    "pod_certificates must list that namespace for the cluster in its parent ID");
}

enum code chain_add_other_certificates(struct chain *chain, const Pb__ClusterPods *pods, const char *spiffe_id)
{
	struct strings others = { 0 };

	for (size_t i = 0; i < pods->n_certificate_clusters + pods->n_pending_certificates; i++) {
		const char *cluster = i < pods->n_certificate_clusters
					      ? pods->certificate_clusters[i]
					      : pods->pending_certificates[i - pods->n_certificate_clusters]->cluster;
		const char *parent_id = arena_printf(chain->arena, "spiffe://%s" POD_CERTIFICATES_PARENT "%s",
						     chain->checker->td, cluster);
		struct stored_entries options;

		TRY(checker_entries(chain->checker, (struct entry_filter){ spiffe_id, parent_id }, 0, 1, chain->arena,
				    &options));
		if (options.n == 0)
			ARENA_PUSH(chain->arena, others.items, others.n, cluster);
	}
	add_findings(chain, pods, &others);
	return CODE_OK;
}
