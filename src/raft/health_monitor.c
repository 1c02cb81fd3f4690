/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/health_monitor.h"

#include "base/log_output.h"
#include "base/log_queue.h"
#include "base/progress.h"
#include "raft/departure.h"
#include "raft/health_text.h"
#include "raft/leadership.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/pipeline.h"
#include "raft/status.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum {
	LOOP_BLOCKED_MS = 5000,
	LOG_AFTER_MS = 2000, /* a shorter problem is not logged, and neither is a shorter recovery */
};

/* What the log has said about one member. */
struct logged {
	uint64_t member;
	enum health_problem said, seen;
	int64_t seen_since_ms;
};

struct health_monitor {
	_Atomic int64_t agents;

	/* under the replica's lock */
	struct commit_times commits;
	struct samples cpu_delay;
	uint64_t applied;       /* at the last tick */
	int64_t apply_since_ms; /* entries have waited since then, and none was applied; 0: none wait */
	int64_t confirmed_at_ms, handed_over_at_ms; /* 0: never */
	char out_of_service[HEALTH_REASON_MAX];
	char blocked_loop[LOOP_NAME];
	bool withdraws;
	struct health health; /* of the last tick; the raft loop may read it without the lock */

	/* the raft loop's */
	struct replica *replica;
	struct health next;
	struct logged logged[CONF_MAX];
	uint64_t term; /* of `leadership` */
	struct leadership leadership;
	struct core_transfer transfer;
	struct handover handover;
};

void health_monitor_init(struct replica *r)
{
	r->monitor = arena_zalloc(r->arena, sizeof *r->monitor);
	snprintf(r->monitor->out_of_service, HEALTH_REASON_MAX, "it is starting");
}

/* --- this node's report --- */

void replica_set_service(struct replica *r, const char *out_of_service, int64_t confirmed_at_ms)
{
	pthread_mutex_lock(&r->lock);
	snprintf(r->monitor->out_of_service, HEALTH_REASON_MAX, "%s", out_of_service == NULL ? "" : out_of_service);
	r->monitor->confirmed_at_ms = confirmed_at_ms;
	pthread_mutex_unlock(&r->lock);
}

void replica_add_agents(struct replica *r, int change)
{
	atomic_fetch_add_explicit(&r->monitor->agents, change, memory_order_relaxed);
}

int64_t replica_mean_agents(struct replica *r)
{
	const struct health *health = &r->monitor->health;
	int64_t sum = 0, n = 0;

	pthread_mutex_lock(&r->lock);
	for (unsigned i = 0; i < health->n; i++) {
		const struct health_report *report = &health->members[i].report;

		if (health->verdicts[i].healthy && report->out_of_service[0] == '\0' && report->agents >= 0) {
			sum += report->agents;
			n++;
		}
	}
	pthread_mutex_unlock(&r->lock);
	return n > 0 ? sum / n : -1;
}

static int64_t age_ms(int64_t at_ms, int64_t now_ms, int64_t otherwise_ms)
{
	if (at_ms == 0)
		return otherwise_ms;
	return now_ms - at_ms < HEALTH_NEVER_MS ? now_ms - at_ms : HEALTH_NEVER_MS;
}

static int64_t silent_ms(const struct replica *r, const struct member_report *report, int64_t now_ms)
{
	return now_ms - (report != NULL && report->heard_ms != 0 ? report->heard_ms : r->began_ms);
}

static bool is_connected(const struct replica *r, uint64_t member)
{
	const struct member_report *report = member_reports_get(r, member);

	return report != NULL && report->connected && report->heard_ms != 0;
}

