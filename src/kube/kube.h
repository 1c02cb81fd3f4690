/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_H
#define KUBE_KUBE_H

#include "base/arena.h"
#include "base/err.h"
#include "base/gojson.h"
#include "net/fetch.h"

/* A Kubernetes API server, and who we are to it: what the current context of a kubeconfig file says (YAML or JSON), or
 * the service account of the pod that this process runs in. Read anew for each use: tokens and certificates are
 * replaced on disk.
 *
 * Of a kubeconfig these count: of a cluster server, certificate-authority(-data), insecure-skip-tls-verify,
 * tls-server-name; of a user token, tokenFile, client-certificate(-data), client-key(-data). What else would change who
 * asks or how is refused by name. */
struct kube;

/* `kubeconfig` NULL: the pod's. In the arena. An error names the file, what is wrong in it, and the way out. */
enum code kube_find(const char *kubeconfig, struct arena *arena, struct kube **out, struct err *err);

/* Its URL: a kubeconfig that was replaced may name another one. */
const char *kube_server(const struct kube *kube);

/* A member that is a string; NULL: it is not there, or empty. */
const char *kube_text(const struct json *object, const char *name);

/* Where the API server has an object of a namespace: kube_path("spire", "pods", "web-0", arena). */
const char *kube_path(const char *namespace, const char *kind, const char *name, struct arena *arena);

struct kube_request {
	const char *method, *path; /* "PATCH"; from the slash on */
	const char *type;          /* of the body; NULL: there is none */
	const char *accept;        /* NULL: "application/json, " and whatever else */
	struct span body;
	bool secret;               /* nothing of the body may come back in the text of an error */
	bool keep;                 /* as fetch_request's */
	int64_t timeout_ms;
};

/* From a task of the fetcher's loop. OK: status 2xx, with the object that came. Else what the API server says of it, *status: with
 * which number; 0: there is no answer. In the arena; `answer` may be NULL. The texts are those of Kubernetes' own client. */
enum code kube_ask(struct fetcher *fetcher, const struct kube *kube, const struct kube_request *request, struct arena *arena,
		   const struct json **answer, int *status, struct err *err);

/* The same for an answer that goes on (fetch_open): `timeout_ms` is for its beginning. `arena` lives as long as the stream. */
enum code kube_open(struct fetcher *fetcher, const struct kube *kube, const struct kube_request *request, struct arena *arena,
		    struct fetch_stream **out, int *status, struct err *err);

#endif
