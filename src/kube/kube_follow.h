/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_FOLLOW_H
#define KUBE_KUBE_FOLLOW_H

#include "kube/kube.h"

/* All objects of a kind that an API server has, and how they change from then on. One task lists, then watches again and again. */
struct kube_follow {
	struct fetcher *fetcher;
	const char *kubeconfig; /* as kube_find's: read anew for each list and each watch */
	const char *path;       /* "/api/v1/pods" */
	bool bare;              /* nothing but the metadata of an object is needed */

	/* In the task. Whoever is in the list or has come or changed; `gone`: it is no more. Must not wait. */
	void (*each)(void *ctx, const struct json *object, bool gone);
	void *ctx;

	size_t page;        /* 0 at first. Objects asked for at a time: fewer where they are large */
	uint64_t events;    /* that watches have brought */
	struct buf version; /* up to where all is known... */
	struct buf server;  /* ...by this API server */
};
void kube_follow_done(struct kube_follow *follow);

/* OK: the list has come whole, and who was not in it is not there. ABORTED: the API server has lost the thread; begin again. */
enum code kube_list(struct kube_follow *follow, struct err *err);

/* After a list, for half a minute at most. OK: it ended, and the next one goes on where it was. ABORTED: the API server does not know any
 * more what has changed since; list again. UNAVAILABLE, DEADLINE_EXCEEDED (it was silent for too long) and others: try again. */
enum code kube_watch(struct kube_follow *follow, struct err *err);

#endif
