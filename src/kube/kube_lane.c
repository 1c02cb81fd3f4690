/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/kube_lane.h"

#include "base/cond.h"
#include "base/fault.h"

enum {
	AT_A_TIME = 32,
	ASK_MS = 15 * 1000, /* for all that is asked about a caller, before it has lost patience */
};

void kube_lane_init(struct kube_lane *lane, const char *config_file)
{
	lane->config_file = config_file;
	turns_init(&lane->turns, AT_A_TIME);
}

void kube_lane_done(struct kube_lane *lane)
{
	turns_done(&lane->turns);
}

enum code kube_lane_enter(struct kube_lane *lane, struct fetcher *fetcher, struct arena *arena, int64_t deadline_ms,
			  struct kube_asking *out, struct err *err)
{
	struct kube *kube;
	enum code rc;

	deadline_ms = clock_sooner(deadline_ms, fault_number("kube.ask_ms", ASK_MS));
	*out = (struct kube_asking){ .fetcher = fetcher, .arena = arena, .deadline_ms = deadline_ms };
	if ((rc = turns_take(&lane->turns, out->deadline_ms)) != CODE_OK)
		return err_set(err, rc, "timed out waiting for earlier requests to the Kubernetes API server");
	if (kube_find(lane->config_file, arena, &kube, err) != CODE_OK) {
		turns_give(&lane->turns);
		return err_wrap(err, CODE_INTERNAL, "unable to get clientset: unable to create client config");
	}
	out->kube = kube;
	return CODE_OK;
}

void kube_lane_leave(struct kube_lane *lane)
{
	turns_give(&lane->turns);
}
