/* SPDX-License-Identifier: Apache-2.0 */
/* The checks, and the table of all items. The e2e test doctor-checklist compares the table with the manual's page.
 *
 * A failure endangers identities or keys now. A warning is a risk that an operator may accept. */
#include "cmd/doctor/checklist.h"

#include "api/status/cluster_decode.h"
#include "base/duration_text.h"
#include "base/gotext.h"
#include "base/limits.h"
#include "base/pod_remedy.h"
#include "base/string_list.h"
#include "config/settings.h"
#include "preflight/plugin_version.h"

#include <inttypes.h>
#include <string.h>

#define WARN(assessment, ...) assessment_add(assessment, RESULT_WARNING, __VA_ARGS__)
#define FAIL(assessment, ...) assessment_add(assessment, RESULT_FAILURE, __VA_ARGS__)
#define UNKNOWN(assessment, ...) assessment_add(assessment, RESULT_UNKNOWN, __VA_ARGS__)

enum { SCRAPE_MAX_S = 10 * 60, FIRST_SCRAPE_S = 2 * 60, SVID_TTL_MAX_S = 7 * 24 * 3600, CA_TTL_PARTS = 6 };

static const char *duration(struct assessment *a, int64_t seconds)
{
	const int64_t max_s = INT64_MAX / GO_SECOND;

	seconds = seconds < 0 ? 0 : seconds > max_s ? max_s : seconds;
	return duration_exact(seconds * GO_SECOND, a->arena);
}

/* With `name` NULL: whether any member is a signer. */
static bool is_signer(const struct assessment *a, const char *name)
{
	const Pb__ClusterStatus *status = a->evidence->status;

	for (size_t i = 0; i < status->n_members; i++)
		if (member_is_present(status->members[i]) && member_role_of(status->members[i]) == CLUSTER_SIGNER &&
		    (name == NULL || strcmp(status->members[i]->name, name) == 0))
			return true;
	return false;
}

/* Returns NULL after a finding that says why. */
static const Pb__NodeDiskFacts *disk_facts(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (facts->disk == NULL)
		UNKNOWN(a, "Check the node's disks and mounts, including the backup directories.",
			"the file system did not respond in time");
	return facts->disk;
}

/* --- cluster --- */

static void check_reports(struct assessment *a)
{
	for (size_t i = 0; i < a->evidence->n_members; i++) {
		const Pb__MemberDiagnostics *member = a->evidence->members[i];
		const char *remedy = "Check that it runs and responds, and run the command again.";

		if (strcmp(member->failure, "denied") == 0)
			remedy = "Run the command on a voter, or with a login that has no role.";
		a->member = member->name;
		if (member->facts == NULL)
			UNKNOWN(a, remedy, "the node was not checked: %s", member->error);
	}
}

/* `status` reports two voters. */
static void check_voters(struct assessment *a)
{
	const Pb__ClusterStatus *status = a->evidence->status;

	if (status->n_members == 0)
		WARN(a, "Turn it into a cluster of three nodes.", "a single server cannot survive a failure");
	else if (status->voters == 1)
		WARN(a, pod_remedy(REMEDY_VOTERS, "Add two members: run `" NAME " cluster token`."),
		     "one voter cannot survive a failure");
	else if (status->voters > 2 && status->voters % 2 == 0)
		WARN(a, pod_remedy(REMEDY_VOTERS, "Add a voter, or make one a spare."),
		     "%u voters survive no more failures than %u", status->voters, status->voters - 1);
}

static void check_failure_domains(struct assessment *a)
{
	const Pb__ClusterStatus *status = a->evidence->status;

	for (size_t i = 0; i < status->n_members; i++) {
		const Pb__ClusterMember *one = status->members[i];
		const char *port = strrchr(one->peer_address, ':');
		size_t len = port == NULL ? 0 : (size_t)(port - one->peer_address);

		for (size_t k = 0; k < status->n_members && len > 0; k++) {
			const Pb__ClusterMember *other = status->members[k];

			if (k == i || !one->voter || !other->voter || !member_is_present(one) ||
			    !member_is_present(other) || strncmp(one->peer_address, other->peer_address, len + 1) != 0)
				continue;
			a->member = one->name;
			WARN(a, "Give each voter its own machine.", "these voters share the address %.*s", (int)len,
			     one->peer_address);
		}
	}
}

