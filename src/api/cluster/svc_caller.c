/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.CallerRoles. It also works on a single server. */
#include "api/cluster/svc_caller.h"

#include "store/role.h"

#include "caller.pb-c.h"

enum code cluster_caller_roles(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	const struct roles *roles = call->caller->roles;
	Pb__CallerRoles *out = reply;

	if (roles == NULL)
		return CODE_OK;
	out->trust_domain = roles->td;
	out->roles = arena_alloc(call->arena, roles->n * sizeof *out->roles);
	for (; out->n_roles < roles->n; out->n_roles++) {
		out->roles[out->n_roles] = arena_memdup(call->arena, roles->items[out->n_roles], sizeof **out->roles);
		out->roles[out->n_roles]->n_members = 0;
	}
	return CODE_OK;
}
