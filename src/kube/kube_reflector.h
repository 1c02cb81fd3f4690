/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_REFLECTOR_H
#define KUBE_KUBE_REFLECTOR_H

#include "kube/kube_follow.h"

/* Keeps a caller's copy of Kubernetes objects current: lists, watches, retries with backoff, and lists again when
 * needed. Each callback receives the `ctx` of the kube_follow. */
struct kube_reflector {
	/* Before the first page of a list. It may wait, and change the path. A failure is retried. */
	enum code (*list_begin)(void *ctx, struct err *err);
	void (*list_end)(void *ctx); /* an object that was not reported since list_begin does not exist */
	void (*success)(void *ctx);  /* after each complete list or watch */
	/* From the second failure in a row. A single one may be a restart of the API server. */
	void (*failure)(void *ctx, const struct err *err);
};

/* Runs until its task is canceled, and then calls kube_follow_done. */
void kube_reflect(struct kube_follow *follow, const struct kube_reflector *reflector);

#endif
