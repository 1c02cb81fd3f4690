/* SPDX-License-Identifier: Apache-2.0 */
/* Gauges that are computed at scrape time: the disk, the state, the signing budget, Raft, members and authorities.
 * Events are counted where they happen. */
#include "api/monitoring/gauges.h"

#include "api/conn.h"
#include "api/status/cluster_decode.h"
#include "api/status/cluster_status.h"
#include "authority/upstream_chain.h"
#include "availability/availability.h"
#include "backup/overview.h"
#include "backup/schedule.h"
#include "backup/summary.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/metric.h"
#include "base/problem.h"
#include "ca/x509.h"
#include "federation/health.h"
#include "plugin_host/external.h"
#include "pod_certificates/pod_certificates.h"
#include "raft/capacity.h"
#include "raft/health_text.h"
#include "store/entry_set.h"
#include "store/view_history.h"

#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static void gauge(const char *name, double value)
{
	metric_set(metric_get(METRIC_GAUGE, name, NULL), value);
}

static void count_id(void *ctx, const char *id __attribute__((unused)))
{
	++*(uint64_t *)ctx;
}

static void fill_counts(struct view *view)
{
	const struct entry_filter entries = { 0 };
	struct agent_filter banned = AGENT_FILTER_ALL;
	uint64_t n, n_banned, n_tests = 0;

	if (view_entry_count(view, &entries, &n, NULL) == CODE_OK &&
	    view_entry_ids(view, DRILL_ENTRY_PREFIX, count_id, &n_tests, NULL) == CODE_OK)
		gauge(NAME "_entries", (double)(n - n_tests));
	banned.banned = 1;
	if (view_agent_count(view, NULL, &n, NULL) == CODE_OK &&
	    view_agent_count(view, &banned, &n_banned, NULL) == CODE_OK) {
		metric_set(metric_get(METRIC_GAUGE, NAME "_agents", METRIC_LABELS({ "state", "attested" })),
			   (double)(n - n_banned));
		metric_set(metric_get(METRIC_GAUGE, NAME "_agents", METRIC_LABELS({ "state", "banned" })),
			   (double)n_banned);
	}
	gauge(NAME "_revision", (double)view_revision(view));
	gauge(NAME "_agents_connected", (double)api_conn_agents());
}

static void fill_history(struct view *view, struct arena *arena)
{
	const Pb__HistoryState none = PB__HISTORY_STATE__INIT, *state;
	Pb__HistoryState *stored;

	if (view_history_state(view, arena, &stored, NULL) != CODE_OK)
		return;
	state = stored ?: &none;
	gauge(NAME "_history_recording", state->recording);
	gauge(NAME "_history_records", (double)state->size);
	gauge(NAME "_history_max_records", (double)state->max_records);
}

/* --- consensus and members --- */

static void fill_raft(struct server *server)
{
	struct replica_view now;

	replica_view(server->replica, &now);
	gauge(NAME "_raft_is_leader", now.is_leader);
	gauge(NAME "_raft_term", (double)now.term);
	gauge(NAME "_raft_commit_index", (double)now.commit);
	gauge(NAME "_raft_applied_index", (double)now.applied);
}

static void set_seconds(const char *name, const struct metric_label *labels, int64_t ms)
{
	metric_set(metric_get(METRIC_GAUGE, name, labels), (double)ms / 1000);
}

/* A member without a problem of its own shows that of a link, if there is one. */
static void fill_problem(const struct health *health, const struct replica_member *member)
{
	enum health_problem problem = health->verdicts[member->health_index].problem;

	for (unsigned other = 0; other < health->n && problem == HEALTH_OK; other++)
		problem = health->links[member->health_index][other].problem;
	metric_set(metric_get(METRIC_GAUGE, NAME "_cluster_problem",
			      METRIC_LABELS({ "code", health_code(problem) }, { "member", member->name })),
		   problem != HEALTH_OK);
}

