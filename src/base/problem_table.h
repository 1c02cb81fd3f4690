/* SPDX-License-Identifier: Apache-2.0 */
/* All problems of both programs. base/problem.h describes the columns, and includes this file to declare the enum.
 *
 * PROBLEM(name, code, severity, item of `doctor`, other columns) */
/* clang-format off */

/* --- A code that this version does not know --- */

PROBLEM(UNKNOWN, "newer_problem", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_BOTH,
	.remedy = "See the log of that node or agent.")

/* --- Background jobs of both programs --- */

PROBLEM(NEXT_START, "next_start", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_BOTH, .job = JOB_CONDITION,
	.causes = { PROBLEM_KEY_FILE, PROBLEM_PLUGIN_DOWN, PROBLEM_UPSTREAM_FILES_UNUSABLE, PROBLEM_CERTIFICATE,
	            PROBLEM_FEATURE_OFF, PROBLEM_RELOAD_FAILED },
	.summary = "the next start would fail, or lack its data or a feature",
	.remedy = "Correct the file before you restart. The check repeats automatically.")

PROBLEM(CERTIFICATE, "certificate", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_BOTH, .job = JOB_RETRIED,
	.summary = "certificate",
	.remedy = "Renew or correct the files. They are read again without a restart.")

PROBLEM(PLUGIN_DOWN, "plugin_down", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_BOTH, .job = JOB_RETRIED,
	.summary = "cannot run plugin",
	.remedy = "Check the plugin's binary, and its output in the log. It is restarted automatically.")

PROBLEM(PLUGIN_CONFIG, "plugin_config", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_BOTH, .job = JOB_CONDITION,
	.summary = "cannot apply the new plugin_data_file of",
	.remedy = "Correct the file, and send SIGUSR1 again. The plugin keeps its previous configuration.")

PROBLEM(METRICS_FAILING, "metrics_failing", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_BOTH, .job = JOB_RETRIED,
	.summary = "cannot export metrics to",
	.remedy = "Start the collector, or correct the address in the telemetry block and restart.")

PROBLEM(FILE_RESTORED, "file_restored", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_BOTH, .job = JOB_EVENT,
	.summary = "a deleted or damaged file was written again from memory at",
	.remedy = "Find out what has changed the file. This notice clears after 10 minutes.")

PROBLEM(MAINTENANCE_FAILING, "maintenance_failing", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_BOTH, .job = JOB_RETRIED,
	.causes = { PROBLEM_DISK_LOW, PROBLEM_SIGNING_FAILING, PROBLEM_SIGNING_STALLED },
	.summary = "cannot finish the task to",
	.remedy = "Remove the cause, and solve the other problems of this node. The task keeps retrying.")

/* --- Background jobs of the server --- */

PROBLEM(DATA_LOST, "data_lost", SEVERITY_CRITICAL, "health",
	.job = JOB_CONDITION, .degrades = true, .explains = EXPLAINS_ALL_LESS_SEVERE,
	.summary = "data on disk is missing or damaged",
	.remedy = "Do not restart yet. If the files were moved, move them back. Otherwise run `" NAME " snapshot "
	          "save FILE` on that node, and repair its key file if that is listed too. Then stop the server, "
	          "move data_dir away, and run `" NAME " snapshot restore FILE -config CONFIG -keys KEY_FILE`. If no "
	          "snapshot can be saved, restore a backup "
	          "(docs/incidents/disaster-recovery.md#rescue-the-state-of-a-running-server).")

PROBLEM(KEY_FILE, "key_file", SEVERITY_CRITICAL, "health",
	.job = JOB_CONDITION, .degrades = true,
	.causes = { PROBLEM_DATA_LOST },
	.summary = "the next start could not use the CA keys",
	.remedy = "Do not restart yet. If the file is world-writable, run `chmod 600` on it, and `" NAME " ca "
	          "rotate` if others had access. If it is damaged or outdated, move it away. The server writes a "
	          "missing file again once its directory exists and is writable.")

PROBLEM(RELOAD_FAILED, "reload_failed", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.summary = "the configuration file cannot be loaded, so the next start may fail",
	.remedy = "Correct the file, and run `" NAME " reload`.")

PROBLEM(FEATURE_OFF, "feature_off", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.causes = { PROBLEM_PLUGIN_DOWN, PROBLEM_CERTIFICATE },
	.summary = "the node runs without",
	.remedy = "Remove the cause on that node. The feature then starts without a restart.")

