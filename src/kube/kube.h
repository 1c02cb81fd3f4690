/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_H
#define KUBE_KUBE_H

#include "base/arena.h"
#include "base/err.h"
#include "base/gojson.h"
#include "net/fetch.h"

/* A Kubernetes API server and the credentials for it: the current context of a kubeconfig
 * (docs/reference/file-formats.md), or the service account of this process's pod. Find it again for each use, because
 * tokens and certificates are replaced on disk. */
struct kube;

/* `kubeconfig` NULL: the pod's service account. The result is in the arena. A task waits for a worker thread.
 *
 * This checks all that can be checked without the network and without running a program: the syntax, the files that the
 * kubeconfig names, its certificates and keys, and that its exec plugin can start. An error names the file, the line,
 * the cause and the remedy. A part that has no effect is logged once, as a warning. */
enum code kube_find(const char *kubeconfig, struct arena *arena, struct kube **out, struct err *err);

/* At shutdown, after the last request: kills the exec plugins that still run, and forgets their credentials. */
void kube_close(void);

/* Its URL: a kubeconfig that was replaced may name another one. */
const char *kube_server(const struct kube *kube);

/* A member that is a string; NULL: it is not there, or empty. */
const char *kube_text(const struct json *object, const char *name);

/* False if the text has a control character, which could end an HTTP header. */
bool kube_fits_header(const char *value);

/* Where the API server has an object of a namespace: kube_path("spire", "pods", "web-0", arena). */
const char *kube_path(const char *namespace, const char *kind, const char *name, struct arena *arena);

enum { KUBE_NO_CREDENTIALS = -1 }; /* a status that says nothing about the API server */

struct kube_request {
	const char *method, *path; /* "PATCH"; from the slash on */
	const char *type;          /* of the body; NULL: there is none */
	const char *accept;        /* NULL: "application/json, " and whatever else */
	struct span body;
	bool secret;               /* nothing of the body may come back in the text of an error */
	bool keep;                 /* as fetch_request's */
	bool repeats_conflict;     /* the request has no precondition, so a 409 is transient */
	int64_t timeout_ms;        /* for all attempts, and the wait for an exec plugin */
	int64_t *retry_after_ms;   /* optional; receives the Retry-After of the last response, or 0 */
	bool *untrusted; /* optional, for kube_ask; receives whether the API server's certificate was refused */
};

/* From a task of the fetcher's loop. OK: the status is 2xx, and *answer (may be NULL) is the object, in the arena.
 * Otherwise the error has the API server's message, in client-go's words. *status is 0 if there was no response, and
 * KUBE_NO_CREDENTIALS if the exec plugin has failed or has taken most of the time.
 *
 * The request is repeated after throttling, and with new credentials after a 401; see kube_request.c. */
enum code kube_ask(struct fetcher *fetcher, const struct kube *kube, const struct kube_request *request,
		   struct arena *arena, const struct json **answer, int *status, struct err *err);

/* The same for a streamed response (fetch_open). `timeout_ms` applies to its head. `arena` must outlive the stream. */
enum code kube_open(struct fetcher *fetcher, const struct kube *kube, const struct kube_request *request,
		    struct arena *arena, struct fetch_stream **out, int *status, struct err *err);

#endif
