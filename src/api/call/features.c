/* SPDX-License-Identifier: Apache-2.0 */
#include "api/call/features.h"

#include "raft/replica.h"
#include "server/server.h"

enum code call_require_features(struct call *call, uint64_t features, const char *what)
{
	struct replica_member *members;

	for (size_t i = 0, n = replica_members(call->server->replica, call->arena, &members); i < n; i++)
		if ((members[i].features & features) != features)
			return err_set(
				call->err, CODE_FAILED_PRECONDITION,
				"member '%s' (version %s) does not support %s: nothing was changed; upgrade that "
				"member first",
				members[i].name, members[i].software, what);
	return CODE_OK;
}