/* NULL: the member did not report the setting. */
static const char *setting_of(const Pb__MemberDiagnostics *member, const char *key)
{
	for (size_t i = 0; member->facts != NULL && i < member->facts->n_shared_settings; i++)
		if (strcmp(member->facts->shared_settings[i]->key, key) == 0)
			return member->facts->shared_settings[i]->value;
	return NULL;
}

static const char *setting_text(const char *value, struct arena *arena)
{
	struct err ignored;
	int64_t ns;

	if (go_parse_duration(value, &ns, &ignored) == CODE_OK && ns != 0)
		return duration_exact(ns, arena);
	return value[0] != '\0' ? value : "not set";
}

/* Compares the member with the most common value. Of equally common values, that of the first member counts. */
static void check_setting(struct assessment *a, const Pb__NodeSetting *own)
{
	const struct evidence *evidence = a->evidence;
	const char **names = arena_alloc(a->arena, evidence->n_members * sizeof *names), *usual = own->value, *on = "";
	size_t most = 0;

	for (size_t i = 0; i < evidence->n_members; i++) {
		const char *value = setting_of(evidence->members[i], own->key), *other;
		size_t n = 0;

		for (size_t k = 0; value != NULL && k < evidence->n_members; k++)
			if ((other = setting_of(evidence->members[k], own->key)) != NULL && strcmp(other, value) == 0)
				names[n++] = evidence->members[k]->name;
		if (n > most) {
			most = n;
			usual = value;
			on = strings_join(a->arena, names, n, ", ");
		}
	}
	if (strcmp(usual, own->value) != 0)
		WARN(a,
		     pod_remedy(REMEDY_ROLLOUT,
				"Delete the setting from the nodes' files, restart them, and share it with `" NAME
				" settings set`."),
		     "%s is %s, but %s on %s", own->key, setting_text(own->value, a->arena),
		     setting_text(usual, a->arena), on);
}

static void check_settings(struct assessment *a, const Pb__NodeFacts *facts)
{
	enum { COMPARED_MAX = 100 }; /* the comparison is quadratic, and the list comes from another machine */

	for (size_t i = 0; i < facts->n_shared_settings && i < COMPARED_MAX; i++)
		check_setting(a, facts->shared_settings[i]);
}

/* The table of docs/deploy/sizing.md. The kernel and the unit's MemoryMax take a part of a machine's memory. */
static void check_resources(struct assessment *a, const Pb__NodeFacts *facts)
{
	static const struct {
		uint64_t agents, cores, memory_mb;
	} sizes[] = { { 100000, 8, 4096 }, { 10000, 2, 1024 }, { 1000, 1, 512 } };
	size_t i = 0;

	if (facts->open_files_max != 0 && facts->open_files_max < facts->agents + LIMIT_FILES_KEPT)
		WARN(a, pod_remedy(REMEDY_OPEN_FILES, "Raise LimitNOFILE in the systemd unit."),
		     "the limit of %" PRIu64 " open files is too low for %" PRIu64 " agents", facts->open_files_max,
		     facts->agents);
	while (i < sizeof sizes / sizeof *sizes && facts->agents < sizes[i].agents)
		i++;
	if (i == sizeof sizes / sizeof *sizes)
		return;
	if (facts->cores != 0 && facts->cores < sizes[i].cores)
		WARN(a, pod_remedy(REMEDY_RESOURCES, "Give the node more cores."),
		     "%" PRIu64 " agents need about %" PRIu64 " cores, not %u", facts->agents, sizes[i].cores,
		     facts->cores);
	if (disk_facts(a, facts) != NULL && facts->disk->memory_bytes >> 20 < sizes[i].memory_mb * 2 / 3)
		WARN(a, pod_remedy(REMEDY_RESOURCES, "Give the node more memory."),
		     "%" PRIu64 " agents need about %" PRIu64 " MiB of memory, not %" PRIu64 " MiB", facts->agents,
		     sizes[i].memory_mb, facts->disk->memory_bytes >> 20);
}

