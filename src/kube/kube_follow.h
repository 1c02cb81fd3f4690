/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_FOLLOW_H
#define KUBE_KUBE_FOLLOW_H

#include "kube/kube.h"

/* All objects of a kind that an API server has, and how they change from then on. One task lists, then watches again and again. */
struct kube_follow {
	struct fetcher *fetcher;
	const char *kubeconfig; /* as kube_find's: read again for each page and each watch */
	const char *path;       /* "/api/v1/pods" */
	const char *selector;   /* a field selector; NULL: all objects */
	bool bare;              /* nothing but the metadata of an object is needed */

	/* In the task. Whoever is in the list or has come or changed; `gone`: it is no more. Must not wait. */
	void (*each)(void *ctx, const struct json *object, bool gone);
	void *ctx;

	size_t page;        /* 0 at first. Objects asked for at a time: fewer where they are large */
	uint64_t events;    /* that watches have brought */
	struct buf version; /* up to where all is known... */
	struct buf server;  /* ...by this API server */
	struct buf next_page;   /* the continue token of an unfinished list */
	int64_t progress_ms;    /* the time of the last page, event or version check */
	int64_t retry_after_ms; /* after a failure: the delay that the API server has asked for, or 0 */
	bool is_failing;        /* the next watch is short, because only its end proves a recovery */
	bool wants_list;        /* the caller has dropped objects; kube_reflect lists again after the current watch */
};
void kube_follow_done(struct kube_follow *follow);

/* OK: the list is complete, and an object that was not in it does not exist. After a failure, call it again: it resumes
 * at the page that failed if kube_list_continues, and starts over otherwise. ABORTED: the continue token is invalid.
 * `err` is required here and in kube_watch. */
enum code kube_list(struct kube_follow *follow, struct err *err);
bool kube_list_continues(const struct kube_follow *follow);

/* After a list, for half a minute at most. OK: it ended, and the next one goes on where it was. ABORTED: the API server does not know any
 * more what has changed since; list again. UNAVAILABLE, DEADLINE_EXCEEDED (it was silent for too long) and others: try again. */
enum code kube_watch(struct kube_follow *follow, struct err *err);

#endif
