/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBECONFIG_H
#define KUBE_KUBECONFIG_H

#include "kube/exec_plugin.h"
#include "kube/kube.h"

/* What kube_find returns. Private to this directory. */
struct kube {
	const char *kubeconfig;    /* NULL: the pod's service account */
	const char *server;        /* the URL, without a final slash */
	const char *proxy;         /* as fetch_request's */
	const char *authorization; /* the value of that header; NULL: none */
	const char **headers;      /* further headers of each request */
	size_t n_headers;
	struct fetch_tls tls;
	bool skips_verify, skips_compression;
	const struct exec_plugin *exec; /* provides the credentials; NULL: they are above */
};

/* Reads a kubeconfig and the files that it names, on the calling thread. INVALID_ARGUMENT. */
enum code kubeconfig_load(const char *path, struct arena *arena, struct kube *out, struct err *err);

#endif