static void measure_links(const struct replica *r, int64_t now_ms, struct health_report *out)
{
	for (size_t i = 0; i < r->members->n && out->n_links < CONF_MAX; i++) {
		uint64_t id = r->members->rows[i]->id;
		const struct member_report *report = member_reports_get(r, id);
		struct health_link *link = &out->links[out->n_links];
		int assessed = health_index(&r->monitor->health, id);

		if (id == r->id || r->members->rows[i]->removed)
			continue;
		out->n_links++;
		*link = (struct health_link){ .member = id };
		link->silent_ms = link->rtt_peak_ms = HEALTH_NEVER_MS;
		if (!is_connected(r, id))
			continue;
		link->silent_ms = silent_ms(r, report, now_ms);
		link->unproven_ms = MIN(now_ms - report->proven_ms, HEALTH_NEVER_MS);
		link->rtt_ms = samples_typical_ms(&report->rtt);
		link->rtt_peak_ms = samples_peak_ms(&report->rtt);
		link->loss = loss_window_sum(&report->loss);
		if (assessed >= 0) {
			link->problem = r->monitor->health.verdicts[assessed].problem;
			link->measured_ms = r->monitor->health.verdicts[assessed].measured_ms;
		}
	}
}

/* Under the lock. */
static void measure(const struct replica *r, int64_t now_ms, struct health_report *out)
{
	const struct health_monitor *monitor = r->monitor;

	*out = (struct health_report){
		.stored = status_core(r)->durable,
		.disk_wait_ms = progress_oldest_ms(PROGRESS_DISK),
		.apply_wait_ms = r->status.applied == monitor->applied ? age_ms(monitor->apply_since_ms, now_ms, 0) : 0,
		.sign_wait_ms = progress_oldest_ms(PROGRESS_SIGNATURE),
		.sync_ms = progress_typical_ms(PROGRESS_DISK),
		.cpu_delay_ms = samples_upper_quartile_ms(&monitor->cpu_delay),
		.confirmed_ms = age_ms(monitor->confirmed_at_ms, now_ms, HEALTH_NEVER_MS),
		.handed_over_ms = age_ms(monitor->handed_over_at_ms, now_ms, HEALTH_NEVER_MS),
		.agents = atomic_load_explicit(&monitor->agents, memory_order_relaxed),
		.recovering = status_core(r)->recovering,
		.departure = departure_now(r),
		.key_process_down = progress_oldest_ms(PROGRESS_KEY_PROCESS) > 0,
		.log_stalled = log_is_stalled(),
	};
	log_is_failing(out->log_failure);
	if (departure_reason(r) != NULL)
		snprintf(out->out_of_service, HEALTH_REASON_MAX, "%s", departure_reason(r));
	else if (monitor->blocked_loop[0] != '\0')
		snprintf(out->out_of_service, HEALTH_REASON_MAX, "its event loop '%s' is blocked",
			 monitor->blocked_loop);
	else
		memcpy(out->out_of_service, monitor->out_of_service, HEALTH_REASON_MAX);
	measure_links(r, now_ms, out);
}

Pb__MemberHealth *health_monitor_report(struct replica *r, struct arena *arena)
{
	Pb__MemberHealth *out = arena_alloc(arena, sizeof *out);
	struct health_report report;

	pthread_mutex_lock(&r->lock);
	measure(r, clock_mono_ms(), &report);
	pthread_mutex_unlock(&r->lock);
	pb__member_health__init(out);
	out->stored = report.stored;
	out->disk_wait_ms = (uint32_t)report.disk_wait_ms;
	out->apply_wait_ms = (uint32_t)report.apply_wait_ms;
	out->sign_wait_ms = (uint32_t)report.sign_wait_ms;
	out->sync_ms = (uint32_t)report.sync_ms;
	out->cpu_delay_ms = (uint32_t)report.cpu_delay_ms;
	out->confirmed_ms = (uint32_t)report.confirmed_ms;
	out->handed_over_ms = (uint32_t)report.handed_over_ms;
	out->agents = (uint32_t)report.agents;
	out->recovering = report.recovering;
	out->departure = report.departure;
	out->key_process_down = report.key_process_down;
	out->log_stalled = report.log_stalled;
	out->log_failure = arena_strdup(arena, report.log_failure);
	out->out_of_service = arena_strdup(arena, report.out_of_service);
	out->links = arena_alloc(arena, CONF_MAX * sizeof *out->links);
	for (unsigned i = 0; i < report.n_links; i++) {
		Pb__LinkHealth *link = arena_alloc(arena, sizeof *link);

		pb__link_health__init(link);
		link->member = report.links[i].member;
		link->silent_ms = (uint32_t)report.links[i].silent_ms;
		link->unproven_ms = (uint32_t)report.links[i].unproven_ms;
		link->rtt_ms = (uint32_t)report.links[i].rtt_ms;
		link->rtt_peak_ms = (uint32_t)report.links[i].rtt_peak_ms;
		link->problem = report.links[i].problem;
		link->measured_ms = (uint32_t)report.links[i].measured_ms;
		link->packets_sent = (uint32_t)report.links[i].loss.sent;
		link->packets_lost = (uint32_t)report.links[i].loss.lost;
		link->lossy_seconds = report.links[i].loss.seconds;
		link->missed_seconds = report.links[i].loss.missed_s;
		out->links[out->n_links++] = link;
	}
	return out;
}

