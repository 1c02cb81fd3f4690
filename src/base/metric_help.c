/* SPDX-License-Identifier: Apache-2.0 */
/* The description of every metric of the server and the agent. tests/tools/metric_reference.py generates the tables of
 * docs/reference/metrics.md from the rows and the section comments, and checks the rows against the code. */
#include "base/metric_help.h"

#include <stdbool.h>
#include <string.h>

/* A dot in a name is a dot for StatsD, and an underscore for Prometheus.
 * A `*` in a name matches any text. Labels are written "name" or "name=value,value". Only the manual uses the type and
 * the labels. The table is one string because an array of pointers needs relocations, which would cost every agent
 * private memory even with metrics turned off. */
#define METRIC(name, type, labels, help) name "\0" help "\0"

/* clang-format off */
static const char table[] =
	/* --- Agents, entries and SVIDs --- */
	METRIC(NAME "_agents", gauge, "state=attested,banned", "Number of agents in the trust domain.")
	METRIC(NAME "_agents_connected", gauge, "", "Number of agents that are connected to this node.")
	METRIC(NAME "_entries", gauge, "", "Number of registration entries, without the test entries of drills.")
	METRIC(NAME "_entries_broken", gauge, "",
	       "Number of entries that cannot work, as of the last count. Absent until the first count after a start.")
	METRIC(NAME "_history_recording", gauge, "", "1 if the change history records changes, otherwise 0.")
	METRIC(NAME "_history_records", gauge, "",
	       "Size of the change history in records. A record counts once for each started KiB.")
	METRIC(NAME "_history_max_records", gauge, "",
	       "Size at which the change history drops old records, or 0 if the recording has never started.")
	METRIC(NAME "_svid_issue_seconds", histogram, "kind=x509,jwt,x509_ca",
	       "Time to sign an SVID, including the round trip if another member signs it for this node.")
	METRIC(NAME "_svid_rotation_failures_total", counter, "kind=x509,jwt,x509_ca,agent,server",
	       "SVIDs that this node failed to sign or renew, not counting invalid, denied or canceled requests. The "
	       "kinds agent and server are the SVIDs of agents and of this node.")
	METRIC(NAME "_registrar_pods", gauge, "cluster state=registered,refused,waiting",
	       "Number of pods that need a SPIFFE ID from the registrar. A waiting pod has no Kubernetes node yet or "
	       "is queued. Only the leader reports this metric.")
	METRIC(NAME "_registrar_seen_timestamp_seconds", gauge, "cluster kind=pods,nodes",
	       "Unix time of the last response that the registrar received from the Kubernetes API server.")
	METRIC(NAME "_oidc_keys_failing", gauge, "issuer use=attestor,exchange",
	       "1 if this node's latest refresh of the OIDC issuer's keys has failed or is unfinished, else 0.")
	METRIC(NAME "_pod_certificates_pending", gauge, "cluster",
	       "Number of pending requests for Pod Certificates that this node has tried and failed to answer.")
	METRIC(NAME "_pod_certificates_api_failing", gauge,
	       "cluster resource=clustertrustbundles,podcertificaterequests",
	       "1 if this node cannot use the Kubernetes resource, and otherwise 0.")
	METRIC(NAME "_exchanges_total", counter,
	       "type=x509,jwt result=issued,invalid_token,denied,ambiguous,bad_request,limited,unavailable,canceled",
	       "Requests to exchange an OIDC token for an SVID.")

	/* --- Rejected requests --- */
	METRIC(NAME "_denied_total", counter,
	       "reason=AGENT_EXPIRED,AGENT_NOT_ATTESTED,AGENT_NOT_ACTIVE,AGENT_BANNED,"
	       "AGENT_MUST_REATTEST,NOT_ALLOWED",
	       "API calls that failed with PermissionDenied or Unauthenticated.")
	METRIC(NAME "_refused_total", counter,
	       "caller=local,anonymous,known limit=connections,calls,memory,silence,lines,news",
	       "Connections, calls and log lines that were rejected because a caller reached a resource limit.")
	METRIC(NAME "_signer_refused_total", counter, "",
	       "Writes from signers that were rejected because a signer is not allowed to make them.")

	/* --- Authorities and federation --- */
	METRIC(NAME "_x509_authority_not_after_seconds", gauge,
	       "authority_id node role=root,intermediate state=prepared,active,old,tainted,upstream",
	       "Unix time at which the CA certificate expires.")
	METRIC(NAME "_x509_authority_not_before_seconds", gauge,
	       "authority_id node role=root,intermediate state=prepared,active,old,tainted,upstream",
	       "Unix time at which the CA certificate becomes valid.")
	METRIC(NAME "_server_svid_not_after_seconds", gauge, "",
	       "Unix time at which this node's own X509-SVID expires.")
	METRIC(NAME "_key_process_restarts_total", counter, "",
	       "Restarts of the key process after it exited or stopped responding.")
	METRIC(NAME "_upstream_authority_files_unusable", gauge, "",
	       "1 if the files of the disk UpstreamAuthority have changed and the new files cannot be used, "
	       "otherwise 0.")
	METRIC(NAME "_federated_bundle_refreshed_timestamp_seconds", gauge, "trust_domain_id",
	       "Unix time of the last successful refresh of the federated bundle by this node. Use the maximum of all "
	       "nodes.")
	METRIC(NAME "_federated_bundle_expiry_timestamp_seconds", gauge, "trust_domain_id",
	       "Unix time at which the last CA of the federated bundle expires. Only the leader exports it.")
	METRIC(NAME "_federation_state", gauge, "trust_domain_id state",
	       "1 for the state that `federation status` shows. Only the leader exports it.")
	METRIC(NAME "_bundle_publish_total", counter, "plugin status",
	       "Attempts to publish the local trust bundle with a BundlePublisher.")

	/* --- Backups --- */
	METRIC(NAME "_backup_last_success_timestamp_seconds", gauge, "name",
	       "Unix time of this node's newest verified backup, or 0 if there is none.")
	METRIC(NAME "_backup_keys_end_timestamp_seconds", gauge, "name",
	       "Unix time until which this node's newest backup restores without disturbing agents, or 0 if there is "
	       "no backup or it lacks the keys.")
	METRIC(NAME "_backup_size_bytes", gauge, "name", "Size of this node's newest backup, or 0 if there is none.")
	METRIC(NAME "_backup_interval_seconds", gauge, "name", "Configured time between this node's backups.")
	METRIC(NAME "_backup_failures_total", counter, "name", "Backups that failed on this node.")
	METRIC(NAME "_backup_failing", gauge, "name",
	       "1 if this node's last attempt failed, was skipped or hangs, otherwise 0.")
	METRIC(NAME "_cluster_backup_last_success_timestamp_seconds", gauge, "cluster_id name",
	       "Unix time of the newest verified backup of any member, or 0 if there is none.")
	METRIC(NAME "_cluster_backup_keys_end_timestamp_seconds", gauge, "cluster_id name",
	       "Unix time until which the newest backup of any member restores without disturbing agents, or 0 if "
	       "there is no backup or it lacks the keys.")
	METRIC(NAME "_cluster_backup_interval_seconds", gauge, "cluster_id name",
	       "Shortest time between backups that any member has configured.")

	/* --- Cluster --- */
	METRIC(NAME "_cluster_quorum", gauge, "",
	       "1 if this node is the leader or has contact with it, and a majority can write. Otherwise 0.")
	METRIC(NAME "_cluster_healthy", gauge, "",
	       "1 if the verdict of this server's status is healthy, otherwise 0.")
	METRIC(NAME "_problem", gauge, "code subject member severity=advice,warning,critical due_to",
	       "1 for each problem that the status of this server or agent lists. Otherwise absent. The label due_to "
	       "has the code of another problem that explains this one.")
	METRIC(NAME "_certificate_not_after_seconds", gauge, "code subject",
	       "When a serving certificate, an agent's credential or a CA of an attestor expires.")
	METRIC(NAME "_cluster_problem", gauge, "member code",
	       "1 if the member or one of its links has the problem given by the code label. A healthy member has "
	       "the value 0 and the code ok.")
	METRIC(NAME "_cluster_survives", gauge, "",
	       "Number of additional voters that can fail before the cluster loses quorum.")
	METRIC(NAME "_cluster_members", gauge, "role=leader,follower,candidate,learner,signer,spare",
	       "Number of members.")
	METRIC(NAME "_member_info", gauge, "member role=leader,follower,candidate,learner,signer,spare",
	       "Always 1. The labels give this node's member name and its role.")
	METRIC(NAME "_cluster_state_differs", gauge, "",
	       "1 if the members' states have diverged and no majority has the same state, otherwise 0.")
	METRIC(NAME "_autopilot_swaps_total", counter, "",
	       "Votes that this node, as the leader, moved from a voter to its replacement.")
	METRIC(NAME "_signing_budget_seconds", gauge, "",
	       "Time for which this node can keep signing without a leader. Equals max_staleness while the node has "
	       "contact with the leader.")
	METRIC(NAME "_reattestable_agents", gauge, "",
	       "Number of agents that re-attest instead of renewing their SVID. Re-attestation requires a leader.")
	METRIC(NAME "_reattestable_agents_end_seconds", gauge, "",
	       "Unix time at which the first SVID of an agent that re-attests expires, or 0 if there is no such "
	       "agent.")
	METRIC(NAME "_epoch", gauge, "",
	       "Cluster epoch. It increases when the cluster is recovered or rebuilt from a snapshot file.")
	METRIC(NAME "_revision", gauge, "", "Revision of this node's state. It increases with every change.")

	/* --- Raft --- */
	METRIC(NAME "_raft_is_leader", gauge, "", "1 if this node is the leader, otherwise 0.")
	METRIC(NAME "_raft_term", gauge, "", "Current Raft term.")
	METRIC(NAME "_raft_elections_total", counter, "", "Elections that this node started.")
	METRIC(NAME "_raft_handovers_total", counter, "", "Leadership transfers from this node to a healthier member.")
	METRIC(NAME "_raft_commit_index", gauge, "",
	       "Index of the last Raft log entry that this node knows to be committed.")
	METRIC(NAME "_raft_applied_index", gauge, "", "Index of the last Raft log entry that this node has applied.")
	METRIC(NAME "_raft_commit_seconds", histogram, "", "Time from proposing a write until it is applied.")
	METRIC(NAME "_raft_log_sync_seconds", histogram, "", "Time to sync the Raft log to disk.")
	METRIC(NAME "_raft_peer_lag", gauge, "peer",
	       "Number of committed Raft log entries that the peer has not applied.")
	METRIC(NAME "_raft_peer_lag_seconds", gauge, "peer",
	       "Age of the oldest committed Raft log entry that the peer has not applied.")
	METRIC(NAME "_raft_peer_last_contact_seconds", gauge, "peer", "Time since the last response from the peer.")
	METRIC(NAME "_raft_snapshot_bytes", gauge, "",
	       "Size of the last Raft snapshot that this node created for another member.")
	METRIC(NAME "_forwarded_total", counter, "result=taken,refused,lost",
	       "Writes that this node forwarded to the leader. The leader accepted them (taken), rejected them "
	       "(refused) or did not respond (lost).")

	/* --- Disk and stalls --- */
	METRIC(NAME "_state_bytes", gauge, "", "Size of the state database.")
	METRIC(NAME "_store_steps_total", counter, "access=read,write",
	       "Instructions that SQLite has run on the state database. They measure work on any hardware.")
	METRIC(NAME "_disk_free_bytes", gauge, "", "Free space on the file system of the data directory.")
	METRIC(NAME "_disk_wait_seconds", gauge, "", "Age of this node's oldest unfinished disk write.")
	METRIC(NAME "_apply_wait_seconds", gauge, "",
	       "Age of this node's oldest unfinished update of the state database.")
	METRIC(NAME "_signing_wait_seconds", gauge, "", "Age of this node's oldest unfinished signing operation.")

	/* --- Process --- */
	METRIC(NAME "_process_cpu_milliseconds_total", counter, "",
	       "CPU time that the server process has used, without its external plugins.")
	METRIC(NAME "_process_resident_memory_bytes", gauge, "",
	       "Resident memory of the server process, without its external plugins.")

	/* --- Server metrics with SPIRE's names --- */
	METRIC("rateLimit_*", counter, "status", "API calls that were subject to a rate limit.")
	METRIC("rateLimit_*_elapsed_time", summary, "status",
	       "Time that API calls waited for a rate limit, in milliseconds.")
	METRIC("server_ca.sign.x509_svid", counter, "", "X509-SVIDs signed, including those for health checks.")
	METRIC("server_ca.sign.jwt_svid", counter, "", "JWT-SVIDs signed.")
	METRIC("server_ca.sign.x509_ca_svid", counter, "", "CA certificates signed for downstream servers.")
	METRIC("ca.manager.x509_ca.prepare", counter, "status", "Attempts to prepare a new CA on this node.")
	METRIC("ca.manager.x509_ca.prepare.elapsed_time", summary, "status", "Time to prepare a CA, in milliseconds.")
	METRIC("ca.manager.jwt_key.prepare", counter, "status", "Attempts to prepare a new JWT key on this node.")
	METRIC("ca.manager.jwt_key.prepare.elapsed_time", summary, "status",
	       "Time to prepare a JWT key, in milliseconds.")
	METRIC("ca.manager.x509_ca.activate", counter, "", "CAs activated on this node.")
	METRIC("manager.jwt_key.activate", counter, "", "JWT keys activated on this node.")
	METRIC("manager.x509_ca.rotate.expiration", gauge, "trust_domain_id",
	       "Unix time at which this node's active CA expires.")
	METRIC("manager.x509_ca.rotate.ttl", gauge, "trust_domain_id",
	       "Remaining lifetime of this node's active CA when it was activated, in seconds. The value does not "
	       "count down.")
	METRIC("svid.rotate", counter, "status", "Attempts to renew this node's own X509-SVID.")
	METRIC("svid.rotate.elapsed_time", summary, "status",
	       "Time to renew this node's own X509-SVID, in milliseconds.")
	METRIC("bundle_manager.fetch.federated_bundle", counter, "status trust_domain_id",
	       "Attempts to fetch a federated bundle. A failed attempt has the status Unknown.")
	METRIC("bundle_manager.fetch.federated_bundle.elapsed_time", summary, "status trust_domain_id",
	       "Time to fetch a federated bundle, in milliseconds.")
	METRIC("bundle_manager.update.federated_bundle", counter, "trust_domain_id",
	       "Fetches that changed the federated bundle.")

	/* --- Agent synchronization and attestation --- */
	METRIC(NAME "_agent_last_sync_timestamp_seconds", gauge, "",
	       "Unix time at which a server last confirmed the agent's entries, or 0 if none has yet.")
	METRIC(NAME "_agent_svid_expiry_timestamp_seconds", gauge, "",
	       "Unix time at which the agent's own SVID expires.")
	METRIC(NAME "_agent_disk_failing", gauge, "",
	       "1 while the agent cannot store its keys, SVID or trust bundle, otherwise 0.")
	METRIC("bootstrapped", gauge, "", "1 if the agent has received a trust bundle from a server, otherwise 0.")
	METRIC("bootstraped", gauge, "", "The same as `bootstrapped`, under the name that SPIRE 1.13 uses.")
	METRIC("bootstrap_attempts", gauge, "mode=bootstrap,rebootstrap",
	       "Number of attempts to bootstrap since the agent started or began to bootstrap again.")
	METRIC("node.attestor.new_svid", counter, "attestor status",
	       "Node attestation attempts while the agent has no SVID.")
	METRIC("node.attestor.new_svid.elapsed_time", summary, "attestor status",
	       "Duration of node attestation while the agent has no SVID, in milliseconds.")
	METRIC("node.attest", counter, "status", "Attempts to re-attest the agent.")
	METRIC("node.attest.elapsed_time", summary, "status", "Duration of re-attestation, in milliseconds.")
	METRIC("agent_svid.rotate", counter, "status", "Attempts to renew the agent's own SVID.")
	METRIC("agent_svid.rotate.elapsed_time", summary, "status",
	       "Time to renew the agent's own SVID, in milliseconds.")
	METRIC("manager.sync.fetch_entries_updates", counter, "status",
	       "Attempts to sync entries and bundles from a server.")
	METRIC("manager.sync.fetch_entries_updates.elapsed_time", summary, "status",
	       "Time to sync entries and bundles, in milliseconds.")
	METRIC("manager.sync.fetch_svids_updates", counter, "status",
	       "Requests to a server to sign a batch of workload X509-SVIDs.")
	METRIC("manager.sync.fetch_svids_updates.elapsed_time", summary, "status",
	       "Time to obtain a batch of workload X509-SVIDs, in milliseconds.")
	METRIC("sync_bundles_total", gauge, "", "Number of trust bundles that the agent holds.")
	METRIC("sync_entries_total", gauge, "", "Number of entries that the agent holds.")
	METRIC("sync_entries_missing", gauge, "", "Number of entries that the last sync added.")
	METRIC("sync_entries_stale", gauge, "", "Number of entries that the last sync updated.")
	METRIC("sync_entries_dropped", gauge, "", "Number of entries that the last sync removed.")

	/* --- Agent cache --- */
	METRIC("lru_cache_record_map_size", gauge, "", "Number of entries in the agent's cache.")
	METRIC("lru_cache_svid_map_size", gauge, "",
	       "Number of X509-SVIDs in the agent's cache, not counting those for an SVIDStore.")
	METRIC("jwt_svid_cache_size", gauge, "", "Number of JWT-SVIDs in the agent's cache.")
	METRIC("lru_cache_entry_add", counter, "", "Entries added to the agent's cache.")
	METRIC("lru_cache_entry_update", counter, "", "Entries updated in the agent's cache.")
	METRIC("lru_cache_entry_remove", counter, "", "Entries removed from the agent's cache.")
	METRIC("cache_manager.expiring_svids", summary, "", "Number of workload X509-SVIDs in each batch of renewals.")
	METRIC("cache_manager.tainted_x509_svids.workload", summary, "",
	       "Number of workload X509-SVIDs that had to be renewed each time a CA was tainted.")

	/* --- Agent APIs --- */
	METRIC("workload_api.connection", counter, "", "Finished Workload API calls and streams.")
	METRIC("workload_api.connections", gauge, "", "Number of open Workload API calls and streams.")
	METRIC("sds_api.connection", counter, "", "Finished Envoy SDS calls and streams.")
	METRIC("sds_api.connections", gauge, "", "Number of open Envoy SDS calls and streams.")
	METRIC("delegated_identity_api.connection", counter, "", "Finished Delegated Identity API calls and streams.")
	METRIC("delegated_identity_api.connections", gauge, "",
	       "Number of open Delegated Identity API calls and streams.")
	METRIC("workload_api.workload_attestation", counter, "status", "Workload attestations.")
	METRIC("workload_api.workload_attestation.elapsed_time", summary, "status",
	       "Time to attest a workload with all attestors, in milliseconds.")
	METRIC("workload_api.workload_attestor", counter, "status attestor", "Calls to a workload attestor.")
	METRIC("workload_api.workload_attestor.elapsed_time", summary, "status attestor",
	       "Duration of a call to a workload attestor, in milliseconds.")
	METRIC("workload_api.discovered_selectors", summary, "",
	       "Number of selectors found in each workload attestation.")
	METRIC("workload_api.rate_limit_exceeded", counter, "method", "Calls rejected by `experimental.ratelimit`.")

	/* --- Server and agent metrics --- */
	METRIC("started", gauge, "trust_domain_id version",
	       "Always 1. The labels give the trust domain and the version.")
	METRIC("uptime_in_ms", gauge, "", "Time since the process started, in milliseconds.")
	METRIC("rpc_*", counter, "status", "Finished calls of the API method.")
	METRIC("rpc_*_elapsed_time", summary, "status", "Duration of calls of the API method, in milliseconds.")
	METRIC(NAME "_log_dropped_total", counter, "kind=line,audit",
	       "Log lines and audit records that were dropped because the log queue was full or a write failed.")
	METRIC(NAME "_log_failing", gauge, "",
	       "1 while writes to the log fail, or `log_file` cannot be rotated or opened again, otherwise 0.")
	METRIC(NAME "_plugin_runs", gauge, "type name",
	       "1 if the external plugin is running and responsive, otherwise 0.")
	METRIC(NAME "_plugin_restarts_total", counter, "type name", "Restarts of the external plugin.")
	METRIC("*", any, "", "Metric reported by an external plugin.");
