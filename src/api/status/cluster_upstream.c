/* SPDX-License-Identifier: Apache-2.0 */
#include "api/status/cluster_upstream.h"

#include "api/status/cluster_problems.h"
#include "authority/upstream.h"
#include "authority/upstream_chain.h"
#include "availability/availability.h"
#include "base/gotime.h"
#include "server/server.h"
#include "store/view.h"

/* `name` is NULL for a single server. */
static enum code check_node(struct call *call, struct view *view, const Pb__Bundle *bundle, const char *node_id,
			    const char *name, Pb__ClusterStatus *status)
{
	struct cluster_problem problem = { .kind = PROBLEM_UPSTREAM_CA_EXPIRES, .member = name };
	const Pb__Journal__X509Authority *ca;
	int64_t now_s = call_now_s(call);
	struct upstream_expiry expiry;
	char when[GO_TIME_MAX];
	Pb__Journal *journal;
	enum code rc = view_journal(view, node_id, call->arena, &journal, call->err);

	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	ca = upstream_newest_ca(call->server->config, journal);
	if (ca == NULL || !upstream_expires_soon(ca, bundle, now_s, call->arena, &expiry))
		return CODE_OK;
	problem.text = arena_printf(call->arena, "the upstream %s CA of %s %s at %s (subject key ID %s)",
				    expiry.is_root ? "root" : "intermediate", name != NULL ? name : "this server",
				    expiry.facts.not_after_s > now_s ? "expires" : "expired",
				    go_time_rfc3339(expiry.facts.not_after_s, when), expiry.facts.subject_key_id);
	problem.remedy = upstream_expiry_remedy(&expiry);
	problem.degrades = expiry.is_urgent;
	cluster_add_problem(call->arena, status, &problem);
	return CODE_OK;
}

static void check_own_files(struct call *call, Pb__ClusterStatus *status)
{
	const struct upstream *upstream = call->server->config->upstream;
	struct cluster_problem problem = { .kind = PROBLEM_UPSTREAM_FILES_UNUSABLE };

	if (upstream == NULL || upstream->trouble == NULL)
		return;
	problem.member = status->node[0] != '\0' ? status->node : NULL;
	problem.text = upstream->trouble(upstream->self, call->arena);
	if (problem.text != NULL)
		cluster_add_problem(call->arena, status, &problem);
}

enum code cluster_add_upstream_problems(struct call *call, Pb__ClusterStatus *status)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Member **members;
	Pb__Bundle *bundle;
	enum code rc;
	size_t n;

	check_own_files(call, status);
	TRY(call_view(call, &view));
	rc = view_bundle(view, call->server->td, call->arena, &bundle, call->err);
	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? CODE_OK : rc;
	if (has_no_cluster(call->server->availability))
		return check_node(call, view, bundle, call->server->node, NULL, status);
	TRY(view_members(view, call->arena, &members, &n, call->err));
	for (size_t i = 0; i < n; i++)
		if (!members[i]->removed)
			TRY(check_node(call, view, bundle, members[i]->node_id, members[i]->name, status));
	return CODE_OK;
}