static void fill_member(const struct replica_cluster *cluster, const struct replica_member *member)
{
	const struct health *health = cluster->health;
	const struct member_health *verdict = &health->verdicts[member->health_index];
	const struct health_report *report = &health->members[member->health_index].report;
	const struct metric_label *peer = METRIC_LABELS({ "peer", member->name });

	fill_problem(health, member);
	if (member->self) {
		metric_set(metric_get(METRIC_GAUGE, NAME "_member_info",
				      METRIC_LABELS({ "member", member->name },
						    { "role", cluster_role_names[member->role] })),
			   1);
		set_seconds(NAME "_disk_wait_seconds", NULL, report->disk_wait_ms);
		set_seconds(NAME "_apply_wait_seconds", NULL, report->apply_wait_ms);
		set_seconds(NAME "_signing_wait_seconds", NULL, report->sign_wait_ms);
	} else if (member->last_contact_ms >= 0) { /* nothing is known of a member that has never answered */
		metric_set(metric_get(METRIC_GAUGE, NAME "_raft_peer_lag", peer),
			   cluster->commit > member->applied ? (double)(cluster->commit - member->applied) : 0);
		set_seconds(NAME "_raft_peer_lag_seconds", peer, verdict->lag_ms);
		set_seconds(NAME "_raft_peer_last_contact_seconds", peer, verdict->silent_ms);
	}
}

/* Members come and go, and so do their series. */
static void forget_members(void)
{
	metric_forget(NAME "_raft_peer_lag");
	metric_forget(NAME "_raft_peer_last_contact_seconds");
	metric_forget(NAME "_raft_peer_lag_seconds");
	metric_forget(NAME "_cluster_problem");
	metric_forget(NAME "_member_info");
}

static void fill_members(struct server *server, struct arena *arena)
{
	unsigned counts[CLUSTER_REMOVED + 1] = { 0 };
	struct replica_cluster cluster;

	if (replica_cluster(server->replica, arena, &cluster, NULL) != CODE_OK)
		return;
	gauge(NAME "_cluster_survives", cluster.survives);
	gauge(NAME "_epoch", (double)cluster.epoch);
	for (size_t i = 0; i < cluster.n; i++)
		counts[cluster.members[i].role]++;
	for (enum cluster_role role = CLUSTER_LEADER; role < CLUSTER_REMOVED; role++)
		metric_set(metric_get(METRIC_GAUGE, NAME "_cluster_members",
				      METRIC_LABELS({ "role", cluster_role_names[role] })),
			   counts[role]);
	forget_members();
	for (size_t i = 0; i < cluster.n; i++)
		if (cluster.members[i].health_index >= 0)
			fill_member(&cluster, &cluster.members[i]);
}

/* How long this node goes on without a leader, and who cannot (availability.md V2). */
static void fill_budget(struct server *server, struct view *view)
{
	struct replica_view now;
	uint64_t n;
	int64_t end_s;

	replica_view(server->replica, &now);
	gauge(NAME "_signing_budget_seconds",
	      (double)(availability_has_leader(server) ? server->config->cluster.max_staleness_s
						       : availability_budget_left_s(server->availability)));
	if (view_reattestable(view, clock_wall_s(), &n, &end_s, NULL) != CODE_OK)
		return;
	gauge(NAME "_reattestable_agents", (double)n);
	gauge(NAME "_reattestable_agents_end_seconds", (double)end_s);
}

/* --- authorities --- */

struct ca_owner { /* whose CA it is */
	const char *node;
	const Pb__Journal__X509Authority *authority;
	bool removed;      /* the node was removed, so nobody rotates its CA */
	bool watch_issuer; /* the node's next CA will come from the same upstream CAs, unless they are renewed */
};

struct owners {
	struct ca_owner *items;
	size_t n;
};

static void add_journal(const struct server *server, struct view *view, const struct replica_member *member,
			struct arena *arena, struct owners *owners)
{
	struct ca_owner *items;
	Pb__Journal *journal;

	if (view_journal(view, member->node_id, arena, &journal, NULL) != CODE_OK || journal->n_x509 == 0)
		return;
	items = arena_alloc(arena, (owners->n + journal->n_x509) * sizeof *items);
	if (owners->n > 0)
		memcpy(items, owners->items, owners->n * sizeof *items);
	for (size_t i = 0; i < journal->n_x509; i++)
		items[owners->n++] =
			(struct ca_owner){ member->name, journal->x509[i], member->removed,
					   !member->removed &&
						   journal->x509[i] == upstream_newest_ca(server->config, journal) };
	owners->items = items;
}

