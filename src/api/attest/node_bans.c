/* SPDX-License-Identifier: Apache-2.0 */
#include "api/attest/node_bans.h"

#include <string.h>

#define BANNED "the agent on the pod's node is banned: '%s'"

/* --- the stored bans --- */

struct reading {
	struct view *view;
	struct arena *arena;
	const struct node_ban *bans;
};

static const char *find_selector(Pb__Selector *const *selectors, size_t n, const char *prefix)
{
	for (size_t i = 0; i < n; i++)
		if (strncmp(selectors[i]->value, prefix, strlen(prefix)) == 0)
			return selectors[i]->value + strlen(prefix);
	return NULL;
}

static enum code add_ban(const struct agent_record *agent, void *ctx, struct err *err)
{
	struct reading *reading = ctx;
	struct node_ban *ban = arena_zalloc(reading->arena, sizeof *ban);
	const char *slash;
	Pb__Selector **selectors;
	size_t n;

	ban->agent_id = arena_strdup(reading->arena, agent->id);
	TRY(view_agent_selectors(reading->view, ban->agent_id, reading->arena, &selectors, &n, err));
	ban->node_name = find_selector(selectors, n, "agent_node_name:");
	ban->node_uid = find_selector(selectors, n, "agent_node_uid:");
	slash = strrchr(ban->agent_id, '/');
	if (ban->node_uid == NULL) /* a record that was imported without its selectors */
		ban->node_uid = slash == NULL ? ban->agent_id : slash + 1;
	ban->next = reading->bans;
	reading->bans = ban;
	return CODE_OK;
}

enum code node_bans_read(struct view *view, struct arena *arena, const struct node_ban **out, struct err *err)
{
	static const struct agent_filter filter = { .attestation_type = "k8s_psat", .banned = 1, .can_reattest = -1 };
	struct reading reading = { .view = view, .arena = arena };

	TRY(view_agents(view, &filter, 0, 0, add_ban, &reading, err));
	*out = reading.bans;
	return CODE_OK;
}

/* --- a token --- */

static const struct node_ban *find_by_uid(const struct node_ban *bans, const char *uid)
{
	for (const struct node_ban *ban = bans; ban != NULL && uid != NULL; ban = ban->next)
		if (strcmp(ban->node_uid, uid) == 0)
			return ban;
	return NULL;
}

static bool may_have_name(const struct node_ban *bans, const char *name)
{
	for (const struct node_ban *ban = bans; ban != NULL; ban = ban->next)
		if (ban->node_name == NULL || strcmp(ban->node_name, name) == 0)
			return true;
	return false;
}

bool node_bans_need_lookup(const struct node_ban *bans, const struct token_origin *origin)
{
	if (bans == NULL || find_by_uid(bans, origin->node_uid) != NULL)
		return false;
	if (origin->node_name != NULL) /* if the node was registered again, the token has an outdated UID */
		return may_have_name(bans, origin->node_name);
	return origin->node_uid == NULL && (origin->pod_name != NULL || origin->may_be_legacy);
}

static enum code lookup_failed(enum code rc, struct err *err)
{
	return err_wrap(err, rc == CODE_CANCELLED ? rc : CODE_UNAVAILABLE,
			"cannot tell whether the agent on the pod's node is banned");
}

/* While the node does not exist, it may be a banned one. That is UNAVAILABLE, so the proxy tries again. */
static enum code check_node(const struct node_ban *bans, const char *name, struct kube_asking *asking, struct err *err)
{
	const struct node_ban *ban;
	struct kube_node node;
	enum code rc;

	if (!may_have_name(bans, name))
		return CODE_OK;
	rc = kube_get_node(asking, name, &node, err);
	if (rc != CODE_OK)
		return lookup_failed(rc, err);
	ban = find_by_uid(bans, node.uid);
	return ban == NULL ? CODE_OK : err_set(err, CODE_UNAUTHENTICATED, BANNED, ban->agent_id);
}

static enum code check_pod(const struct node_ban *bans, const struct token_origin *origin, struct kube_asking *asking,
			   struct err *err)
{
	struct kube_pod pod;
	enum code rc = kube_get_pod(asking, origin->namespace, origin->pod_name, &pod, err);

	if (rc != CODE_OK && asking->status != 404)
		return lookup_failed(rc, err);
	if (rc != CODE_OK || origin->pod_uid == NULL || strcmp(pod.uid, origin->pod_uid) != 0)
		return err_set(err, CODE_UNAUTHENTICATED, "the token's pod no longer exists");
	return pod.node_name[0] == '\0' ? CODE_OK : check_node(bans, pod.node_name, asking, err);
}

static enum code check_legacy(const struct node_ban *bans, struct kube_asking *asking, struct err *err)
{
	for (const struct node_ban *ban = bans; ban != NULL; ban = ban->next) {
		struct kube_node node = { .uid = ban->node_uid };
		enum code rc = ban->node_name == NULL ? CODE_OK : kube_get_node(asking, ban->node_name, &node, err);

		if (rc != CODE_OK && asking->status != 404)
			return lookup_failed(rc, err);
		if (rc == CODE_OK && strcmp(node.uid, ban->node_uid) == 0)
			return err_set(
				err, CODE_UNAUTHENTICATED,
				"a legacy service account token may come from the node of the banned agent '%s'; "
				"use a projected token or `kubectl create token`, or delete that Kubernetes node",
				ban->agent_id);
	}
	return CODE_OK;
}

enum code node_bans_check(const struct node_ban *bans, const struct token_origin *origin, struct kube_asking *asking,
			  struct err *err)
{
	const struct node_ban *ban = find_by_uid(bans, origin->node_uid);

	if (ban != NULL)
		return err_set(err, CODE_UNAUTHENTICATED, BANNED, ban->agent_id);
	if (!node_bans_need_lookup(bans, origin))
		return CODE_OK;
	if (origin->node_name != NULL)
		return check_node(bans, origin->node_name, asking, err);
	return origin->pod_name != NULL ? check_pod(bans, origin, asking, err) : check_legacy(bans, asking, err);
}
