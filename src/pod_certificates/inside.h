/* SPDX-License-Identifier: Apache-2.0 */
#ifndef POD_CERTIFICATES_INSIDE_H
#define POD_CERTIFICATES_INSIDE_H

#include "base/condition.h"
#include "config/pod_certificates.h"
#include "kube/kube_certificates.h"
#include "kube/kube_follow.h"
#include "pod_certificates/pod_certificates.h"

#include <pthread.h>

enum { KUBE_TIMEOUT_MS = 10 * 1000, STATUS_CONFLICT = 409 };

enum request_field {
	PCR_UID,
	PCR_NAMESPACE,
	PCR_NAME,
	PCR_VERSION,
	PCR_POD,
	PCR_POD_UID,
	PCR_ACCOUNT,
	PCR_NODE,
	PCR_NODE_UID,
	PCR_PUBLIC_KEY,
	PCR_CSR,
	PCR_FIELDS
};

/* A PodCertificateRequest without a final condition. */
struct pod_request {
	char *field[PCR_FIELDS]; /* "": absent */
	int64_t max_lifetime_s;
	bool has_annotations;

	char *obstacle; /* why the last attempt failed; NULL: none has */
	int64_t due_ms;
	bool is_seen; /* seen since the last list began */
	struct link in_all, in_queue;
};

enum { API_REQUESTS, API_BUNDLES, API_COUNT };

struct certificate_api {
	const char *resource;
	const char *version; /* a constant; NULL: unknown */
	char path[96];
	struct kube_follow follow;
	char *error; /* NULL: the API works */
	int64_t warned_ms;
};

/* The state for one Kubernetes cluster. Only the signer's loop changes it. */
struct signer_cluster {
	struct api_loop *api;
	const struct config_pod_certificates *block;
	const struct config_certificate_cluster *config;
	pthread_mutex_t lock; /* lets other threads read the errors, `all`, and the texts of its requests */
	struct certificate_api apis[API_COUNT];

	void *by_uid;                  /* a tsearch tree of the requests */
	struct link all, fresh, retry; /* the two queues are in the order of due_ms */
	size_t n_requests;
	struct condition work;
	int64_t warned_ms;

	uint64_t bundles_version; /* of the last pass */
	int64_t bundles_due_ms;
	bool has_published; /* a pass has found the local bundle in its object */
};

struct pod_certificates {
	struct api_loop api;
	struct buf selector;
	bool started;
	size_t n_clusters;
	struct signer_cluster clusters[];
};

/* --- pod_certificates.c --- */

/* The checks and the audit log of the API layer need a call. */
struct call signer_call(const struct signer_cluster *cluster, struct arena *arena);
/* Sets the newest version in which the API server has the resource, and its path. */
enum code signer_find_version(struct certificate_api *api, struct err *err);
void signer_set_error(struct signer_cluster *cluster, struct certificate_api *api, const char *error);
void signer_set_text(struct signer_cluster *cluster, char **slot, const char *text); /* copies it; may be NULL */

/* --- Tasks, which run until they are canceled. The argument is a struct signer_cluster. --- */

void pod_requests_watch(void *cluster);
void pod_requests_work(void *cluster);

/* --- Steps of jobs. They have the same argument. --- */

enum code trust_bundles_reconcile(void *cluster, struct err *err);
enum code signer_check(void *cluster, struct err *err);

/* --- issue.c --- */

/* Checks the ID against the replicated state. *entry has its options, or is NULL. */
enum code pod_identity_check(struct call *call, const struct signer_cluster *cluster, const char *id,
			     const Pb__Entry **entry);
/* OK: the request is issued or denied. ABORTED: another writer was first. UNAUTHENTICATED: the configuration or the
 * state forbids the certificate at present. */
enum code pod_request_answer(struct call *call, const struct signer_cluster *cluster,
			     const struct pod_request *request);

#endif