/* A restored node takes over the node ID, and thus the journal, of a removed member. */
static bool has_successor(const struct replica_cluster *cluster, const struct replica_member *member)
{
	for (size_t i = 0; member->removed && i < cluster->n; i++)
		if (!cluster->members[i].removed && strcmp(cluster->members[i].node_id, member->node_id) == 0)
			return true;
	return false;
}

static void find_owners(struct server *server, struct view *view, struct arena *arena, struct owners *owners)
{
	struct replica_cluster cluster;

	if (replica_cluster(server->replica, arena, &cluster, NULL) != CODE_OK) {
		add_journal(server, view, &(struct replica_member){ .node_id = server->node, .name = "" }, arena,
			    owners);
		return;
	}
	for (size_t i = 0; i < cluster.n; i++)
		if (!has_successor(&cluster, &cluster.members[i]))
			add_journal(server, view, &cluster.members[i], arena, owners);
}

static void put_authority(const struct x509_facts *facts, const char *state, const char *role, const char *node)
{
	const struct metric_label *labels = METRIC_LABELS({ "authority_id", facts->subject_key_id }, { "node", node },
							  { "role", role }, { "state", state });

	metric_set(metric_get(METRIC_GAUGE, NAME "_x509_authority_not_after_seconds", labels),
		   (double)facts->not_after_s);
	metric_set(metric_get(METRIC_GAUGE, NAME "_x509_authority_not_before_seconds", labels),
		   (double)facts->not_before_s);
}

static const char *state_name(const struct ca_owner *owner)
{
	if (owner->removed)
		return "old";
	return owner->authority->status == PB__JOURNAL__STATUS__ACTIVE     ? "active"
	       : owner->authority->status == PB__JOURNAL__STATUS__PREPARED ? "prepared"
									   : "old";
}

static void put_upstream_intermediates(const struct ca_owner *owner, struct arena *arena)
{
	const ProtobufCBinaryData *chain = owner->authority->upstream_chain;
	struct x509_facts facts;

	for (size_t i = 1; i < owner->authority->n_upstream_chain; i++)
		if (x509_read((struct span){ chain[i].data, chain[i].len }, arena, &facts, NULL) == CODE_OK)
			put_authority(&facts, "upstream", "intermediate", owner->node);
}

/* An upstream root needs an operator only if a node's next CA will depend on it. An upstream server rotates its own. */
static void put_root(const Pb__X509Certificate *root, const struct owners *owners, struct arena *arena)
{
	const char *state = "old", *node = "";
	struct x509_facts facts;

	if (x509_read((struct span){ root->asn1.data, root->asn1.len }, arena, &facts, NULL) != CODE_OK)
		return;
	for (size_t i = 0; i < owners->n; i++) {
		const Pb__Journal__X509Authority *ca = owners->items[i].authority;
		const char *root_id = owners->items[i].watch_issuer ? upstream_root_id(ca, arena) : NULL;

		if (root_id != NULL && node[0] == '\0' &&
		    (root_id[0] == '\0' || strcmp(root_id, facts.subject_key_id) == 0))
			state = "upstream";
		if (strcmp(ca->authority_id, facts.subject_key_id) != 0)
			continue;
		state = state_name(&owners->items[i]);
		node = owners->items[i].node;
	}
	put_authority(&facts, root->tainted ? "tainted" : state, "root", node);
}

static void fill_authorities(struct server *server, struct view *view, struct arena *arena)
{
	struct owners owners = { 0 };
	Pb__Bundle *bundle;

	metric_forget(NAME "_x509_authority_not_after_seconds");
	metric_forget(NAME "_x509_authority_not_before_seconds");
	find_owners(server, view, arena, &owners);
	if (view_bundle(view, server->td, arena, &bundle, NULL) == CODE_OK)
		for (size_t i = 0; i < bundle->n_x509_authorities; i++)
			put_root(bundle->x509_authorities[i], &owners, arena);
	for (size_t i = 0; i < owners.n; i++) {
		const Pb__Journal__X509Authority *authority = owners.items[i].authority;
		struct span certificate = { authority->certificate.data, authority->certificate.len };
		struct x509_facts facts;

		if (authority->upstream_authority_id[0] != '\0' &&
		    x509_read(certificate, arena, &facts, NULL) == CODE_OK)
			put_authority(&facts, state_name(&owners.items[i]), "intermediate", owners.items[i].node);
		if (owners.items[i].watch_issuer)
			put_upstream_intermediates(&owners.items[i], arena);
	}
}