static void check_supervisor(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (facts->supervisor[0] == '\0')
		UNKNOWN(a, "Use the systemd unit. With another supervisor, pass -skip supervisor.",
			"the server detects neither systemd nor Kubernetes");
}

static void check_first_start(struct assessment *a, const Pb__NodeFacts *facts)
{
	const Pb__NodeDiskFacts *disk = a->evidence->status->n_members > 0 ? disk_facts(a, facts) : NULL;

	if (disk == NULL)
		return;
	for (size_t i = 0; i < disk->n_first_start_files; i++)
		WARN(a, "Delete the file. A node that loses its data would use it again.",
		     "%s is left over from the first start", disk->first_start_files[i]);
	if (disk->first_start_error[0] != '\0')
		UNKNOWN(a, "Check on the node that the file does not exist.", "%s", disk->first_start_error);
}

/* --- CAs and lifetimes --- */

static void check_upstream(struct assessment *a, const Pb__NodeFacts *facts)
{
	const char *remedy = "Create an upstream CA with `" NAME " upstreamauthority init`.";

	for (size_t i = 0; i < a->evidence->n_members; i++)
		if (a->evidence->members[i]->facts != NULL &&
		    a->evidence->members[i]->facts->upstream_authority[0] != '\0')
			remedy = "Give this node the other members' upstream CA (docs/operate/settings.md), and rotate "
				 "the CAs.";
	if (facts->upstream_authority[0] == '\0')
		WARN(a, pod_remedy(REMEDY_UPSTREAM, remedy),
		     "there is no upstream CA, so a copy of the trust bundle, or a backup, is outdated within %s",
		     duration(a, facts->ca_ttl_s));
}

static void check_key_manager(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (strcmp(facts->key_manager, "memory") == 0)
		FAIL(a, "Use KeyManager \"disk\" or \"pkcs11\".",
		     "KeyManager \"memory\" loses the keys at each restart");
}

static void check_lifetimes(struct assessment *a, const Pb__NodeFacts *facts)
{
	const struct {
		const char *key;
		int64_t ttl_s;
	} ttls[] = { { "default_x509_svid_ttl", facts->x509_svid_ttl_s },
		     { "default_jwt_svid_ttl", facts->jwt_svid_ttl_s },
		     { "agent_ttl", facts->agent_ttl_s != facts->x509_svid_ttl_s ? facts->agent_ttl_s : 0 } };
	int64_t max_s =
		facts->ca_ttl_s / CA_TTL_PARTS < SVID_TTL_MAX_S ? facts->ca_ttl_s / CA_TTL_PARTS : SVID_TTL_MAX_S;

	for (size_t i = 0; i < sizeof ttls / sizeof *ttls; i++)
		if (ttls[i].ttl_s > max_s)
			WARN(a, "Use at most one sixth of ca_ttl, and at most 7 days.",
			     "%s is %s, but some SVIDs get only %s", ttls[i].key, duration(a, ttls[i].ttl_s),
			     duration(a, max_s));
}

/* --- hardening --- */

static void check_key_encryption(struct assessment *a, const Pb__NodeFacts *facts)
{
	const char *hsm = "Keep the CA keys in an HSM or KMS.";
	const char *encrypt = pod_remedy(REMEDY_KEY_ENCRYPTION,
					 "Set encryption_key_credential in KeyManager \"disk\", or use an HSM.");

	if (facts->keys_unencrypted)
		WARN(a, facts->fips_mode ? hsm : encrypt, "the private CA keys are stored unencrypted");
	if (facts->fips_mode)
		assessment_add(a, RESULT_OK, hsm,
			       "OpenSSL is in FIPS mode, so key files and backups are not encrypted");
}

static void check_socket(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (disk_facts(a, facts) != NULL && facts->disk->open_socket[0] != '\0')
		FAIL(a, "Remove the other users' access with chmod o-rwx.",
		     "every user of the machine is an administrator, because all can connect to %s",
		     facts->disk->open_socket);
}

