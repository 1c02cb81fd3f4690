/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBE_LANE_H
#define KUBE_KUBE_LANE_H

#include "base/turns.h"
#include "kube/kube_objects.h"

/* The way to one API server for callers who wait for what it says of them: so many at a time, a thousand may come at once. Each
 * cluster has its own, so that one that hangs holds up no other. For all loops. */
struct kube_lane {
	const char *config_file; /* a kubeconfig, read for each caller; NULL: the pod's own account */
	struct turns turns;
};

void kube_lane_init(struct kube_lane *lane, const char *config_file);
void kube_lane_done(struct kube_lane *lane); /* when nobody is in it */

/* In a task of the fetcher's loop. OK: `out` may ask, until its deadline, and kube_lane_leave is due. DEADLINE_EXCEEDED: others took too
 * long; CANCELLED; INTERNAL: who the API server is cannot be told. */
enum code kube_lane_enter(struct kube_lane *lane, struct fetcher *fetcher, struct arena *arena, int64_t deadline_ms,
			  struct kube_asking *out, struct err *err);
void kube_lane_leave(struct kube_lane *lane);

#endif
