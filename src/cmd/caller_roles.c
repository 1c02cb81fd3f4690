/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/caller_roles.h"

#include "caller.pb-c.h"

enum code caller_roles_fetch(struct cli *cli, const struct roles **out, struct err *err)
{
	const Pb__CallerRoles *reply;
	enum code rc = cli_caller(cli, &reply, err);
	struct roles roles;

	*out = NULL;
	if (rc == CODE_UNIMPLEMENTED || (rc == CODE_OK && reply->n_roles == 0))
		return CODE_OK;
	TRY(rc);
	roles = (struct roles){ reply->roles, reply->n_roles, reply->trust_domain };
	*out = arena_memdup(cli->arena, &roles, sizeof roles);
	return CODE_OK;
}