/* The text goes into logs, JSON and terminals, and a signer is not trusted with that. */
static void copy_printable(char out[HEALTH_REASON_MAX], const char *text)
{
	snprintf(out, HEALTH_REASON_MAX, "%s", text);
	for (char *c = out; *c != '\0'; c++)
		if (*c < ' ' || *c > '~')
			*c = '?';
}

void health_report_decode(const Pb__MemberHealth *from, struct health_report *out)
{
	*out = (struct health_report){
		.stored = from->stored,
		.disk_wait_ms = from->disk_wait_ms,
		.apply_wait_ms = from->apply_wait_ms,
		.sign_wait_ms = from->sign_wait_ms,
		.sync_ms = from->sync_ms,
		.cpu_delay_ms = from->cpu_delay_ms,
		.confirmed_ms = from->confirmed_ms,
		.handed_over_ms = from->handed_over_ms,
		.agents = from->agents,
		.recovering = from->recovering,
		.departure = from->departure < DEPARTURE_EXITING ? (enum departure)from->departure : DEPARTURE_EXITING,
		.key_process_down = from->key_process_down,
		.log_stalled = from->log_stalled,
	};
	copy_printable(out->out_of_service, from->out_of_service);
	copy_printable(out->log_failure, from->log_failure);
	for (size_t i = 0; i < from->n_links && i < CONF_MAX; i++) {
		const Pb__LinkHealth *link = from->links[i];

		out->links[out->n_links++] = (struct health_link){
			.member = link->member,
			.silent_ms = link->silent_ms,
			.unproven_ms = link->unproven_ms,
			.rtt_ms = link->rtt_ms,
			.rtt_peak_ms = link->rtt_peak_ms,
			.problem = link->problem < HEALTH_LINK_DOWN ? (enum health_problem)link->problem : HEALTH_OK,
			.measured_ms = link->measured_ms,
			.loss = { link->packets_sent, link->packets_lost, link->lossy_seconds, link->missed_seconds },
		};
	}
}

/* --- the assessment --- */

static void describe_self(const struct replica *r, int64_t now_ms, struct health_member *out)
{
	const struct commit_times *commits = &r->monitor->commits;

	measure(r, now_ms, &out->report);
	out->connected = true;
	out->lag_ms = commit_times_lag_ms(commits, r->status.applied, now_ms);
	out->store_lag_ms = commit_times_lag_ms(commits, out->report.stored, now_ms);
}

static void describe_other(const struct replica *r, int64_t now_ms, struct health_member *out)
{
	const struct commit_times *commits = &r->monitor->commits;
	const struct member_report *report = member_reports_get(r, out->id);

	out->silent_ms = silent_ms(r, report, now_ms);
	out->connected = is_connected(r, out->id);
	out->report.confirmed_ms = out->report.handed_over_ms = HEALTH_NEVER_MS;
	out->lag_ms = commit_times_lag_ms(commits, report == NULL ? 0 : report->applied, now_ms);
	if (report == NULL || report->heard_ms == 0)
		return;
	out->report = report->health;
	out->unled_ms = report->heard_ms - report->led_ms;
	out->store_lag_ms = commit_times_lag_ms(commits, report->health.stored, report->heard_ms);
	if (out->connected && out->silent_ms < 4 * HEALTH_REPORT_MS) /* it has probably applied more since */
		out->lag_ms = commit_times_lag_ms(commits, report->applied, report->heard_ms);
}

