/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_POD_CERTIFICATES_H
#define CONFIG_POD_CERTIFICATES_H

#include "config/option.h"

/* The parent of an entry with options for Pod Certificates. The name of a cluster follows. */
#define POD_CERTIFICATES_PARENT "/spire/pod_certificates/"

enum {
	POD_CERTIFICATE_MIN_S = 3600, /* the API server rejects shorter lifetimes */
	/* A kubelet delays a renewal, and caches a bundle, for up to five minutes. It updates volumes every 90 s. */
	KUBELET_DELAY_S = 8 * 60,
};

struct config_certificate_cluster {
	bool there;
	const char *name;
	struct strings namespaces;
	const char *kube_config_file; /* NULL: the pod's service account */
};

struct config_pod_certificates {
	bool there;
	const char *signer_name;
	struct strings federated_bundles;
	struct blocks clusters; /* struct config_certificate_cluster */

	/* Derived values. */
	int64_t ttl_s;     /* without an entry */
	int64_t refresh_s; /* every certificate is due for renewal at this age, which bounds the wait of `ca rotate` */
	struct config_published_bundle {
		const char *trust_domain, *object_name;
	} *bundles; /* the local bundle is the first */
	size_t n_bundles;
};

#endif
