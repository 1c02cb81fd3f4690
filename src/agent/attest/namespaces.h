/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_NAMESPACES_H
#define AGENT_ATTEST_NAMESPACES_H

#include "agent/attest/workload.h"

#define SERVICE_ACCOUNT_DIR "/var/run/secrets/kubernetes.io/serviceaccount/"

/* Reads the labels of namespaces from the Kubernetes API server, with the service account of the agent's pod. All
 * callers share one request for a namespace, and its result for one second, so workloads cannot flood the server. */
struct namespaces;

struct namespaces *namespaces_new(void);
void namespaces_free(struct namespaces *namespaces); /* after the loop has stopped; NULL is fine */

/* Adds the selectors k8s:ns-label:KEY:VALUE, as by texts_add. Waits in a task, but only briefly while
 * requests are failing or earlier labels can be used (remote_value.h). */
enum code namespaces_select(struct namespaces *namespaces, const struct workload *workload, const char *name,
			    struct buf *selectors, struct err *err);

#endif