PROBLEM(SIGNING_FAILING, "signing_failing", SEVERITY_WARNING, "health",
	.job = JOB_RETRIED, .degrades = true,
	.causes = { PROBLEM_PLUGIN_DOWN },
	.summary = "the KeyManager cannot sign",
	.remedy = "Check the KeyManager, its permissions, and the service behind it.")

PROBLEM(ROTATION_FAILING, "rotation_failing", SEVERITY_WARNING, "ca-expiry",
	.job = JOB_CONDITION,
	.causes = { PROBLEM_DISK_LOW, PROBLEM_UPSTREAM_CA_EXPIRES, PROBLEM_CA_EXPIRES, PROBLEM_PLUGIN_DOWN,
	            PROBLEM_SIGNING_FAILING, PROBLEM_SIGNING_STALLED, PROBLEM_UPSTREAM_FILES_UNUSABLE,
	            PROBLEM_UPSTREAM_UNREACHABLE },
	.summary = "cannot rotate the CA or the JWT key",
	.remedy = "Remove the cause before the CA expires. The server retries automatically.")

PROBLEM(COMPOSER_FAILING, "composer_failing", SEVERITY_WARNING, "health",
	.job = JOB_REQUESTS,
	.causes = { PROBLEM_PLUGIN_DOWN },
	.summary = "cannot sign because of CredentialComposer",
	.remedy = "Check the plugin, and the service that it calls. The next success clears this problem.")

PROBLEM(UPSTREAM_UNREACHABLE, "upstream_unreachable", SEVERITY_WARNING, "health",
	.job = JOB_RETRIED,
	.causes = { PROBLEM_PLUGIN_DOWN },
	.summary = "cannot follow the upstream authority",
	.remedy = "Check that the upstream server runs, and that its agent on this machine is healthy. Until then, "
	          "this node gets no new CA and learns of no revocation.")

PROBLEM(UPSTREAM_MISSING, "upstream_missing", SEVERITY_WARNING, "upstream-ca",
	.job = JOB_CONDITION, .degrades = true,
	.summary = "the node creates no CA, to avoid a self-signed root",
	.remedy = "Add that block to the node's configuration, and restart the node. Until then, it depends on the "
	          "other members to sign. To stop using the upstream CA, see docs/deploy/upstream-ca.md.")

PROBLEM(APPROVAL_MISSING, "approval_missing", SEVERITY_WARNING, "lifetimes",
	.job = JOB_CONDITION,
	.summary = "a shared setting is not in effect",
	.remedy = "Approve the value on that node, or set server.ca_ttl back if you did not change it "
	          "(docs/reference/security-model.md#approved-settings).")

PROBLEM(PUBLISHER_FAILING, "publisher_failing", SEVERITY_WARNING, "health",
	.job = JOB_RETRIED,
	.causes = { PROBLEM_PLUGIN_DOWN },
	.summary = "cannot publish the trust bundle with",
	.remedy = "Check the destination and the credentials before the next CA signs. The leader keeps retrying.")

PROBLEM(FEDERATION, "federation", SEVERITY_WARNING, "health",
	.job = JOB_RETRIED,
	.summary = "federation with",
	.remedy = "Run `" NAME " federation status`, which has the remedy for each trust domain.")

PROBLEM(UNUSABLE_CA, "unusable_ca", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.summary = "programs in Go cannot parse a part of the trust bundle",
	.remedy = "Agents get that authority only if it is the root of a node's CA. In that case, move to another "
	          "root (docs/deploy/upstream-ca.md). Otherwise, `" NAME " ca rotate -foreign` removes it, together "
	          "with all other appended CAs.")

PROBLEM(ACME_FAILING, "acme_failing", SEVERITY_WARNING, "health",
	.job = JOB_RETRIED,
	.summary = "ACME certificate for",
	.remedy = "Check that the ACME CA can reach port 443 of this name. The node keeps retrying, and at once "
	          "after a restart.")

PROBLEM(ATTESTATION_FAILING, "attestation_failing", SEVERITY_WARNING, "health",
	.job = JOB_REQUESTS,
	.causes = { PROBLEM_PLUGIN_DOWN },
	.summary = "all recent attestations have failed with",
	.remedy = "Check the attestor's settings, and the service that it calls. The next successful attestation "
	          "clears this problem.")

