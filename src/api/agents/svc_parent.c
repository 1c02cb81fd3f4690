/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.CheckParent. A role may use parents whose entries and agents it cannot read. It learns only whether such a
 * parent works, which a workload would show too. */
#include "api/handlers/svc.h"
#include "base/id.h"
#include "entry_checks.pb-c.h"
#include "server/server.h"
#include "store/role.h"

enum code cluster_check_parent(struct call *call, const void *request, void *reply)
{
	const char *path = ((const Pb__CheckParentRequest *)request)->path;
	const char *id = id_join(call->server->td, path, call->arena);
	const struct roles *roles = call->caller->roles;
	bool is_allowed = roles == NULL;
	OWN_STRUCT(view) view = NULL;
	Pb__ParentCheck *out = reply;
	struct strings agents;
	uint64_t n;

	for (size_t i = 0; roles != NULL && i < roles->n; i++)
		is_allowed |= role_covers_parent(roles->items[i], path);
	if (!is_allowed)
		return err_set(call->err, CODE_PERMISSION_DENIED, "no role of the caller has this parent");
	TRY(call_view(call, &view));
	TRY(view_agents_of_parent(view, id, call_now_s(call), call->server->config->agent_ttl_s, 1, call->arena,
				  &agents, call->err));
	TRY(view_entry_count(view, &(struct entry_filter){ .spiffe_id = id }, &n, call->err));
	out->has_agent = agents.n > 0;
	out->exists = n > 0 || view_agent(view, id, call->arena, &(struct agent_record){ 0 }, NULL) == CODE_OK;
	return CODE_OK;
}
