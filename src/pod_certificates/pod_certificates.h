/* SPDX-License-Identifier: Apache-2.0 */
#ifndef POD_CERTIFICATES_POD_CERTIFICATES_H
#define POD_CERTIFICATES_POD_CERTIFICATES_H

#include "api/call/call.h"
#include "cluster.pb-c.h"
#include "server/server.h"

/* The signer of Kubernetes Pod Certificates. Every member runs one, so it needs no quorum. Without a pod_certificates
 * block the pointer is NULL, which all functions accept. */
struct pod_certificates;

enum code pod_certificates_new(struct server *server, struct pod_certificates **out, struct err *err);
void pod_certificates_start(struct pod_certificates *self);
void pod_certificates_stop(struct pod_certificates *self); /* waits until its thread has exited */
void pod_certificates_free(struct pod_certificates *self); /* not in a task */

/* --- What this node knows. Thread-safe. --- */

void pod_certificates_fill_gauges(struct pod_certificates *self);
/* Sets the fields about certificates for the path of a SPIFFE ID. No view may be open. */
void pod_certificates_explain(struct call *call, const char *path, Pb__ClusterPods *out);

#endif