/* --- backups --- */

static void set_number(const char *name, const struct metric_label *labels, int64_t value)
{
	metric_set(metric_get(METRIC_GAUGE, name, labels), (double)value);
}

static void fill_own_backups(struct server *server, uint64_t *counted_failures, struct arena *arena)
{
	struct backup_status *blocks;
	size_t n = backups_status(server->backups, arena, &blocks);

	for (size_t i = 0; i < n; i++) {
		const struct backup_status *block = &blocks[i];
		const struct metric_label *labels = METRIC_LABELS({ "name", block->name });

		set_number(NAME "_backup_last_success_timestamp_seconds", labels, block->taken_at_s);
		set_number(NAME "_backup_keys_end_timestamp_seconds", labels,
			   block->lacks_keys ? 0 : block->usable_until_s);
		set_number(NAME "_backup_interval_seconds", labels, block->interval_s);
		set_number(NAME "_backup_size_bytes", labels, (int64_t)block->sum.len);
		set_number(NAME "_backup_failing", labels, block->problem[0] != '\0');
		metric_add(metric_get(METRIC_COUNTER, NAME "_backup_failures_total", labels),
			   block->failures - counted_failures[i]);
		counted_failures[i] = block->failures;
	}
}

/* Every node exports these, even one without a block. So the alerts still work when the node with the newest backup is
 * down, and they forget a removed block or member at once. */
static void fill_cluster_backups(struct server *server, struct view *view, struct arena *arena)
{
	struct replica_cluster cluster;
	bool is_member = replica_cluster(server->replica, arena, &cluster, NULL) == CODE_OK;
	struct backup_group *groups;
	size_t n = backup_groups(backup_overview_collect(server, is_member ? &cluster : NULL, arena), arena, &groups);
	const char *cluster_id;
	uint64_t epoch;

	metric_forget(NAME "_cluster_backup_last_success_timestamp_seconds");
	metric_forget(NAME "_cluster_backup_keys_end_timestamp_seconds");
	metric_forget(NAME "_cluster_backup_interval_seconds");
	if (n == 0 || view_cluster(view, arena, &cluster_id, &epoch, NULL) != CODE_OK)
		return;
	if (cluster_id[0] == '\0') /* a single server, whose folder of backups has this name too */
		cluster_id = server->node;
	for (size_t i = 0; i < n; i++) {
		const Pb__BackupState *newest = groups[i].newest;
		const struct metric_label *labels =
			METRIC_LABELS({ "cluster_id", cluster_id }, { "name", groups[i].name });

		set_number(NAME "_cluster_backup_last_success_timestamp_seconds", labels,
			   newest == NULL ? 0 : newest->taken_at);
		set_number(NAME "_cluster_backup_keys_end_timestamp_seconds", labels,
			   newest == NULL ? 0 : newest->usable_until);
		set_number(NAME "_cluster_backup_interval_seconds", labels, groups[i].interval_s);
	}
}

/* --- all --- */

/* Whoever watches for a rise must have seen the counter before. */
static void show_counters(void)
{
	static const char *const kinds[] = { "agent", "jwt", "server", "x509", "x509_ca" };

	for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++)
		metric_get(METRIC_COUNTER, NAME "_svid_rotation_failures_total", METRIC_LABELS({ "kind", kinds[i] }));
	metric_get(METRIC_COUNTER, NAME "_raft_elections_total", NULL);
	metric_get(METRIC_COUNTER, NAME "_autopilot_swaps_total", NULL);
	metric_get(METRIC_COUNTER, NAME "_raft_handovers_total", NULL);
}