PROBLEM(ATTESTOR_CA, "attestor_ca", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.summary = "CA of NodeAttestor",
	.remedy = "Add a current CA to ca_bundle_path if it has none, and restart the nodes one at a time. Then give "
	          "the agents certificates from that CA.")

PROBLEM(ISSUER_KEYS, "issuer_keys", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.summary = "cannot refresh the keys of issuer",
	.remedy = "Remove the cause; the node keeps retrying. Its cached keys last for 24 hours, or until it "
	          "restarts.")

PROBLEM(ISSUER_KEY_UNKNOWN, "issuer_key_unknown", SEVERITY_WARNING, "health",
	.job = JOB_REQUESTS,
	.summary = "no recent token has a known key of issuer",
	.remedy = "Put the issuer's current keys into jwks_file. The next valid token clears this problem.")

PROBLEM(ISSUER_RULES, "issuer_rules", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.summary = "unsafe rules of issuer",
	.remedy = "Correct the issuer with `" NAME " settings set`, or in the file. Until then, its tokens get SVIDs "
	          "only through entries with a claim that " NAME " knows to name a customer.")

PROBLEM(KUBERNETES_FAILING, "kubernetes_failing", SEVERITY_WARNING, "health",
	.job = JOB_RETRIED, .explains = EXPLAINS_LESS_SEVERE,
	.causes = { PROBLEM_KUBERNETES_FAILING },
	.summary = "cannot use the Kubernetes API for",
	.remedy = "Check the API server, the kubeconfig, and the permissions of the server's service account.")

PROBLEM(POD_CERTIFICATES, "pod_certificates", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.causes = { PROBLEM_KUBERNETES_FAILING },
	.summary = "Kubernetes cluster",
	.remedy = "Remove the cause; the servers keep retrying. docs/kubernetes/pod-certificates.md has the "
	          "requirements and permissions.")

/* Anybody can send the header, so this never alerts. */
PROBLEM(PROXY_HEADER, "proxy_header", SEVERITY_ADVICE, "health",
	.job = JOB_EVENT,
	.summary = "an untrusted address sent a PROXY header to",
	.remedy = "Only if that address is your load balancer, add it to server.proxy_protocol_trusted_cidrs. This "
	          "notice clears after 10 minutes.")

PROBLEM(BACKUP_MISSING, "backup_missing", SEVERITY_WARNING, "health",
	.job = JOB_EVENT,
	.summary = "the newest file is missing or damaged in backup",
	.remedy = "Check the destination, and what has changed the file. Then run `" NAME " snapshot backup` on that "
	          "node.")

PROBLEM(HISTORY_SHORT, "history_short", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.summary = "the history holds less than history.keep",
	.remedy = "Raise history.max_records, or lower history.keep, with `" NAME " settings set`.")

PROBLEM(FORMER_MEMBER_RUNNING, "former_member_running", SEVERITY_WARNING, "health",
	.job = JOB_CONDITION,
	.summary = "outdated identities may be issued by former member",
	.remedy = "On that machine, run `" NAME " reset -force`, which stops the server and moves its data aside. "
	          "Until then, block its API port. Do not follow that node's own advice to remove members "
	          "(docs/incidents/disaster-recovery.md#if-the-lost-members-return).")

/* --- Background jobs of the agent --- */

PROBLEM(ATTESTOR_UNAVAILABLE, "attestor_unavailable", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_RETRIED,
	.summary = "cannot reach the service of WorkloadAttestor",
	.remedy = "Check the attestor's settings, permissions and service, or remove the attestor.")

PROBLEM(ATTESTOR_FAILING, "attestor_failing", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_REQUESTS, .degrades = true,
	.summary = "cannot identify workloads with WorkloadAttestor",
	.remedy = "Check the attestor's settings, permissions and service.")

PROBLEM(CLOCK_OFFSET, "clock_offset", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_CONDITION, .degrades = true,
	.summary = "the agent's clock differs from the server's",
	.remedy = "Synchronize the clocks of both machines.")

PROBLEM(CACHE_NOT_SAVED, "cache_not_saved", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_CONDITION,
	.summary = "after a restart, the agent would need a server for its SVIDs",
	.remedy = "Set RUNTIME_DIRECTORY to a writable directory on a memory file system, or free its space.")

