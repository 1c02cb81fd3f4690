/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_PSAT_KEYS_H
#define API_ATTEST_PSAT_KEYS_H

#include "kube/kube_objects.h"

/* The keys that a Kubernetes cluster signs its service accounts' tokens with, for the time when its API server does not answer. For all
 * loops at once. */
struct psat_keys;

struct psat_keys *psat_keys_new(const char *cluster);
void psat_keys_free(struct psat_keys *keys);

/* The API server has answered, so kubelets could renew their tokens until now. Does not affect max_staleness. */
void psat_keys_heard(struct psat_keys *keys);

/* In a task, every minute: reads the keys. Why it cannot is told in the log, once. `kubeconfig`: as for kube_find. */
enum code psat_keys_read(struct psat_keys *keys, struct fetcher *fetcher, const char *kubeconfig, struct err *err);

/* What the token says of itself. */
struct psat_claims {
	const char *user; /* "system:serviceaccount:NAMESPACE:ACCOUNT" */
	const char *issuer;
	const char *pod_uid, *node_uid;
	const struct json *audiences; /* a string or a list of them */
};

/* OK: this cluster has signed the token, and the token had not expired when the API server last answered. The token may
 * have been withdrawn: psat_outage.h decides whether the signature is enough. */
enum code psat_keys_judge(struct psat_keys *keys, const char *token, struct arena *arena, struct psat_claims *out,
			  struct err *err);

#endif
