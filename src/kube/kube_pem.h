/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_PEM_H
#define KUBE_KUBE_PEM_H

#include "net/fetch.h"

/* Validates the certificates and keys of a kubeconfig, and rewrites them as plain PEM for libcurl. The results are in
 * the arena. Errors are INVALID_ARGUMENT. Thread-safe. */

struct kube_pem {
	const char *name; /* for errors */
	struct span text;
	const char *subject; /* of the PROBLEM_CERTIFICATE that gets the validity; NULL: none */
};

/* Sets out->roots. */
enum code kube_pem_roots(const struct kube_pem *roots, struct arena *arena, struct fetch_tls *out, struct err *err);
/* Sets out->cert and out->key. The key must belong to the first certificate. */
enum code kube_pem_pair(const struct kube_pem *cert, const struct kube_pem *key, struct arena *arena,
			struct fetch_tls *out, struct err *err);

/* Copies the whole of `tls` into the arena. */
struct fetch_tls kube_tls_copy(const struct fetch_tls *tls, struct arena *arena);

#endif
