/* SPDX-License-Identifier: Apache-2.0 */
/* An agent is missing only if every census of the last minute has found it absent. So agents that move between members
 * raise no alarm, and neither does a restart of this node, which begins without a census.
 *
 * The expiry of its SVID does not end an agent's absence. But the records of retired machines accumulate, so only the
 * agents that disappeared last count. The records alone show which ones these are, also after a restart. */
#include "api/status/agent_census.h"

#include "api/agents/contact_table.h"
#include "api/agents/svc_contacts.h"
#include "api/status/cluster_problems.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/id.h"
#include "base/job.h"
#include "base/pod_remedy.h"
#include "base/string_list.h"
#include "base/task.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/entry_set.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>

enum {
	PERIOD_MS = 2000,
	NO_LEADER_MS = 200,
	MISSING_MS = 60 * 1000,
	MISSING_MS_PER_AGENT = 2, /* a larger fleet needs longer to reconnect */
	RECORDS_IN_A_TURN = 500,
	NAMES_IN_A_TURN = 100,
	LISTED_AGENTS = 3,
};

struct absence {
	uint64_t key; /* the first field, for compare_keys */
	int64_t since_ms, not_after_s, valid_until_s;
	bool is_restored, is_expired, is_missing;
};

struct scan {
	struct buf connected, absent; /* of keys, and of struct absence */
	uint64_t n_connected, n_reattestable, last_seq;
	int64_t now_s, reattestable_end_s;
	int64_t last_loss_s;    /* when the newest SVID of an expired agent was issued */
	int64_t backup_s;       /* the backup is not older than the newest SVID in a restored record */
	struct agent_validity validity;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct agent_census last;

/* --- one census --- */

static int compare_keys(const void *a, const void *b)
{
	const uint64_t *left = a, *right = b;

	return (*left > *right) - (*left < *right);
}

static const void *find(const struct buf *sorted, size_t size, uint64_t key)
{
	return sorted->len > 0 ? bsearch(&key, sorted->data, sorted->len / size, size, compare_keys) : NULL;
}

static enum code add_record(const struct agent_record *agent, void *ctx, struct err *err __attribute__((unused)))
{
	struct scan *scan = ctx;
	struct absence absence = { contact_key(agent->id), clock_mono_ms(), agent->not_after,
				   agent_valid_until(agent, &scan->validity), agent->brought_back };

	scan->last_seq = agent->seq;
	if (agent->serial[0] == '\0' /* banned */ || agent_is_for_drill(id_path_of(agent->id)))
		return CODE_OK;
	if (agent->can_reattest && agent->not_after > scan->now_s &&
	    (scan->n_reattestable++ == 0 || agent->not_after < scan->reattestable_end_s))
		scan->reattestable_end_s = agent->not_after;
	if (agent->brought_back)
		scan->backup_s = MAX(scan->backup_s, agent->not_before);
	if (find(&scan->connected, sizeof absence.key, absence.key) != NULL) {
		scan->n_connected++;
		return CODE_OK;
	}
	absence.is_expired = absence.valid_until_s <= scan->now_s;
	if (absence.is_expired)
		scan->last_loss_s = MAX(scan->last_loss_s, agent->not_before);
	buf_append(&scan->absent, &absence, sizeof absence);
	return CODE_OK;
}

static enum code read_records(struct call *call, struct scan *scan)
{
	uint64_t after;

	do {
		OWN_STRUCT(view) view = NULL;

		after = scan->last_seq;
		TRY(task_sleep(1)); /* with 0, the loop would read many pages before it polls its sockets */
		TRY(call_view(call, &view));
		TRY(view_agent_validity(view, call->server->config->agent_ttl_s, &scan->validity, call->err));
		TRY(view_agents(view, NULL, after, RECORDS_IN_A_TURN, add_record, scan, call->err));
	} while (scan->last_seq != after);
	return CODE_OK;
}

/* Agents that disappeared together all had valid SVIDs when the last of them renewed. */
static void drop_earlier_losses(struct scan *scan)
{
	struct absence *all = (struct absence *)(void *)scan->absent.data;
	size_t kept = 0;

	for (size_t i = 0; i < scan->absent.len / sizeof *all; i++)
		if (!all[i].is_expired || all[i].not_after_s > scan->last_loss_s)
			all[kept++] = all[i];
	scan->absent.len = kept * sizeof *all;
}

/* Sorts the absences, gives them the times of the previous census, and marks the missing agents. */
static struct agent_census count(struct scan *scan, const struct buf *previous)
{
	struct agent_census census = { .expected = scan->n_connected,
				       .returned = scan->n_connected,
				       .reattestable = scan->n_reattestable,
				       .reattestable_end_s = scan->reattestable_end_s };
	struct absence *all = (struct absence *)(void *)scan->absent.data;
	size_t n = scan->absent.len / sizeof *all;
	int64_t missing_ms =
		fault_number("agents.missing_ms", MISSING_MS) + (int64_t)(scan->n_connected + n) * MISSING_MS_PER_AGENT;

