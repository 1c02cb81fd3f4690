/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/caller_roles.h"

#include "caller.pb-c.h"

enum code caller_roles_fetch(struct cli *cli, const struct roles **out, struct err *err)
{
	const Pb__CallerRolesRequest request = PB__CALLER_ROLES_REQUEST__INIT;
	const Pb__CallerRoles *reply;
	enum code rc = cli_call(cli, RPC(CallerRoles, &request, &reply), err);
	struct roles roles;

	*out = NULL;
	if (rc == CODE_UNIMPLEMENTED || (rc == CODE_OK && reply->n_roles == 0))
		return CODE_OK;
	TRY(rc);
	roles = (struct roles){ reply->roles, reply->n_roles, reply->trust_domain };
	*out = arena_memdup(cli->arena, &roles, sizeof roles);
	return CODE_OK;
}

const char *caller_roles_text(const struct roles *roles, struct arena *arena)
{
	OWN_BUF names = { 0 };

	for (size_t i = 0; i < roles->n; i++)
		buf_printf(&names, "%s'%s'", i > 0 ? ", " : "", roles->items[i]->name);
	return arena_printf(arena, "the %s %s", cli_plural(roles->n, "role", "roles"), buf_text(&names));
}
