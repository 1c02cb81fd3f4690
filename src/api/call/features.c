/* SPDX-License-Identifier: Apache-2.0 */
#include "api/call/features.h"

#include "raft/replica.h"
#include "server/server.h"

enum code call_require_features(struct call *call, uint64_t features, const char *what)
{
	const struct config *config = call->server->config;
	struct replica_cluster cluster;

	if (config == NULL || !config->cluster.enabled ||
	    replica_cluster(call->server->replica, call->arena, &cluster, NULL) != CODE_OK)
		return CODE_OK;
	for (size_t i = 0; i < cluster.n; i++) {
		const struct replica_member *member = &cluster.members[i];

		if (!member->removed && (member->features & features) != features)
			return err_set(
				call->err, CODE_FAILED_PRECONDITION,
				"member '%s' (version %s) does not support %s: nothing was changed; upgrade that "
				"member first",
				member->name, member->software, what);
	}
	return CODE_OK;
}
