/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_CERTIFICATES_H
#define KUBE_KUBE_CERTIFICATES_H

#include "kube/kube_objects.h"

/* The API group of ClusterTrustBundles and PodCertificateRequests. */

#define CERTIFICATES_GROUP "certificates.k8s.io"
#define MANAGED_BY_LABEL "app.kubernetes.io/managed-by"

/* Finds the newest version in which the API server has `resource`. *out is a constant. The account needs no permission
 * for the resource. UNIMPLEMENTED: no version has it. */
enum code kube_certificates_version(struct kube_asking *asking, const char *resource, const char **out,
				    struct err *err);

struct kube_trust_bundle {
	const char *api_version; /* from kube_certificates_version */
	const char *name, *pem;
	const char *signer_name, *resource_version, *managed_by; /* each may be NULL */
};

const char *kube_trust_bundle_json(const struct kube_trust_bundle *bundle, struct arena *arena);

#endif