PROBLEM(BOOTSTRAP_BUNDLE, "bootstrap_bundle", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_CONDITION,
	.summary = "the agent could not bootstrap again",
	.remedy = "Write the output of `" NAME " bundle show` to trust_bundle_path. With an upstream CA, that file "
	          "stays valid.")

PROBLEM(SVID_REFUSED, "svid_refused", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_RETRIED,
	.summary = "cannot get an X509-SVID",
	.remedy = "See \"Failed to mint X509 SVID\" in the agent's log, and correct the entry or the server's plugin.")

PROBLEM(SVID_STORE_FAILING, "svid_store_failing", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_RETRIED,
	.summary = "cannot store an SVID",
	.remedy = "Check that the agent has this SVIDStore, and that the plugin may write the secret.")

PROBLEM(AGENT_UNHEALTHY, "agent_unhealthy", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_RETRIED,
	.summary = "the agent is not healthy",
	.remedy = "Run `" NAME "-agent status` on that machine.")

PROBLEM(FILES_WAITING, "files_waiting", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_CONDITION,
	.summary = "an application waits for its certificate files",
	.remedy = "Create or correct the entry, or the name of the " NAME "-files unit. `" NAME " agent refusals` "
	          "and `" NAME " holders -failing` list the likely entries. If the application is retired, stop that "
	          "unit.")

PROBLEM(FILES_FAILING, "files_failing", SEVERITY_WARNING, "health",
	.reporter = REPORTED_BY_AGENT, .job = JOB_CONDITION,
	.summary = "an application does not get its renewed certificate",
	.remedy = "Read the logs of the application and of its " NAME "-files unit before the certificate expires. "
	          "`" NAME " holders -failing` lists the entries.")

/* --- Members and links (raft/health.c) --- */

PROBLEM(UNREACHABLE, "unreachable", SEVERITY_WARNING, "health",
	.degrades = true, .drill_explains = true, .pod_remedy = REMEDY_UNREACHABLE,
	.remedy = "Check that its process runs and that its peer port can be reached.")

