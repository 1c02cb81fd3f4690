/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_STARTING_POD_H
#define AGENT_ATTEST_STARTING_POD_H

#include "agent/attest/pod_list.h"
#include "agent/cache/cache.h"

/* The kubelet lists a container only after its postStart hook exits, and the hook may wait for an SVID.
 *
 * Adds the selectors that the pod of an unlisted container already has, and returns true, if they suffice for an entry.
 * With `may_wait`, declines if another entry could match later, so that the caller's first response is complete. */
bool starting_pod_select(const struct pod_list *list, const struct container *container, const struct cache *entries,
			 bool may_wait, struct buf *selectors);

#endif
