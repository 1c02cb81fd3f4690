/* SPDX-License-Identifier: Apache-2.0 */
#include "api/auth/auth_role.h"

#include "api/auth/auth.h"
#include "api/auth/auth_login.h"
#include "base/id.h"
#include "server/admin_ids.h"
#include "server/server.h"

struct roles *auth_roles_new(struct call *call)
{
	struct admin_ids ids = admin_ids_get(call->server);
	const char *attesting_path = call->server->config->attesting_path;
	const char **all = arena_alloc(call->arena, (ids.server.n + ids.cluster.n + 1) * sizeof *all);
	struct roles *roles = arena_zalloc(call->arena, sizeof *roles);

	for (size_t i = 0; i < ids.server.n; i++)
		all[roles->n_admin_ids++] = ids.server.items[i];
	for (size_t i = 0; i < ids.cluster.n; i++)
		all[roles->n_admin_ids++] = ids.cluster.items[i];
	if (attesting_path != NULL)
		all[roles->n_admin_ids++] =
			arena_printf(call->arena, "spiffe://%s%s", call->server->td, attesting_path);
	roles->admin_ids = all;
	roles->td = call->server->td;
	return roles;
}

enum code auth_roles_read(struct call *call, struct view *view, const struct roles **out)
{
	const char *path = path_in_trust_domain(call->caller->id, call->server->td);
	struct roles *roles;

	*out = NULL;
	if (!auth_is_login(call->caller) && (path == NULL || id_path_is_reserved(path)))
		return CODE_OK; /* an agent is never a member, so its calls need no lookup */
	roles = auth_roles_new(call);
	if (view_roles_of(view, call->caller->id, call->arena, roles, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "cannot read the caller's roles");
	*out = roles->n > 0 ? roles : NULL;
	return CODE_OK;
}

enum code auth_role_again(struct call *call)
{
	return call->caller->roles != NULL ? authorize(call) : CODE_OK;
}

enum code auth_role_require(struct call *call, const struct role_request *request)
{
	OWN_STRUCT(view) view = NULL;
	struct role_decision decision;
	const struct roles *roles;

	if (call->caller->roles == NULL)
		return CODE_OK;
	TRY(call_confirm(call, NULL));
	TRY(call_view(call, &view));
	TRY(auth_roles_read(call, view, &roles));
	TRY(view_roles_decide(view, roles ?: auth_roles_new(call), request, call->arena, &decision, call->err));
	return decision.role != NULL ? CODE_OK : err_set(call->err, CODE_PERMISSION_DENIED, "%s", decision.refusal);
}

bool auth_role_refused(const struct call *call, enum code code)
{
	return code == CODE_PERMISSION_DENIED && call->caller->roles != NULL;
}
