/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_ISTIO_H
#define API_ATTEST_ISTIO_H

#include "api/call/call.h"
#include "config/config.h"
#include "kube/kube_objects.h"

/* Whose pod a proxy of Istio's runs in: what the API server of its Kubernetes cluster says of the token that it shows. */

/* The clusters of istio {}, with who is being asked now. For all loops. NULL: there is no such block. */
struct istio;
struct istio *istio_open(const struct config *config);
void istio_close(struct istio *istio); /* NULL is fine */

struct istio_caller {
	const char *cluster; /* its name in the configuration */
	struct kube_account account;
	const char *node_uid; /* of the pod's node; NULL: the API server does not say */
};

/* In the call's task; it may wait. UNAUTHENTICATED: it gets nothing. UNAVAILABLE: nobody has judged the token: it may come again.
 * CANCELLED. The text is for the log: it says more than a stranger should hear, and nothing of the token. */
enum code istio_identify(struct call *call, struct istio_caller *out, struct err *err);

#endif
