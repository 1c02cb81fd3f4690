/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_POD_LIST_H
#define AGENT_ATTEST_POD_LIST_H

#include "agent/attest/container.h"
#include "base/io.h"

/* Of a kubelet's pods, their selectors alone. */
struct pod_list {
	struct arena *arena, *pod_arena; /* for the selectors; for the pod that pod_list_read is parsing */
	struct listed *pods;
	bool without_containers; /* disable_container_selectors */
	bool has_api_pods;       /* as opposed to static pods */
};

/* Adds the pods of a PodList in JSON. The document can have megabytes, so only one pod is in memory at a time. */
enum code pod_list_read(struct pod_list *list, struct io_reader in, struct err *err);
/* Adds those of a container and its pod. NOT_FOUND, without a text: it is not listed. */
enum code pod_list_select(const struct pod_list *list, const struct container *container, struct buf *selectors, struct err *err);
/* Adds only those of the pod that the container's cgroup names. False: the pod is not listed, or the container may be
 * an ephemeral one, which gets no identity. */
bool pod_list_select_pod(const struct pod_list *list, const struct container *container, struct buf *selectors);

#endif