/* Reading /proc does not wait for a disk. */
static void fill_resources(void)
{
	static uint64_t counted_ms;
	FILE *statm = fopen("/proc/self/statm", "re");
	struct timespec used;
	unsigned long pages;

	if (clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used) == 0) {
		uint64_t used_ms = (uint64_t)used.tv_sec * 1000 + (uint64_t)used.tv_nsec / 1000000;

		metric_add(metric_get(METRIC_COUNTER, NAME "_process_cpu_milliseconds_total", NULL),
			   used_ms - counted_ms);
		counted_ms = used_ms;
	}
	if (statm == NULL)
		return;
	if (fscanf(statm, "%*s %lu", &pages) == 1)
		gauge(NAME "_process_resident_memory_bytes", (double)pages * (double)sysconf(_SC_PAGESIZE));
	fclose(statm);
}

static void fill_process(struct server *server)
{
	OWN_STRUCT(keyring) keyring = keyring_current(server->keyring);
	int64_t state_bytes = capacity_state_bytes(server->replica), free_bytes = capacity_free_bytes(server->replica);

	gauge("uptime_in_ms", (double)(clock_mono_ms() - server->started_ms));
	metric_set(metric_get(METRIC_GAUGE, "started",
			      METRIC_LABELS({ "version", VERSION }, { "trust_domain_id", server->td })),
		   1);
	if (keyring != NULL)
		gauge(NAME "_server_svid_not_after_seconds", (double)keyring->server_not_after_s);
	if (state_bytes >= 0)
		gauge(NAME "_state_bytes", (double)state_bytes);
	if (free_bytes >= 0)
		gauge(NAME "_disk_free_bytes", (double)free_bytes);
}

static void fill_problems(struct server *server, struct reader *reader, struct arena *arena)
{
	struct api_loop api = { server, loop_self(), reader };
	struct call call = { server, &api, .arena = arena, .caller = &(struct caller){ 0 } };
	Pb__ClusterStatus status = PB__CLUSTER_STATUS__INIT;
	bool has_verdict;

	metric_forget(NAME "_problem");
	if (cluster_known_status(&call, &status) != CODE_OK)
		job_export_problem(&(struct exported_problem){ "out_of_service", "", "", "warning", "" });
	has_verdict = status.health[0] != '\0';
	gauge(NAME "_cluster_quorum", availability_has_leader(server) && (status.quorum || !has_verdict));
	gauge(NAME "_cluster_healthy", has_verdict && cluster_health_of(&status) == CLUSTER_HEALTHY);
	for (size_t i = 0; i < status.n_problems; i++) {
		const Pb__ClusterProblem *problem = status.problems[i];
		struct exported_problem exported = { problem->code, problem->subject, "", problem->severity,
						     problem->cause };

		if (problem_kind_of(problem->code) == PROBLEM_ORPHANED_AUTHORITY)
			continue;
		if (problem->n_members == 0)
			job_export_problem(&exported);
		for (size_t k = 0; k < problem->n_members; k++) {
			exported.member = problem->members[k];
			job_export_problem(&exported);
		}
	}
}

void gauges_fill(struct server *server, struct reader *reader, uint64_t *backup_failures)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	char text[512];

	show_counters();
	fill_process(server);
	fill_resources();
	fill_raft(server);
	if (server->config->cluster.enabled)
		gauge(NAME "_cluster_state_differs", replica_differs(server->replica, text));
	fill_members(server, arena);
	external_fill_gauges();
	pod_certificates_fill_gauges(server->pod_certificates);
	fill_own_backups(server, backup_failures, arena);
	fill_problems(server, reader, arena);
	if (view_open(reader, &view, NULL) != CODE_OK)
		return;
	if (!has_no_cluster(server->availability))
		fill_budget(server, view);
	fill_counts(view);
	fill_history(view, arena);
	federation_fill_gauges(server, view, arena);
	fill_authorities(server, view, arena);
	fill_cluster_backups(server, view, arena);
}

void gauges_forget_states(void)
{
	forget_members();
	federation_forget_gauges();
	metric_forget(NAME "_backup_failing");
	metric_forget(NAME "_oidc_keys_failing");
	metric_forget(NAME "_pod_certificates_api_failing");
	metric_forget(NAME "_pod_certificates_pending");
	metric_forget(NAME "_problem");
	metric_forget(NAME "_registrar_pods");
	metric_forget(NAME "_upstream_authority_files_unusable");
}
