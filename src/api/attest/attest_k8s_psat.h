/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_ATTEST_K8S_PSAT_H
#define API_ATTEST_ATTEST_K8S_PSAT_H

#include "config/config.h"

struct psat_cluster {
	const char *name;
	const char *kubeconfig; /* NULL for the pod's service account */
	struct strings service_accounts;
};
/* The clusters of the built-in k8s_psat attestor, in the arena. */
const struct psat_cluster *psat_clusters(const struct attestor *attestor, struct arena *arena, size_t *n);

#endif
