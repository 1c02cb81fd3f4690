/* SPDX-License-Identifier: Apache-2.0 */
#include "base/job_kinds.h"

#include <string.h>

/* clang-format off */
const struct job_kind_info job_kinds[JOB_KINDS] = {
	[JOB_NEXT_START] = {
		"next_start", JOB_CONDITION, "the next start would fail, or lack its data or a feature",
		"Correct the file before you restart. The check repeats automatically.",
	},
	[JOB_CERTIFICATE] = {
		"certificate", JOB_RETRIED, "certificate",
		"Renew or correct the files. They are read again without a restart.",
	},
	[JOB_PLUGIN] = {
		"plugin_down", JOB_RETRIED, "cannot run plugin",
		"Check the plugin's binary, and its output in the log. It is restarted "
		"automatically.",
	},
	[JOB_PLUGIN_CONFIG] = {
		"plugin_config", JOB_CONDITION, "cannot apply the new plugin_data_file of",
		"Correct the file, and send SIGUSR1 again. The plugin keeps its previous configuration.",
	},
	[JOB_METRICS] = {
		"metrics_failing", JOB_RETRIED, "cannot export metrics to",
		"Start the collector, or correct the address in the telemetry block and restart.",
	},
	[JOB_FILE_RESTORED] = {
		"file_restored", JOB_EVENT, "a deleted or damaged file was written again from memory at",
		"Find out what has changed the file. This notice clears after 10 minutes.",
	},
	[JOB_DATA_FILES] = {
		"data_lost", JOB_CONDITION, "data on disk is missing or damaged",
		"Do not restart yet. If the files were moved, move them back. Otherwise run `" NAME " snapshot save "
		"FILE` on that node, and repair its key file if that is listed too. Then stop the server, move "
		"data_dir away, and run `" NAME " snapshot restore FILE -config CONFIG -keys KEY_FILE`. If no "
		"snapshot can be saved, restore a backup "
		"(docs/incidents/disaster-recovery.md#rescue-the-state-of-a-running-server).",
		.degrades = true,
	},
	[JOB_KEY_FILE] = {
		"key_file", JOB_CONDITION, "the next start could not use the CA keys",
		"Do not restart yet. If the file is world-writable, run `chmod 600` on it, and `" NAME " ca rotate` "
		"if others had access. If it is damaged or outdated, move it away. The server writes a missing file "
		"again once its directory exists and is writable.",
		.degrades = true,
	},
	[JOB_RELOAD] = {
		"reload_failed", JOB_CONDITION, "the configuration file cannot be loaded, so the next start may fail",
		"Correct the file, and run `" NAME " reload`.",
	},
	[JOB_FEATURE] = {
		"feature_off", JOB_CONDITION, "the node runs without",
		"Remove the cause on that node. The feature then starts without a restart.",
	},
	[JOB_SIGNING] = {
		"signing_failing", JOB_RETRIED, "the KeyManager cannot sign",
		"Check the KeyManager, its permissions, and the service behind it.",
		.degrades = true,
	},
	[JOB_ROTATION] = {
		"rotation_failing", JOB_CONDITION, "cannot rotate the CA or the JWT key",
		"Remove the cause before the CA expires. The server retries automatically.",
	},
	[JOB_COMPOSER] = {
		"composer_failing", JOB_REQUESTS, "cannot sign because of CredentialComposer",
		"Check the plugin, and the service that it calls. The next success clears this problem.",
	},
	[JOB_UPSTREAM] = {
		"upstream_unreachable", JOB_RETRIED, "cannot follow the upstream authority",
		"Check that the upstream server runs, and that its agent on this machine is "
		"healthy. Until then, this node gets no new CA and learns of no revocation.",
	},
	[JOB_APPROVAL] = {
		"approval_missing", JOB_CONDITION, "a shared setting is not in effect",
		"Approve the value on that node, or set server.ca_ttl back if you did not change it "
		"(docs/reference/security-model.md#approved-settings).",
	},
	[JOB_UPSTREAM_MISSING] = {
		"upstream_missing", JOB_CONDITION, "the node creates no CA, to avoid a self-signed root",
		"Add that block to the node's configuration, and restart the node. Until then, it depends on the "
		"other members to sign. To stop using the upstream CA, see docs/deploy/upstream-ca.md.",
		.degrades = true,
	},
	[JOB_PUBLISHER] = {
		"publisher_failing", JOB_RETRIED, "cannot publish the trust bundle with",
		"Check the destination and the credentials before the next CA signs. The leader "
		"keeps retrying.",
	},
	[JOB_FEDERATION] = {
		"federation", JOB_RETRIED, "federation with",
		"Run `" NAME " federation status`, which has the remedy for each trust domain.",
	},
	[JOB_UNUSABLE_CA] = {
		"unusable_ca", JOB_CONDITION, "programs in Go cannot parse a part of the trust bundle",
		"Agents get that authority only if it is the root of a node's CA. In that case, move to another root "
		"(docs/deploy/upstream-ca.md). Otherwise, `" NAME " ca rotate -foreign` removes it, together with all "
		"other appended CAs.",
	},
	[JOB_ACME] = {
		"acme_failing", JOB_RETRIED, "ACME certificate for",
		"Check that the ACME CA can reach port 443 of this name. The node keeps retrying,"
		" and at once after a restart.",
	},
	[JOB_NODE_ATTESTOR] = {
		"attestation_failing", JOB_REQUESTS, "all recent attestations have failed with",
		"Check the attestor's settings, and the service that it calls. The next "
		"successful attestation clears this problem.",
	},
	[JOB_ATTESTOR_CA] = {
		"attestor_ca", JOB_CONDITION, "CA of NodeAttestor",
		"Add a current CA to ca_bundle_path if it has none, and restart the nodes one at a time. Then give the "
		"agents certificates from that CA.",
	},
	[JOB_ISSUER_KEYS] = {
		"issuer_keys", JOB_CONDITION, "cannot refresh the keys of issuer",
		"Remove the cause; the node keeps retrying. Its cached keys last for 24 hours, or"
		" until it restarts.",
	},
	[JOB_ISSUER_TOKENS] = {
		"issuer_key_unknown", JOB_REQUESTS, "no recent token has a known key of issuer",
		"Put the issuer's current keys into jwks_file. The next valid token clears this "
		"problem.",
	},
	[JOB_ISSUER_RULES] = {
		"issuer_rules", JOB_CONDITION, "unsafe rules of issuer",
		"Correct the issuer with `" NAME " settings set`, or in the file. Until then, its tokens "
		"get SVIDs only through entries with a claim that " NAME " knows to name a customer.",
	},
	[JOB_KUBERNETES] = {
		"kubernetes_failing", JOB_RETRIED, "cannot use the Kubernetes API for",
		"Check the API server, the kubeconfig, and the permissions of the server's "
		"service account.",
	},
	[JOB_POD_CERTIFICATES] = {
		"pod_certificates", JOB_CONDITION, "Kubernetes cluster",
		"Remove the cause; the servers keep retrying. docs/kubernetes/pod-certificates.md has the "
		"requirements and permissions.",
	},
	[JOB_BACKUP_FILE] = {
		"backup_missing", JOB_EVENT, "the newest file is missing or damaged in backup",
		"Check the destination, and what has changed the file. Then run `" NAME " snapshot "
		"backup` on that node.",
	},
	[JOB_HISTORY] = {
		"history_short", JOB_CONDITION, "the history holds less than history.keep",
		"Raise history.max_records, or lower history.keep, with `" NAME " settings set`.",
	},
	[JOB_FORMER_MEMBER] = {
		"former_member_running", JOB_CONDITION, "outdated identities may be issued by former member",
		"On that machine, run `" NAME " reset -force`, which stops the server and moves its data aside. Until "
		"then, block its API port. Do not follow that node's own advice to remove members "
		"(docs/incidents/disaster-recovery.md#if-the-lost-members-return).",
	},
	[JOB_MAINTENANCE] = {
		"maintenance_failing", JOB_RETRIED, "cannot finish the task to",
		"Remove the cause, and solve the other problems of this node. The task keeps retrying.",
	},
	[JOB_ATTESTOR_SERVICE] = {
		"attestor_unavailable", JOB_RETRIED, "cannot reach the service of WorkloadAttestor",
		"Check the attestor's settings, permissions and service, or remove the attestor.",
	},
	[JOB_WORKLOAD_ATTESTOR] = {
		"attestor_failing", JOB_REQUESTS, "cannot identify workloads with WorkloadAttestor",
		"Check the attestor's settings, permissions and service.",
		.degrades = true,
	},
	[JOB_CLOCK] = {
		"clock_offset", JOB_CONDITION, "the agent's clock differs from the server's",
		"Synchronize the clocks of both machines.",
		.degrades = true,
	},
	[JOB_CACHE] = {
		"cache_not_saved", JOB_CONDITION, "after a restart, the agent would need a server for its SVIDs",
		"Set RUNTIME_DIRECTORY to a writable directory on a memory file system, or free "
		"its space.",
	},
	[JOB_BOOTSTRAP] = {
		"bootstrap_bundle", JOB_CONDITION, "the agent could not bootstrap again",
		"Write the output of `" NAME " bundle show` to trust_bundle_path. With an upstream CA, "
		"that file stays valid.",
	},
	[JOB_SVID] = {
		"svid_refused", JOB_RETRIED, "cannot get an X509-SVID",
		"See \"Failed to mint X509 SVID\" in the agent's log, and correct the entry or the server's plugin.",
	},
	[JOB_STORE] = {
		"svid_store_failing", JOB_RETRIED, "cannot store an SVID",
		"Check that the agent has this SVIDStore, and that the plugin may write the "
		"secret.",
	},
	[JOB_AGENT] = {
		"agent_unhealthy", JOB_RETRIED, "the agent is not healthy",
		"Run `" NAME "-agent status` on that machine.",
	},
	[JOB_FILES_WAITING] = {
		"files_waiting", JOB_CONDITION, "an application waits for its certificate files",
		"Create or correct the entry, or the name of the " NAME "-files unit. `" NAME " agent refusals` and `"
		NAME " holders -failing` list the likely entries. If the application is retired, stop that unit.",
	},
	[JOB_FILES_FAILING] = {
		"files_failing", JOB_CONDITION, "an application does not get its renewed certificate",
		"Read the logs of the application and of its " NAME "-files unit before the certificate expires. `"
		NAME " holders -failing` lists the entries.",
	},
};
/* clang-format on */

enum job_kind job_kind_of(const char *code)
{
	enum job_kind kind = 0;

	while (kind < JOB_KINDS && strcmp(job_kinds[kind].code, code) != 0)
		kind++;
	return kind;
}