void health_monitor_assess(struct replica *r, struct health *out)
{
	int64_t now_ms = clock_mono_ms();

	out->election_ms = r->cluster->election_timeout_ms;
	out->voters = conf_voters(&status_core(r)->conf);
	out->n = 0;
	for (size_t i = 0; i < r->members->n && out->n < CONF_MAX; i++) {
		uint64_t id = r->members->rows[i]->id;
		struct health_member *member = &out->members[out->n];
		int before = health_index(&r->monitor->health, id);

		if (r->members->rows[i]->removed)
			continue;
		out->n++;
		*member = (struct health_member){ .id = id, .self = id == r->id };
		member->voter = conf_is_voter(&status_core(r)->conf, id);
		if (before >= 0)
			member->slowness = r->monitor->health.members[before].slowness;
		if (member->self)
			describe_self(r, now_ms, member);
		else
			describe_other(r, now_ms, member);
	}
	health_assess(out);
}

bool health_monitor_was_healthy(const struct replica *r, uint64_t member)
{
	int i = health_index(&r->monitor->health, member);

	return i >= 0 && r->monitor->health.verdicts[i].healthy;
}

bool replica_is_stalled(struct replica *r)
{
	bool withdraws;

	pthread_mutex_lock(&r->lock);
	withdraws = r->monitor->withdraws;
	pthread_mutex_unlock(&r->lock);
	return withdraws;
}

int64_t replica_others_confirmed_ms(struct replica *r)
{
	int64_t latest_ms = 0;

	pthread_mutex_lock(&r->lock);
	for (size_t i = 0; i < r->members->n; i++) {
		const struct member_report *report = member_reports_get(r, r->members->rows[i]->id);

		if (report == NULL || report->heard_ms == 0 || r->members->rows[i]->removed ||
		    r->members->rows[i]->signer || report->health.confirmed_ms >= HEALTH_NEVER_MS)
			continue;
		if (report->heard_ms - 2 * report->uncertain_ms - report->health.confirmed_ms > latest_ms)
			latest_ms = report->heard_ms - 2 * report->uncertain_ms - report->health.confirmed_ms;
	}
	pthread_mutex_unlock(&r->lock);
	return latest_ms;
}

/* --- the log --- */

/* Each node logs its own problems, and the leader logs those of all members. Being out of service has its own line. */
static void log_changes(struct replica *r, unsigned i, int64_t now_ms)
{
	const struct health *health = &r->monitor->health;
	const struct health_member *member = &health->members[i];
	enum health_problem problem = health->verdicts[i].problem;
	struct logged *logged = &r->monitor->logged[i];
	const char *name = member_table_name(r, member->id);

	if (logged->member != member->id)
		*logged = (struct logged){ .member = member->id };
	if (problem == HEALTH_OUT_OF_SERVICE || (problem == HEALTH_OK && !health->verdicts[i].healthy))
		problem = logged->said;
	if (problem != logged->seen) {
		logged->seen = problem;
		logged->seen_since_ms = now_ms;
	}
	if (problem == logged->said || now_ms - logged->seen_since_ms < LOG_AFTER_MS)
		return;
	if (problem == HEALTH_OK) {
		log_info("Member is healthy again", KV("subsystem_name", "raft"), KV("member", name));
	} else if (member->self || r->role.role == CORE_LEADER) {
		OWN_STRUCT(arena) arena = arena_new();
		struct replica_cluster cluster = status_current(r, arena);

		log_warn("Member is unhealthy", KV("subsystem_name", "raft"), KV("member", name),
			 KV("problem", health_code(problem)), KV("reason", health_member_text(health, i, name, arena)),
			 KV("remedy", health_member_remedy(&cluster, replica_member_named(&cluster, name), arena)));
	} else {
		return;
	}
	logged->said = problem;
}

