/* SPDX-License-Identifier: Apache-2.0 */
/* The chain of an entry with options continues with the state of its cluster. All other clusters share one chain. */
#include "cmd/explain/explain_certificates.h"

#include "config/pod_certificates.h"

#include <string.h>

struct findings {
	const Pb__ClusterPods *pods;
	struct arena *arena;
	struct strings clusters;
	bool is_excluding; /* the findings are about all clusters except `clusters` */
};

const char *explain_certificate_cluster(const Pb__Entry *entry)
{
	size_t len = strlen(POD_CERTIFICATES_PARENT);

	return strncmp(entry->parent_id->path, POD_CERTIFICATES_PARENT, len) == 0 ? entry->parent_id->path + len : NULL;
}

static void add_step(struct explain_chain *chain, enum explain_link link, const char *finding)
{
	chain->steps[chain->n_steps++] = (struct explain_step){ link, EXPLAIN_WORKLOAD, "", .finding = finding };
}

/* Keeps at most the first step of the chain. Returns false if there is no finding. */
static bool add_findings(const struct findings *f, struct explain_chain *chain)
{
	size_t room = f->pods->n_certificate_clusters + f->pods->n_pending_certificates + 2;
	struct explain_step *steps = arena_alloc(f->arena, room * sizeof *steps);
	size_t kept = chain->n_steps > 0;

	if (kept > 0)
		steps[0] = chain->steps[0];
	chain->steps = steps;
	chain->n_steps = kept;
	for (size_t i = 0; i < f->pods->n_certificate_clusters; i++)
		if (strings_have(&f->clusters, f->pods->certificate_clusters[i]) != f->is_excluding)
			add_step(chain, LINK_OK,
				 arena_printf(
					 f->arena,
					 "pods with this service account in cluster %s may request a Pod Certificate",
					 f->pods->certificate_clusters[i]));
	for (size_t i = 0; i < f->pods->n_pending_certificates; i++) {
		const Pb__ClusterPod *pod = f->pods->pending_certificates[i];

		if (strings_have(&f->clusters, pod->cluster) != f->is_excluding)
			add_step(chain, LINK_BROKEN,
				 arena_printf(f->arena, "the Pod Certificate of %s%s in cluster %s stays pending: %s",
					      pod->name[0] != '\0' ? "pod " : "each pod", pod->name, pod->cluster,
					      pod->reason));
	}
	return chain->n_steps > kept;
}

void explain_add_certificates(const Pb__ClusterPods *pods, Pb__Entry *const *entries, size_t n_entries,
			      struct arena *arena, struct explanation *result)
{
	struct findings others = { pods, arena, { arena_alloc(arena, n_entries * sizeof(char *)) }, true };
	struct explain_chain rest = { 0 };

	for (size_t i = 0; i < n_entries; i++) {
		const char *cluster = explain_certificate_cluster(entries[i]);

		if (cluster == NULL)
			continue;
		others.clusters.items[others.clusters.n++] = cluster;
		if (!add_findings(&(struct findings){ pods, arena, { &cluster, 1 } }, &result->chains[i]))
			add_step(&result->chains[i], LINK_BROKEN,
				 "the entry has no effect: its SPIFFE ID must be /ns/NAMESPACE/sa/ACCOUNT, and "
				 "pod_certificates must list that namespace for the cluster in its parent ID");
	}
	if (n_entries == 0)
		rest = result->chains[0];
	if (add_findings(&others, &rest)) {
		if (n_entries == 0 && rest.steps[0].link == LINK_BROKEN) {
			rest.steps[0].link = LINK_NOTE;
			rest.steps[0].remedy = "only workloads that use an agent need one";
		}
		result->chains[n_entries] = rest;
		result->n_chains = n_entries + 1;
		result->certificates = &result->chains[n_entries];
	}
	result->issued = result->unknown = false;
	for (size_t i = 0; i < result->n_chains; i++) {
		result->issued |= explain_verdict(&result->chains[i]) == LINK_OK;
		result->unknown |= explain_verdict(&result->chains[i]) == LINK_UNKNOWN;
	}
	result->unknown &= !result->issued;
}
