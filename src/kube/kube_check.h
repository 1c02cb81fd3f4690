/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_CHECK_H
#define KUBE_KUBE_CHECK_H

#include "kube/kube.h"

/* Predicts whether an API server will accept the credentials that kube_find has returned. */

/* Uses no network and runs no program. FAILED_PRECONDITION: each credential in the files has expired. */
enum code kube_check_expiry(const struct kube *kube, struct err *err);

/* Whether a request runs an exec credential plugin. */
bool kube_runs_program(const struct kube *kube);

/* The objects that k8s_psat reads for one agent. They need not exist. */
struct kube_trial {
	const char *namespace, *pod, *node;
	int64_t timeout_ms; /* for all requests and the exec plugin */
};

/* Sends the three requests of an attestation, with a dummy token. They change nothing in the cluster. Blocks, and
 * calls kube_close, so it is only for commands that have no other Kubernetes client.
 *
 * PERMISSION_DENIED: the status was 401 or 403, the API server's certificate is not trusted, or the exec plugin has
 * failed. The error has the remedy. UNAVAILABLE: there was no definite result. */
enum code kube_check_access(const struct kube *kube, const struct kube_trial *trial, struct err *err);

#endif