static void check_signer_permissions(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (facts->signers_may_create_entries && is_signer(a, NULL))
		WARN(a, "Remove \"entries\" from signer_permissions, unless you trust the signers fully.",
		     "signers may create entries, and therefore administrators");
}

static void check_audit_log(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (!facts->audit_log)
		WARN(a, pod_remedy(REMEDY_AUDIT_LOG, "Run `" NAME " settings set server.audit_log_enabled=true`."),
		     "the audit log is off");
	else if (!facts->audit_log_chain)
		WARN(a, pod_remedy(REMEDY_AUDIT_LOG, "Run `" NAME " settings set server.audit_log_chain=true`."),
		     "changes to the audit log cannot be detected");
}

static void check_debug_flags(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (facts->allows_core_dumps)
		WARN(a, "Start the server without -allowDump.",
		     "a core dump or a debugger can expose the private keys");
	if (facts->allows_fault_injection)
		WARN(a, "Start the server without -allowFaultInjection.", "fault injection is allowed");
}

static void report_gap(struct assessment *a, const char *gap)
{
	static const char kernel[] = "Use Linux 5.13 or later with Landlock and seccomp, and allow their system calls.";
	static const struct {
		const char *kind, *finding, *remedy;
	} kinds[] = {
		{ "disabled", "the confinement is turned off", "Remove `confinement = false` from the server block." },
		{ "no_landlock", "Landlock is not available, so the server is not fully confined", kernel },
		{ "no_seccomp", "seccomp is not available, so the server is not fully confined", kernel },
		{ "rule_failed", "the server is not fully confined, because a rule has failed:", kernel },
		{ "hsm", "the HSM's module needs access to all files, so the server process can read the upstream key",
		  "Keep the upstream key off this node, or skip this check." },
		{ "no_key_process", "the private keys are in the memory of the server process",
		  "Remove `key_process = false` from the server block." },
		{ "root", "the server runs as root, which can have other services run programs and read the keys",
		  "Run the server as a user of its own, as " NAME ".service does." },
		{ "upstream_key", "the server process has opened the upstream key as",
		  "Copy the upstream CA's files to " SETTINGS_UPSTREAM_DIR " on each node. Run `" NAME
		  " upstreamauthority use " SETTINGS_UPSTREAM_DIR "`, or change the paths in server.conf and restart. "
		  "Then delete the old key (docs/deploy/upstream-ca.md#move-the-key)." },
		{ "upstream_key_linked", "a link or a mount has let the server process open the upstream key as",
		  "Make " SETTINGS_UPSTREAM_DIR " a directory, or mount one there that is outside /etc. Keep the key "
		  "itself in it, and restart the server." },
		{ "old_upstream_key", "the server process has opened an earlier copy of the upstream key,",
		  "Delete that file." },
		{ "writes_outside", "the server process has created a file in",
		  "Give data_dir and keys_path directories of their own." },
		{ "replaceable", "the server process could start any program, because it can replace",
		  "Move the file out of data_dir and the runtime directory." },
	};
	size_t len = strcspn(gap, " "), i = 0;

	while (i < sizeof kinds / sizeof *kinds && strcmp(kinds[i].kind, arena_strndup(a->arena, gap, len)) != 0)
		i++;
	if (i < sizeof kinds / sizeof *kinds)
		WARN(a, kinds[i].remedy, "%s%s", kinds[i].finding, gap + len);
	else
		WARN(a, "Run `" NAME " doctor` on that node.", "the server is not fully confined: %s", gap);
}

/* With an HSM, the gap has no remedy, and exposes a key only if an upstream key is on the disk. */
static void check_confinement(struct assessment *a, const Pb__NodeFacts *facts)
{
	const char *const *gaps = facts->confinement_gaps;

	for (size_t i = 0; i < facts->n_confinement_gaps; i++)
		if (strcmp(gaps[i], "hsm") != 0 || strcmp(facts->upstream_authority, "disk") == 0)
			report_gap(a, gaps[i]);
}

