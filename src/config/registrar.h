/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_REGISTRAR_H
#define CONFIG_REGISTRAR_H

#include "config/config.h"

/* registrar { kubernetes {} }: whose pods get an entry for the SPIFFE ID that their annotation asks for. */
struct config_registrar {
	struct config_registrar_cluster {
		const char *name;             /* as agents give it to k8s_psat; a segment of a SPIFFE ID */
		const char *kube_config_file; /* NULL: the own pod's account */
	} *clusters;
	size_t n_clusters; /* never 0 */

	/* Beside /ns/NAMESPACE/sa/ACCOUNT: a path, or with "/" at its end all below it. */
	struct config_registrar_allow {
		const char *namespace;
		struct strings paths;
	} *allow;
	size_t n_allow;

	struct strings disabled_namespaces;
	struct strings identity_namespaces; /* whose pods need no annotation; none of them is disabled */
};

#endif
