/* SPDX-License-Identifier: Apache-2.0 */
#include "api/status/cluster_jobs.h"

#include "api/agents/agent_problems.h"
#include "api/agents/contact_table.h"
#include "api/status/cluster_problems.h"
#include "base/pod_remedy.h"
#include "base/string_list.h"
#include "proto/job_problems.h"
#include "raft/job_reports.h"
#include "server/holder_table.h"
#include "store/agent_name.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { REPORT_MS = 1000, PRUNE_MS = 60 * 1000, DROP_ROUNDS = 100 };

static bool is_banned_or_evicted(struct reader *reader, const char *id, struct arena *arena)
{
	OWN_STRUCT(view) view = NULL;
	struct agent_record agent;
	struct err err;
	enum code rc = view_open(reader, &view, &err) ?: view_agent(view, id, arena, &agent, &err);

	return rc == CODE_NOT_FOUND || (rc == CODE_OK && agent.serial[0] == '\0');
}

/* A banned agent can keep its connection open. Only the examples are looked up, because a fleet can be large. */
static bool drop_banned_examples(struct reader *reader)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__JobProblems examples = PB__JOB_PROBLEMS__INIT;
	bool has_dropped = false;

	agent_problems_add(&examples, arena);
	for (size_t i = 0; i < examples.n_problems; i++)
		if (is_banned_or_evicted(reader, examples.problems[i]->subject, arena))
			has_dropped |= contact_drop_problems(examples.problems[i]->subject);
	return has_dropped;
}

/* `reader` is that of the current loop. */
static Pb__JobProblems *own_problems(struct reader *reader, struct arena *arena)
{
	Pb__JobProblems *list = job_problems_own(arena);

	for (int round = 0; round < DROP_ROUNDS && drop_banned_examples(reader);)
		round++;
	agent_problems_add(list, arena);
	return list;
}

struct reporter {
	struct replica *replica;
	struct reader *reader;
};

static enum code update_report(void *arg, struct err *err __attribute__((unused)))
{
	const struct reporter *reporter = arg;
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__JobProblems *list = own_problems(reporter->reader, arena);

	job_reports_set_own(reporter->replica, job_problems_encode(list, JOB_PROBLEMS_MEMBER_MAX, arena));
	return CODE_OK;
}

static void reporter_free(void *arg)
{
	struct reporter *reporter = arg;

	reader_close(reporter->reader);
	free(reporter);
}

static enum code prune_holders(void *arg __attribute__((unused)), struct err *err __attribute__((unused)))
{
	holders_prune();
	return CODE_OK;
}

enum code cluster_jobs_start(struct server *server, struct loop *loop, struct err *err)
{
	struct reporter reporter = { server->replica };

	job_start(loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "prune holders", prune_holders, NULL, PRUNE_MS,
					    .waits_first = true });
	if (!server->config->cluster.enabled)
		return CODE_OK;
	TRY(replica_reader(server->replica, &reporter.reader, err));
	job_start(loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "report problems", update_report,
					    xmemdup(&reporter, sizeof reporter), REPORT_MS, .done = reporter_free });
	return CODE_OK;
}

struct group {
	const Pb__JobProblem *example;
	struct strings members;
	uint64_t agents;
};

struct groups {
	struct group *items;
	size_t n;
	size_t copies;                /* the members, up or down, that have reported no loss of data */
	size_t voters, intact_voters; /* the latter are up, and have their data */
};

static bool is_alike(const Pb__JobProblem *a, const Pb__JobProblem *b)
{
	return strcmp(a->code, b->code) == 0 && (a->agents > 0) == (b->agents > 0) &&
	       (a->agents > 0 || strcmp(a->text, b->text) == 0);
}

/* `member` is NULL for a single server. */
static void add_report(struct groups *groups, const Pb__JobProblems *list, const char *member, struct arena *arena)
{
	for (size_t i = 0; i < list->n_problems; i++) {
		size_t k = 0;

		while (k < groups->n && !is_alike(groups->items[k].example, list->problems[i]))
			k++;
		if (k == groups->n)
			ARENA_PUSH(arena, groups->items, groups->n, ((struct group){ list->problems[i] }));
		groups->items[k].agents += list->problems[i]->agents;
		if (member != NULL && list->problems[i]->agents == 0)
			ARENA_PUSH(arena, groups->items[k].members.items, groups->items[k].members.n, member);
	}
}

