/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_ISTIO_H
#define API_ATTEST_ISTIO_H

#include "api/attest/node_bans.h"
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
	struct token_origin origin;
	struct kube_lane *lane; /* of its cluster */
};

/* In the call's task; it may wait. UNAUTHENTICATED: it gets nothing. UNAVAILABLE: nobody has judged the token: it may come again.
 * CANCELLED. The text is for the log: it says more than a stranger should hear, and nothing of the token. */
enum code istio_identify(struct call *call, struct istio_caller *out, struct err *err);

/* In the call's task, without an open view; it may wait. The codes are those of node_bans_check. */
enum code istio_check_bans(struct call *call, const struct istio_caller *who, const struct node_ban *bans,
			   struct err *err);

#endif