PROBLEM(DISK_STALLED, "disk_stalled", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Check the volume of its data_dir and its kernel log.")

PROBLEM(APPLY_STALLED, "apply_stalled", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Check the volume of its data_dir. A large restore also causes this for a while.")

PROBLEM(SIGNING_STALLED, "signing_stalled", SEVERITY_WARNING, "health",
	.degrades = true,
	.causes = { PROBLEM_PLUGIN_DOWN, PROBLEM_SIGNING_FAILING },
	.remedy = "Check its log, its KeyManager and CredentialComposer plugins, and their services.")

PROBLEM(ROLLED_BACK, "rolled_back", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "It catches up automatically. Do not restore a data_dir from a volume snapshot.")

PROBLEM(SLOW_DISK, "slow_disk", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Check the load and the I/O limits of the volume of its data_dir.")

PROBLEM(SLOW_CPU, "slow_cpu", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Raise its CPU limit, or check its machine for overload and swapping.")

PROBLEM(SLOW_NETWORK, "slow_network", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Check its network for loss and delay. If the distance is intended, raise election_timeout on all "
	          "members.")

PROBLEM(NOT_FOLLOWING, "not_following", SEVERITY_WARNING, "health",
	.degrades = true, .drill_explains = true, .pod_remedy = REMEDY_NETWORK,
	.remedy = "Check the network between it and the leader, including the MTU.")

PROBLEM(LAGGING, "lagging", SEVERITY_WARNING, "health",
	.degrades = true, .pod_remedy = REMEDY_LAGGING,
	.remedy = "Wait for it to catch up. If the lag grows, check its disk and its network.")

PROBLEM(OUT_OF_SERVICE, "out_of_service", SEVERITY_WARNING, "health",
	.degrades = true, .drill_explains = true,
	.causes = { PROBLEM_UPSTREAM_MISSING, PROBLEM_CA_EXPIRES, PROBLEM_PLUGIN_DOWN, PROBLEM_SIGNING_FAILING },
	.remedy = "If it has just started, wait. Otherwise see docs/incidents/troubleshooting.md.")

PROBLEM(LOG_STALLED, "log_stalled", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Check the program that reads its output, or the volume of its log_file.")

PROBLEM(LOG_FAILING, "log_failing", SEVERITY_WARNING, "health",
	.degrades = true,
	.causes = { PROBLEM_DISK_LOW },
	.remedy = "Check the free space and permissions of its log_file, or its output pipe.")

PROBLEM(PACKET_LOSS, "packet_loss", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Check its network interface, its switch port and its traffic limits.")

PROBLEM(LINK_DOWN, "link_down", SEVERITY_WARNING, "health",
	.degrades = true, .pod_remedy = REMEDY_NETWORK,
	.remedy = "Check the routes, the firewalls and the MTU between their peer ports.")

PROBLEM(LINK_SLOW, "link_slow", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Check the network between them for loss and delay. If the distance is intended, raise "
	          "election_timeout on all members.")

PROBLEM(LINK_LOSSY, "link_lossy", SEVERITY_WARNING, "health",
	.degrades = true,
	.remedy = "Check the network between them for errors and congestion.")

/* --- The cluster (api/status) --- */

PROBLEM(NO_QUORUM, "no_quorum", SEVERITY_CRITICAL, "health",
	.degrades = true, .drill_explains = true, .explains = EXPLAINS_ALL_LESS_SEVERE,
	.causes = { PROBLEM_DATA_LOST })

PROBLEM(ADDRESS_LOST, "address_lost", SEVERITY_WARNING, "health",
	.degrades = true)

PROBLEM(STATE_DIFFERS, "state_differs", SEVERITY_CRITICAL, "health",
	.degrades = true, .remedy_writes = true)

PROBLEM(DRILL, "drill", SEVERITY_ADVICE, "health",
	.remedy = "Wait until then, or press Ctrl-C in the drill's command.")

PROBLEM(TWO_VOTERS, "two_voters", SEVERITY_WARNING, "voters",
	.remedy_writes = true, .pod_remedy = REMEDY_VOTERS,
	.remedy = "Add a third member: run `" NAME " cluster token`.")

PROBLEM(CLOCK_SKEW, "clock_skew", SEVERITY_WARNING, "clocks",
	.degrades = true,
	.remedy = "Check time synchronization (NTP) on that node.")

PROBLEM(DISK_LOW, "disk_low", SEVERITY_WARNING, "resources",
	.is_critical_if_degrading = true, .pod_remedy = REMEDY_DISK,
	.remedy = "Free up space on the volume that holds its data_dir, or enlarge the volume.")

PROBLEM(AGENTS_MISSING, "agents_missing", SEVERITY_WARNING, "health",
	.is_critical_if_degrading = true)

PROBLEM(FORMER_PEER_KEY, "former_peer_key", SEVERITY_ADVICE, "health",
	.remedy = "Repair the members that are down or lagging.")

PROBLEM(ASKED_FOR_LEADER, "asked_for_leader", SEVERITY_ADVICE, "health",
	.remedy = "If that member has a leader, this node is partitioned: check this node's peer connections.")

PROBLEM(API_UNREACHABLE, "api_unreachable", SEVERITY_ADVICE, "health",
	.pod_remedy = REMEDY_NETWORK,
	.remedy = "Check the member's api_advertise setting and the firewall rules for that port.")

PROBLEM(OLD_VERSION, "old_version", SEVERITY_ADVICE, "versions",
	.pod_remedy = REMEDY_ROLLOUT,
	.remedy = "Upgrade the member. Newer features are unavailable until then.")

PROBLEM(MIXED_VERSIONS, "mixed_versions", SEVERITY_ADVICE, "versions",
	.pod_remedy = REMEDY_ROLLOUT,
	.remedy = "Finish the upgrade (docs/operate/upgrade.md).")

/* --- The autopilot, and the placement of voters --- */

PROBLEM(LEARNER_WAITING, "learner_waiting", SEVERITY_WARNING, "health",
	.causes = { PROBLEM_UNREACHABLE })

PROBLEM(ZONE_MAJORITY, "zone_majority", SEVERITY_ADVICE, "failure-domains",
	.remedy_writes = true, .pod_remedy = REMEDY_ZONES,
	.remedy = "Use at least three zones: add a member with `" NAME " cluster token -spare`.")

PROBLEM(SHARED_NODE, "shared_node", SEVERITY_ADVICE, "failure-domains")

PROBLEM(AUTOPILOT_SETTINGS_DIFFER, "autopilot_settings_differ", SEVERITY_ADVICE, "settings",
	.pod_remedy = REMEDY_ROLLOUT,
	.remedy = "The leader's settings apply. Use the same autopilot {} block on every member.")

PROBLEM(AUTOPILOT_PAUSED, "autopilot_paused", SEVERITY_ADVICE, "health",
	.remedy_writes = true,
	.remedy = "When the planned work is done, run `" NAME " cluster autopilot resume`.")

/* --- Settings --- */

PROBLEM(SETTINGS_PENDING, "settings_pending", SEVERITY_WARNING, "settings",
	.causes = { PROBLEM_UNREACHABLE })

PROBLEM(SETTINGS_OVERRIDDEN, "settings_overridden", SEVERITY_ADVICE, "settings",
	.pod_remedy = REMEDY_OVERRIDDEN,
	.remedy = "To use the shared values, delete these settings from the file, and run `" NAME " restart` on that "
	          "node.")

/* `doctor` finds the same differences itself, with their values. */
PROBLEM(SETTINGS_DIFFER, "settings_differ", SEVERITY_ADVICE, "",
	.remedy_writes = true, .pod_remedy = REMEDY_ROLLOUT,
	.remedy = "Give the nodes the same files. Or run `" NAME " settings import` on the node whose configuration "
	          "is right, which shares it. `" NAME " doctor` shows the values.")

PROBLEM(UPSTREAM_ROOT_DIFFERS, "upstream_root_differs", SEVERITY_ADVICE, "settings",
	.remedy = "Copy the same files to every node. Each node's next CA adds its root to the trust bundle.")

PROBLEM(KEY_MANAGER_DIFFERS, "key_manager_differs", SEVERITY_ADVICE, "settings",
	.remedy = "Unless that is intended, configure the same KeyManager on all nodes, one node at a time. Each "
	          "node needs its own keys (docs/deploy/key-storage.md).")

/* --- Authorities --- */

PROBLEM(CA_EXPIRES, "ca_expires", SEVERITY_WARNING, "ca-expiry",
	.is_critical_if_degrading = true,
	.causes = { PROBLEM_UPSTREAM_CA_EXPIRES })

PROBLEM(CA_NOT_YET_VALID, "ca_not_yet_valid", SEVERITY_WARNING, "clocks",
	.degrades = true,
	.remedy = "Correct the clocks. The member then rotates its CA.")

PROBLEM(UPSTREAM_CA_EXPIRES, "upstream_ca_expires", SEVERITY_WARNING, "ca-expiry",
	.is_critical_if_degrading = true, .remedy_writes = true)

PROBLEM(UPSTREAM_FILES_UNUSABLE, "upstream_files_unusable", SEVERITY_WARNING, "ca-expiry",
	.degrades = true,
	.remedy = "Correct the files, and run `" NAME " localauthority x509 prepare` on this node.")

PROBLEM(ROTATION_UNFINISHED, "rotation_unfinished", SEVERITY_ADVICE, "health",
	.remedy_writes = true)

PROBLEM(ORPHANED_AUTHORITY, "orphaned_authority", SEVERITY_ADVICE, "health",
	.remedy = "No action is needed, unless a disk or its keys were stolen "
	          "(docs/operate/ca-rotation.md#revoke-the-keys-of-a-former-member).")

/* --- Backups --- */

PROBLEM(BACKUP_FAILING, "backup_failing", SEVERITY_WARNING, "backups",
	.causes = { PROBLEM_DISK_LOW, PROBLEM_BACKUP_UNUSABLE, PROBLEM_BACKUP_OLD })

PROBLEM(BACKUP_WARNING, "backup_warning", SEVERITY_WARNING, "backups")

PROBLEM(BACKUP_OLD, "backup_old", SEVERITY_WARNING, "backups",
	.explains = EXPLAINS_SAME_SUBJECT,
	.causes = { PROBLEM_BACKUP_UNUSABLE })

PROBLEM(BACKUP_UNUSABLE, "backup_unusable", SEVERITY_CRITICAL, "backups",
	.explains = EXPLAINS_SAME_SUBJECT)

PROBLEM(BACKUP_WITHOUT_KEYS, "backup_without_keys", SEVERITY_WARNING, "backups",
	.remedy = "Give the block recipients, leave include_keys on, and use KeyManager \"disk\". Or use an upstream "
	          "CA. See docs/operate/backup-restore.md.")
/* clang-format on */