/* --- leadership --- */

static void transferred(struct core_transfer *transfer, enum code code, const char *why)
{
	struct health_monitor *monitor = LIST_ITEM(transfer, struct health_monitor, transfer);
	struct replica *r = monitor->replica;

	if (code != CODE_OK && code != CODE_UNKNOWN) {
		log_warn("Leadership could not be transferred", KV("subsystem_name", "raft"), KV("error", why));
		return;
	}
	metric_add(metric_get(METRIC_COUNTER, NAME "_raft_handovers_total", NULL), 1);
	if (!monitor->handover.for_slowness)
		return;
	pthread_mutex_lock(&r->lock);
	monitor->handed_over_at_ms = clock_mono_ms();
	pthread_mutex_unlock(&r->lock);
}

static void hand_over_if_sick(struct replica *r, int64_t now_ms)
{
	struct health_monitor *monitor = r->monitor;
	struct handover handover;

	if (r->role.role != CORE_LEADER || status_core(r)->transferring)
		return;
	if (monitor->term != r->role.term) {
		monitor->term = r->role.term;
		monitor->leadership = (struct leadership){ 0 };
	}
	handover = leadership_decide(&monitor->leadership, &monitor->health, now_ms);
	if (handover.to == 0)
		return;
	log_warn("This leader is transferring leadership to a healthier member", KV("subsystem_name", "raft"),
		 KV("member", member_table_name(r, handover.to)), KV("problem", health_code(handover.problem)));
	monitor->replica = r;
	monitor->handover = handover;
	monitor->transfer = (struct core_transfer){ .id = handover.to, .done = transferred };
	(void)core_transfer(r->core, &monitor->transfer, NULL); /* after a refusal, leadership_decide tries again */
}

/* --- the tick --- */

/* Under the lock. Other members' commit indexes count too: a node that is cut off from the leader has none itself. */
static void note_progress(struct replica *r, int64_t now_ms)
{
	struct health_monitor *monitor = r->monitor;
	uint64_t commit = status_core(r)->commit;

	for (size_t i = 0; i < r->members->n; i++) {
		const struct member_report *report = member_reports_get(r, r->members->rows[i]->id);

		if (report != NULL && conf_is_voter(&status_core(r)->conf, report->id) && report->commit > commit)
			commit = report->commit;
	}
	commit_times_add(&monitor->commits, commit, now_ms);
	if (pipeline_backlog(r) == 0)
		monitor->apply_since_ms = 0;
	else if (r->status.applied != monitor->applied || monitor->apply_since_ms == 0)
		monitor->apply_since_ms = now_ms;
	monitor->applied = r->status.applied;
}

void health_monitor_tick(struct replica *r, int64_t late_ms)
{
	struct health_monitor *monitor = r->monitor;
	char blocked[LOOP_NAME] = "";
	int64_t now_ms = clock_mono_ms();
	int self;

	if (r->core == NULL)
		return;
	raft_loop_tick(r);
	status_invalidate(r);
	status_publish(r);
	(void)loops_are_stuck(LOOP_BLOCKED_MS, blocked);
	pthread_mutex_lock(&r->lock);
	memcpy(monitor->blocked_loop, blocked, LOOP_NAME);
	samples_add(&monitor->cpu_delay, late_ms);
	note_progress(r, now_ms);
	health_monitor_assess(r, &monitor->next);
	monitor->health = monitor->next;
	for (unsigned i = 0; i < monitor->health.n; i++)
		slowness_update(&monitor->health.members[i].slowness, &monitor->health.suspicions[i], now_ms);
	self = health_index(&monitor->health, r->id);
	monitor->withdraws = self >= 0 && health_should_withdraw(&monitor->health, (unsigned)self);
	pthread_mutex_unlock(&r->lock);
	for (unsigned i = 0; i < monitor->health.n; i++)
		log_changes(r, i, now_ms);
	hand_over_if_sick(r, now_ms);
	member_table_notify(r);
}