	if (n > 0)
		qsort(all, n, sizeof *all, compare_keys);
	for (size_t i = 0; i < n; i++) {
		const struct absence *before = find(previous, sizeof *all, all[i].key);
		bool is_expected = !all[i].is_restored || all[i].not_after_s > scan->now_s || all[i].is_expired;
		int64_t expired_ms = (scan->now_s - all[i].valid_until_s) * 1000;

		if (before != NULL)
			all[i].since_ms = before->since_ms;
		all[i].is_missing = is_expected && MAX(clock_mono_ms() - all[i].since_ms, expired_ms) >= missing_ms;
		census.expected += is_expected;
		census.missing += all[i].is_missing;
		if (all[i].is_expired)
			continue;
		census.returned += !all[i].is_restored;
		census.awaited += all[i].is_restored && all[i].not_after_s > scan->backup_s;
	}
	return census;
}

/* --- the names of the missing agents --- */

struct missing_agent {
	const char *name; /* or its ID */
	bool is_enrolled, is_expired;
};

struct name_scan {
	const struct scan *scan;
	struct view *view;
	struct arena *arena;
	uint64_t last_seq;
	struct strings connected; /* the names of enrolled agents */
	struct missing_agent *missing;
	size_t n_missing;
};

static enum code add_name(const struct agent_record *agent, void *ctx, struct err *err __attribute__((unused)))
{
	struct name_scan *names = ctx;
	uint64_t key = contact_key(agent->id);
	const struct absence *absence = find(&names->scan->absent, sizeof *absence, key);
	bool has_token = strcmp(agent->attestation_type, "join_token") == 0;
	bool is_missing = absence != NULL && absence->is_missing;
	OWN_STRUCT(arena) scratch = NULL;
	const char *name;

	names->last_seq = agent->seq;
	if (!is_missing && !(has_token && find(&names->scan->connected, sizeof key, key) != NULL))
		return CODE_OK;
	scratch = arena_new();
	name = view_agent_name(names->view, agent->id, scratch);
	if (is_missing)
		ARENA_PUSH(names->arena, names->missing, names->n_missing,
			   ((struct missing_agent){ arena_strdup(names->arena, name ?: agent->id),
						    has_token && name != NULL, absence->is_expired }));
	else if (name != NULL)
		ARENA_PUSH(names->arena, names->connected.items, names->connected.n, arena_strdup(names->arena, name));
	return CODE_OK;
}

static enum code read_names(struct call *call, struct name_scan *names)
{
	uint64_t after;

	do {
		OWN_STRUCT(view) view = NULL;

		after = names->last_seq;
		TRY(task_sleep(1));
		TRY(call_view(call, &view));
		names->view = view;
		TRY(view_agents(view, NULL, after, NAMES_IN_A_TURN, add_name, names, call->err));
	} while (names->last_seq != after);
	return CODE_OK;
}

/* Lists the missing agents in the census, without those that were enrolled again under their names. */
static enum code name_missing(struct call *call, const struct scan *scan, struct agent_census *census)
{
	struct name_scan names = { scan, .arena = call->arena };
	OWN_BUF list = { 0 };

