/* SPDX-License-Identifier: Apache-2.0 */
/* A signer stands where fewer people look after it: its socket and its port serve agents, and what changes the cluster
 * for all is asked of a voter. The voters hold the same line against what signers send them (raft/signer.h). */
#include "api/auth/signer_rights.h"

#include "server/server.h"

#include <string.h>

enum { MEMBERS = 1u << 31 }; /* no permission opens it */

static const struct {
	const char *service, *method; /* the end of the service's name */
	unsigned permission;
} rules[] = {
	{ ".Entry", "BatchCreateEntry", CONFIG_SIGNER_ENTRIES },
	{ ".Entry", "BatchUpdateEntry", CONFIG_SIGNER_ENTRIES },
	{ ".Entry", "BatchDeleteEntry", CONFIG_SIGNER_ENTRIES },
	{ ".SVID", "MintX509SVID", CONFIG_SIGNER_ENTRIES },
	{ ".SVID", "MintJWTSVID", CONFIG_SIGNER_ENTRIES },
	{ ".Agent", "DeleteAgent", CONFIG_SIGNER_AGENTS },
	{ ".Agent", "BanAgent", CONFIG_SIGNER_AGENTS },
	{ ".Agent", "CreateJoinToken", CONFIG_SIGNER_AGENTS },
	{ ".Bundle", "AppendBundle", CONFIG_SIGNER_AUTHORITIES },
	{ ".Bundle", "BatchCreateFederatedBundle", CONFIG_SIGNER_FEDERATION },
	{ ".Bundle", "BatchUpdateFederatedBundle", CONFIG_SIGNER_FEDERATION },
	{ ".Bundle", "BatchSetFederatedBundle", CONFIG_SIGNER_FEDERATION },
	{ ".Bundle", "BatchDeleteFederatedBundle", CONFIG_SIGNER_FEDERATION },
	{ ".TrustDomain", "BatchCreateFederationRelationship", CONFIG_SIGNER_FEDERATION },
	{ ".TrustDomain", "BatchUpdateFederationRelationship", CONFIG_SIGNER_FEDERATION },
	{ ".TrustDomain", "BatchDeleteFederationRelationship", CONFIG_SIGNER_FEDERATION },
	{ ".TrustDomain", "RefreshBundle", CONFIG_SIGNER_FEDERATION },
	{ ".Cluster", "CheckEndpoint", CONFIG_SIGNER_FEDERATION },
	{ ".Cluster", "BeginRotation", MEMBERS },
	{ ".Cluster", "RetireAuthorities", MEMBERS },
	{ ".Cluster", "Token", MEMBERS },
	{ ".Cluster", "Remove", MEMBERS },
	{ ".Cluster", "Promote", MEMBERS },
	{ ".Cluster", "Demote", MEMBERS },
	{ ".Cluster", "Replace", MEMBERS },
	{ ".Cluster", "PauseAutopilot", MEMBERS },
	{ ".Cluster", "Transfer", MEMBERS },
	{ ".Cluster", "Isolate", MEMBERS },
	{ ".Cluster", "SnapshotRestore", MEMBERS },
	{ ".Cluster", "SettingsChange", MEMBERS },
	{ ".Cluster", "LoginCreate", MEMBERS },
	{ ".Cluster", "LoginRedeem", MEMBERS },
	{ ".Cluster", "LoginRevoke", MEMBERS },
	{ ".Cluster", "RoleSet", MEMBERS },
	{ ".Cluster", "RoleDelete", MEMBERS },
};

static bool ends_with(const char *text, const char *end)
{
	size_t len = strlen(text), n = strlen(end);

	return len >= n && strcmp(text + len - n, end) == 0;
}

static unsigned needed(const struct route *route)
{
	for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++)
		if (strcmp(route->method, rules[i].method) == 0 && ends_with(route->service, rules[i].service))
			return rules[i].permission;
	return 0;
}

static const char *word(unsigned permission)
{
	return permission == CONFIG_SIGNER_ENTRIES      ? "entries"
	       : permission == CONFIG_SIGNER_AGENTS     ? "agents"
	       : permission == CONFIG_SIGNER_FEDERATION ? "federation"
							: "authorities";
}

static const struct replica_member *voter_of(const struct replica_cluster *cluster)
{
	const struct replica_member *found = NULL;

	for (size_t i = 0; i < cluster->n; i++)
		if (cluster->members[i].voter && (found == NULL || cluster->members[i].leader))
			found = &cluster->members[i];
	return found;
}

enum code signer_may(struct call *call, unsigned permission)
{
	const struct server *server = call->server;
	const struct replica_member *voter;
	struct replica_cluster cluster;

	if (permission == 0 || server->config == NULL || (permission & server->config->cluster.signer_permissions) != 0)
		return CODE_OK;
	if (!server->config->cluster.enabled || !replica_is_signer(server->replica))
		return CODE_OK;
	TRY(replica_cluster(server->replica, call->arena, &cluster, call->err));
	voter = voter_of(&cluster);
	/* A caller over TCP may have several addresses, and tries the next one. */
	return err_set(call->err, call->caller->local ? CODE_PERMISSION_DENIED : CODE_UNAVAILABLE,
		       "'%s' is a signer and has restricted admin rights; send this request to a voter ('%s' "
		       "at %s)%s%s%s",
		       cluster.name, voter == NULL ? "?" : voter->name, voter == NULL ? "?" : voter->api_address,
		       permission == MEMBERS ? "" : ", or set cluster { signer_permissions = [\"",
		       permission == MEMBERS ? "" : word(permission),
		       permission == MEMBERS ? "" : "\"] } on all nodes");
}

enum code signer_may_call(struct call *call)
{
	return signer_may(call, needed(call->route));
}