static const char *name_of(struct call *call, const char *agent_id)
{
	OWN_STRUCT(view) view = NULL;

	return call_view(call, &view) == CODE_OK ? view_agent_name(view, agent_id, call->arena) ?: agent_id : agent_id;
}

static bool is_data_loss(const Pb__JobProblem *problem)
{
	return problem->agents == 0 && job_kind_of(problem->code) == PROBLEM_DATA_LOST;
}

static void count_copy(struct groups *groups, const struct replica_member *member, const Pb__JobProblems *report)
{
	bool has_data = true;

	for (size_t i = 0; report != NULL && i < report->n_problems; i++)
		has_data &= !is_data_loss(report->problems[i]);
	groups->copies += has_data;
	groups->voters += member->voter;
	groups->intact_voters += member->voter && has_data && report != NULL;
}

/* Replacing a node destroys its data, and needs a quorum of the other voters. */
static const char *data_loss_remedy(const struct groups *groups)
{
	if (groups->intact_voters > groups->voters / 2)
		return pod_remedy(REMEDY_LOST_MEMBER,
				  "If the files were moved, move them back. Otherwise stop that node and replace it, "
				  "because the other members have the state (docs/incidents/replace-node.md).");
	if (groups->copies > 0)
		return "Do not restart or replace that node yet. If the files were moved, move them back. Otherwise "
		       "run `" NAME " snapshot save FILE` there, and start the members that are down. If most voters "
		       "have lost their data, stop all members, and run `" NAME " cluster recover` on one that has "
		       "its data (docs/incidents/disaster-recovery.md#rescue-the-state-of-a-running-server).";
	return problem_kinds[PROBLEM_DATA_LOST].remedy;
}

/* The remedy comes from this program's table, so that no agent can give an administrator a command to run. */
static void add_group(struct call *call, const struct groups *groups, const struct group *group,
		      Pb__ClusterStatus *status)
{
	struct arena *arena = call->arena;
	const Pb__JobProblem *example = group->example;
	struct cluster_problem problem = {
		.kind = job_kind_of(example->code),
		.text = example->text,
		.members = group->members,
		.subject = group->agents > 0 ? AGENTS_SUBJECT : example->subject,
		.deadline_s = example->deadline,
		.is_critical = example->critical && group->agents == 0,
	};

	if (group->agents > 0 && call->caller->roles != NULL) /* the example can be outside the role's paths */
		problem.text =
			arena_printf(arena, "%" PRIu64 " of the agents reported %s; an administrator sees the details",
				     group->agents, problem_kinds[problem.kind].code);
	else if (group->agents > 1)
		problem.text = arena_printf(arena, "%" PRIu64 " agents, such as %s, report: %s", group->agents,
					    name_of(call, example->subject), example->text);
	else if (group->agents == 1)
		problem.text =
			arena_printf(arena, "agent %s reports: %s", name_of(call, example->subject), example->text);
	else if (group->members.n > 0)
		problem.text =
			arena_printf(arena, "%s: %s", strings_join(arena, group->members.items, group->members.n, ", "),
				     example->text);
	if (is_data_loss(example)) {
		problem.remedy = data_loss_remedy(groups);
		cluster_add_root_cause(arena, status, &problem);
	} else {
		cluster_add_problem(arena, status, &problem);
	}
}

/* A member that is down has a problem of its own, and its agents report to the others. */
void cluster_add_job_problems(struct call *call, Pb__ClusterStatus *status)
{
	const struct server *server = call->server;
	struct arena *arena = call->arena;
	struct replica_member *members = NULL;
	size_t n = status->n_members > 0 ? replica_members(server->replica, arena, &members) : 0;
	struct groups groups = { 0 };

	if (n == 0)
		add_report(&groups, own_problems(call->api->reader, arena), NULL, arena);
	for (size_t i = 0; i < n; i++) {
		const Pb__JobProblems *report = NULL;

		if (members[i].self)
			report = own_problems(call->api->reader, arena);
		else if (members[i].up)
			report = job_problems_decode(job_reports_get(server->replica, members[i].id, arena), arena);
		if (report != NULL)
			add_report(&groups, report, members[i].name, arena);
		count_copy(&groups, &members[i], report);
	}
	for (size_t i = 0; i < groups.n; i++)
		add_group(call, &groups, &groups.items[i], status);
}