static void check_plugin_version(struct assessment *a, const Pb__NodeFacts *facts)
{
	const char *remedy = pod_remedy(REMEDY_PLUGINS, "Install the release's plugin archive or the package " NAME
							"-plugins, update any plugin_checksum, and restart the node.");
	const Pb__NodeDiskFacts *disk = disk_facts(a, facts);

	for (size_t i = 0; disk != NULL && i < disk->n_plugin_versions; i++) {
		const char *version = disk->plugin_versions[i];

		if (plugin_version_is_vulnerable(version))
			WARN(a, remedy,
			     "the installed plugins are from SPIRE %s, and releases before " PLUGIN_VERSION_OLDEST
			     " have known vulnerabilities",
			     version);
		else
			assessment_add(a, RESULT_OK, "", "the installed plugins are from SPIRE %s", version);
	}
}

static void check_plugin_checksums(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (facts->n_plugins_without_checksum > 0)
		WARN(a, "Set plugin_checksum to the SHA-256 of each binary.", "external plugins have no checksum: %s",
		     strings_join(a->arena, facts->plugins_without_checksum, facts->n_plugins_without_checksum, ", "));
}

/* --- backups and monitoring --- */

/* A signer's site may not be trusted with backups. */
static void check_backups(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (facts->n_backups == 0 && !is_signer(a, a->member))
		WARN(a, pod_remedy(REMEDY_BACKUPS, "Turn them on with `" NAME " snapshot schedule`."),
		     "no backups are scheduled");
}

static void check_backup_location(struct assessment *a, const Pb__NodeFacts *facts)
{
	if (facts->n_backups > 0 && disk_facts(a, facts) != NULL &&
	    facts->disk->n_backups_on_data_disk >= facts->n_backups)
		WARN(a, pod_remedy(REMEDY_BACKUPS, "Schedule backups to S3, or to a mount of another machine."),
		     "all backups are on the same file system as data_dir");
}

static void check_metrics(struct assessment *a, const Pb__NodeFacts *facts)
{
	const char *scrape = pod_remedy(REMEDY_SCRAPE, "Add the node to Prometheus, and check the firewall.");

	if (facts->statsd)
		return;
	if (!facts->prometheus)
		WARN(a, "Add a Prometheus block to the telemetry block.", "no metrics are exported");
	else if (facts->scrape_age_s > SCRAPE_MAX_S)
		WARN(a, scrape, "the metrics have not been scraped for more than %d minutes", SCRAPE_MAX_S / 60);
	else if (facts->scrape_age_s < 0 && facts->uptime_s > FIRST_SCRAPE_S)
		WARN(a, scrape, "the metrics have not been scraped since the server started");
	else if (facts->scrape_age_s < 0)
		UNKNOWN(a, scrape, "the server has just started, and its metrics have not been scraped yet");
}

