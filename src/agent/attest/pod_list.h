/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_POD_LIST_H
#define AGENT_ATTEST_POD_LIST_H

#include "agent/attest/container.h"
#include "base/gojson.h"

/* Of a kubelet's pods, their selectors alone. */
struct pod_list {
	struct arena *arena;
	struct listed *pods;
	bool without_containers; /* disable_container_selectors */
};

void pod_list_add(void *ctx, const struct json *pod); /* to a struct pod_list: a kubelet_pod_fn */
/* Adds those of a container and its pod. NOT_FOUND, without a text: it is not listed. */
enum code pod_list_select(const struct pod_list *list, const struct container *container, struct buf *selectors, struct err *err);

#endif
