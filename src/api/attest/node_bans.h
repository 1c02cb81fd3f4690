/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_NODE_BANS_H
#define API_ATTEST_NODE_BANS_H

#include "kube/kube_objects.h"
#include "store/view.h"

/* Decides whether a service account token comes from a Kubernetes node whose k8s_psat agent is banned. A ban applies to
 * the node's UID, whatever the agent's ID looks like. Names do not suffice: other clusters and rebuilt machines have
 * them too. */

struct node_ban {
	const char *agent_id, *node_uid;
	const char *node_name; /* NULL: unknown */
	const struct node_ban *next;
};

/* *out: a list in the arena; NULL if no k8s_psat agent is banned. */
enum code node_bans_read(struct view *view, struct arena *arena, const struct node_ban **out, struct err *err);

/* What a reviewed token says about where it is used. Each pointer may be NULL. */
struct token_origin {
	const char *namespace, *pod_name, *pod_uid;
	const char *node_name, *node_uid; /* since Kubernetes 1.30, as of when the token was issued */
	bool may_be_legacy;               /* it may be a long-lived token from a Secret */
};

/* Does the token alone leave the question open? Only then does node_bans_check use `asking`. */
bool node_bans_need_lookup(const struct node_ban *bans, const struct token_origin *origin);

/* In a task, without an open view. UNAUTHENTICATED: a ban applies. UNAVAILABLE: the API server did not answer.
 * A pod on any node can mount a legacy token, so the ban of any node in its cluster applies. No ban applies to other
 * unbound tokens: VMs use them, and Kubernetes does not issue them to nodes. */
enum code node_bans_check(const struct node_ban *bans, const struct token_origin *origin, struct kube_asking *asking,
			  struct err *err);

#endif