/* clang-format off */
const struct checklist_item checklist[] = {
	{ "health", "The status reports no other problem", "reference/health.md#problems" },
	{ "reports", "Every member reports its settings", "incidents/troubleshooting.md#create-a-support-bundle",
	  .check_cluster = check_reports },
	{ "voters", "The cluster has three or five voters", "deploy/cluster.md", .check_cluster = check_voters },
	{ "failure-domains", "No machine or zone has too many voters", "operate/autopilot.md",
	  .check_cluster = check_failure_domains },
	{ "versions", "All members run the same version", "operate/upgrade.md" },
	{ "settings", "Shared settings are equal on all members", "operate/settings.md",
	  .check_member = check_settings },
	{ "resources", "The nodes have enough CPU, memory and disk", "deploy/sizing.md",
	  .check_member = check_resources },
	{ "clocks", "The members' clocks agree", "reference/health.md#other-problems-and-advice" },
	{ "supervisor", "A supervisor restarts the server", "operate/service.md", .check_member = check_supervisor },
	{ "first-start", "No file of the first start is left", "deploy/production-checklist.md#cluster",
	  .check_member = check_first_start },
	{ "ntp", "NTP runs on all nodes and agents' machines", "deploy/production-checklist.md#cluster" },
	{ "agent-address", "Agents can reach every node", "deploy/cluster.md" },
	{ "known-members", "A second -bootstrap would be refused", "reference/server-config.md#cluster" },
	{ "spare", "You have decided whether to keep a spare", "operate/autopilot.md" },

	{ "upstream-ca", "The nodes use an upstream CA", "deploy/upstream-ca.md",
	  .check_member = check_upstream },
	{ "ca-expiry", "No CA is about to expire", "operate/ca-rotation.md" },
	{ "key-manager", "The keys survive a restart", "deploy/key-storage.md", .check_member = check_key_manager },
	{ "lifetimes", "The default SVID lifetimes fit the CA's lifetime", "reference/server-config.md#server",
	  .check_member = check_lifetimes },
	{ "root-key", "The root key is offline, in two places", "deploy/upstream-ca.md" },
	{ "max-staleness", "max_staleness and fail_closed fit your needs", "architecture.md#without-quorum" },

	{ "key-encryption", "The CA keys are encrypted, or in an HSM or KMS", "deploy/key-storage.md",
	  .check_member = check_key_encryption },
	{ "socket", "The API socket is closed to other users", "operate/access-control.md",
	  .check_member = check_socket },
	{ "signer-permissions", "Signers cannot create administrators", "deploy/multi-site.md",
	  .check_member = check_signer_permissions },
	{ "audit-log", "The audit log is on, with its hash chain", "operate/audit-log.md",
	  .check_member = check_audit_log },
	{ "debug-flags", "Core dumps and fault injection are off", "operate/service.md",
	  .check_member = check_debug_flags },
	{ "confinement", "The server confines itself", "reference/confinement.md", .check_member = check_confinement },
	{ "plugin-checksums", "Each external plugin has a checksum", "use/plugins.md",
	  .check_member = check_plugin_checksums },
	{ "plugin-version", "SPIRE's plugins are recent enough", "install.md#install-the-plugins",
	  .check_member = check_plugin_version },
	{ "firewall", "A firewall restricts the ports", "deploy/cluster.md#1-open-the-ports" },
	{ "node-access", "Only administrators have root on the nodes", "reference/security-model.md" },
	{ "administrators", "You have reviewed logins and admin entries", "operate/access-control.md" },
	{ "agent-bootstrap", "No agent uses insecure_bootstrap", "deploy/agent.md" },

	{ "backups", "Backups are scheduled, recent and usable", "operate/backup-restore.md#schedule-backups",
	  .check_member = check_backups },
	{ "backup-location", "Backups are not only on the data disk", "operate/backup-restore.md#schedule-backups",
	  .check_member = check_backup_location },
	{ "backup-storage", "Backups are off the cluster's machines", "operate/backup-restore.md#schedule-backups" },
	{ "backup-key", "Two verified copies of the backup key exist", "operate/backup-restore.md#verify-a-backup" },
	{ "other-copies", "You have copies of what a backup lacks", "deploy/production-checklist.md#backups" },
	{ "volume-snapshots", "You do not rely on volume snapshots", "incidents/disaster-recovery.md" },

	{ "metrics", "The metrics of every node are collected", "operate/monitoring.md#collect-metrics",
	  .check_member = check_metrics },
	{ "alerts", "The alerts are loaded, and reach somebody", "operate/monitoring.md#install-the-alert-rules" },
	{ "logs", "Logs are collected on another machine", "operate/audit-log.md" },

	{ "drills", "You have run a failover and a restore drill", "operate/drills.md" },
	{ "practice", "You have replaced a node, and upgraded", "incidents/replace-node.md" },
	{ "on-call", "The people on call need no SVID", "incidents/disaster-recovery.md" },

	{ "agent-ttl", "With SPIRE's agents: agent_ttl covers any outage",
	  "deploy/production-checklist.md#with-spires-agents" },
	{ "restore-time", "With SPIRE's agents: you can restore in time",
	  "deploy/production-checklist.md#with-spires-agents" },
};
/* clang-format on */

const size_t n_checklist = sizeof checklist / sizeof *checklist;
