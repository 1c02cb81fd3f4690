/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.CallerRoles. It also works on a single server. */
#include "api/access/svc_caller.h"

#include "api/call/author.h"
#include "server/server.h"
#include "store/role.h"

#include "caller.pb-c.h"

static const char *access_name(const struct caller *caller)
{
	if (caller->roles != NULL)
		return "role";
	if (caller->local)
		return "local";
	return caller->as & WHO_ADMIN ? "admin" : "operator";
}

enum code cluster_caller_roles(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	const struct roles *roles = call->caller->roles;
	Pb__CallerRoles *out = reply;

	out->caller = call_author_name(call);
	out->access = access_name(call->caller);
	out->trust_domain = call->server->td;
	if (roles == NULL)
		return CODE_OK;
	out->roles = arena_alloc(call->arena, roles->n * sizeof *out->roles);
	for (; out->n_roles < roles->n; out->n_roles++) {
		out->roles[out->n_roles] = arena_memdup(call->arena, roles->items[out->n_roles], sizeof **out->roles);
		out->roles[out->n_roles]->n_members = 0;
	}
	return CODE_OK;
}