/* clang-format on */

static bool is_same_name(const char *dotted, const char *name)
{
	while (*dotted != '\0' && (*dotted == '.' ? '_' : *dotted) == *name) {
		dotted++;
		name++;
	}
	return *dotted == '\0' && *name == '\0';
}

static bool matches(const char *pattern, const char *name)
{
	const char *star = strchr(pattern, '*');
	size_t head, tail, len = strlen(name);

	if (star == NULL)
		return is_same_name(pattern, name);
	head = (size_t)(star - pattern);
	tail = strlen(star + 1);
	return len >= head + tail && strncmp(name, pattern, head) == 0 && strcmp(name + len - tail, star + 1) == 0;
}

/* Returns the longest pattern that matches. The last row matches every name. */
static const char *find_pattern(const char *name)
{
	const char *best = "";

	for (const char *pattern = table; *pattern != '\0';) {
		const char *help = pattern + strlen(pattern) + 1;

		if (strlen(pattern) > strlen(best) && matches(pattern, name))
			best = pattern;
		pattern = help + strlen(help) + 1;
	}
	return best;
}

const char *metric_help(const char *name)
{
	const char *pattern = find_pattern(name);

	return pattern + strlen(pattern) + 1;
}

const char *metric_dotted_name(const char *name)
{
	const char *pattern = find_pattern(name);

	return strchr(pattern, '*') == NULL ? pattern : name;
}