	TRY(read_names(call, &names));
	names.connected.n = strings_sort_unique(names.connected.items, names.connected.n);
	census->expected -= census->missing;
	census->missing = 0;
	for (size_t i = 0; i < names.n_missing; i++) {
		const struct missing_agent *agent = &names.missing[i];

		if (agent->is_enrolled && strings_sorted_have(names.connected.items, names.connected.n, agent->name))
			continue;
		if (census->missing++ < LISTED_AGENTS)
			buf_printf(&list, "%s%.150s", list.len > 0 ? ", " : "", agent->name);
		census->enrolled += agent->is_enrolled;
		census->expired += agent->is_expired;
	}
	census->expected += census->missing;
	if (census->missing > LISTED_AGENTS)
		buf_printf(&list, " and %" PRIu64 " more", census->missing - LISTED_AGENTS);
	snprintf(census->names, sizeof census->names, "%s", buf_text(&list));
	return CODE_OK;
}

/* --- the task --- */

static bool has_agents(struct call *call)
{
	OWN_STRUCT(view) view = NULL;
	uint64_t n;

	return call_view(call, &view) == CODE_OK && view_agent_count(view, NULL, &n, call->err) == CODE_OK && n > 0;
}

/* `scan` has the previous census. If a member does not answer, that census stays. */
static void take_census(struct call *call, bool has_leader, struct scan *scan)
{
	struct scan next = { .now_s = call_now_s(call), .backup_s = scan->backup_s };
	struct agent_census census;
	enum code rc = CODE_OK;

	if (has_leader && has_agents(call)) {
		rc = contacts_connected_keys(call, &next.connected);
		if (rc == CODE_OK)
			rc = read_records(call, &next);
	}
	drop_earlier_losses(&next);
	census = count(&next, &scan->absent);
	if (rc == CODE_OK && census.missing > 0)
		rc = name_missing(call, &next, &census);
	buf_done(&next.connected);
	if (rc != CODE_OK) {
		buf_done(&next.absent);
		return;
	}
	buf_done(&scan->absent);
	*scan = next;
	pthread_mutex_lock(&lock);
	last = census;
	pthread_mutex_unlock(&lock);
}

struct census_job {
	struct api_loop *api;
	struct scan scan;
	int64_t pause_ms;
};

/* A member that does not answer has a problem of its own. */
static enum code census_step(void *arg, struct err *err __attribute__((unused)))
{
	struct census_job *job = arg;
	struct server *server = job->api->server;
	OWN_STRUCT(arena) arena = arena_new();
	struct caller caller = { 0 };
	struct call call = { server, job->api, .arena = arena, .caller = &caller, .deadline_ms = INT64_MAX };
	bool has_leader;

	has_leader = availability_now(server->availability) == NODE_LED;
	take_census(&call, has_leader, &job->scan);
	job->pause_ms = has_leader ? fault_number("agents.census_ms", PERIOD_MS) : NO_LEADER_MS;
	return CODE_OK;
}

/* Each agent adds 1 ms. */
static int64_t census_pause_ms(void *arg)
{
	const struct census_job *job = arg;

	return job->pause_ms + (int64_t)(job->scan.n_connected + job->scan.absent.len / sizeof(struct absence));
}

static void census_done(void *arg)
{
	buf_done(&((struct census_job *)arg)->scan.absent);
	free(arg);
}

void agent_census_start(struct api_loop *api)
{
	struct census_job *job = xcalloc(1, sizeof *job);

	job->api = api;
	job_start(api->loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "count the agents", census_step, job,
						 .done = census_done, .pause_ms = census_pause_ms });
}

/* --- the result --- */

struct agent_census agent_census_last(void)
{
	struct agent_census census;

	pthread_mutex_lock(&lock);
	census = last;
	pthread_mutex_unlock(&lock);
	return census;
}

/* Machines are replaced and scaled down all the time, so only the loss of almost all agents degrades a cluster. A
 * machine that was enrolled by name is meant to stay. */
static bool is_unusual(const struct agent_census *census)
{
	return (census->enrolled >= 2 && 10 * census->enrolled >= census->expected) ||
	       4 * (census->missing - census->expired) > 3 * (census->expected - census->expired);
}

void agent_census_report(struct agent_census census, struct arena *arena, Pb__ClusterStatus *status)
{
	struct cluster_problem problem = {
		.kind = PROBLEM_AGENTS_MISSING,
		.degrades = census.missing > 0 && 10 * census.missing >= 9 * census.expected,
	};
	const char *check = pod_remedy(
		REMEDY_AGENTS, "`" NAME " agent list -output table` shows the agents. On their machines, run `" NAME
			       "-agent status`, and check that server_address leads to a current member.");

	status->totals->agents_awaited = census.awaited;
	status->totals->agents_returned = census.awaited > 0 ? census.returned : 0;
	if (!problem.degrades && !is_unusual(&census))
		return;
	problem.text =
		arena_printf(arena, "%" PRIu64 " of %" PRIu64 " agents %s had no connection for a minute or more: %s",
			     census.missing, census.expected, census.missing == 1 ? "has" : "have", census.names);
	if (census.expired > 0) {
		problem.text = arena_printf(arena, "%s; %" PRIu64 " %s expired", problem.text, census.expired,
					    census.expired == 1 ? "agent's SVID has" : "agents' SVIDs have");
		check = arena_printf(arena,
				     "%s An expired " NAME "-agent returns automatically within max_absence. Other "
				     "agents must attest again "
				     "(docs/incidents/agents-after-outage.md).",
				     check);
	}
	problem.remedy = arena_printf(
		arena, "%s If a machine is permanently gone, run `" NAME " agent evict` with its name or ID.", check);
	cluster_add_problem(arena, status, &problem);
}
