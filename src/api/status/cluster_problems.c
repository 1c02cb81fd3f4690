/* SPDX-License-Identifier: Apache-2.0 */
#include "api/status/cluster_problems.h"

#include "api/status/cluster_causes.h"
#include "api/status/strays.h"
#include "authority/slots.h"
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/pod_remedy.h"
#include "base/problem.h"
#include "base/sort.h"
#include "proto/pb.h"
#include "raft/capacity.h"
#include "raft/replica.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
	LOGS_MB = 128,                        /* the Raft and SQLite logs need up to 100 MiB */
	DISK_FULL_MB = 4 * CAPACITY_MIN / 16, /* four times the space below which the leader rejects writes */
	CLOCK_MS = 1000,
	DAY_S = 24 * 3600,
	LATE_PART = 24,  /* an activation may be late by this part of the time that the CA has left then */
	LATE_MIN_S = 30, /* the rotation checks its schedule every 10 s */
	SOON_S = 60,
};

static void insert_at(struct arena *arena, Pb__ClusterStatus *status, Pb__ClusterProblem *problem, size_t at)
{
	Pb__ClusterProblem **all = arena_alloc(arena, (status->n_problems + 1) * sizeof *all);

	for (size_t i = 0; i < status->n_problems; i++)
		all[i + (i >= at)] = status->problems[i];
	all[at] = problem;
	status->problems = all;
	status->n_problems++;
}

/* A write needs a quorum and a voter. */
static const char *write_remedy(struct arena *arena, const Pb__ClusterStatus *status, const char *remedy)
{
	if (!status->quorum && status->n_members > 0) /* a single server has no members */
		return "Restore the quorum first.";
	for (size_t i = 0; i < status->n_members; i++)
		if (member_role_of(status->members[i]) == CLUSTER_SIGNER &&
		    strcmp(status->members[i]->name, status->node) == 0)
			return arena_printf(arena, "%s This node is a signer, so do that on a voter.", remedy);
	return remedy;
}

static bool degrades(const struct cluster_problem *problem)
{
	return problem->degrades ||
	       (problem_kinds[problem->kind].degrades && strcmp(problem->subject ?: "", AGENTS_SUBJECT) != 0);
}

static enum severity severity_of(const struct cluster_problem *problem)
{
	return problem_severity(problem->kind, degrades(problem), problem->is_critical);
}

static void insert_problem(struct arena *arena, Pb__ClusterStatus *status, const struct cluster_problem *problem,
			   size_t at)
{
	Pb__ClusterProblem *out = pb_new(&pb__cluster_problem__descriptor, arena);

	out->code = problem_kinds[problem->kind].code;
	out->text = problem->text;
	out->remedy = problem->remedy ?: problem_remedy(problem->kind);
	if (problem_kinds[problem->kind].remedy_writes)
		out->remedy = write_remedy(arena, status, out->remedy);
	out->degrades = degrades(problem);
	out->severity = severity_name(severity_of(problem));
	out->subject = problem->subject ?: "";
	out->deadline = problem->deadline_s;
	out->n_members = problem->members.n;
	out->members = problem->members.items ?: arena_alloc(arena, 2 * sizeof *out->members);
	if (problem->member != NULL)
		out->members[out->n_members++] = problem->member;
	if (problem->other_member != NULL)
		out->members[out->n_members++] = problem->other_member;
	insert_at(arena, status, out, at);
}

static bool comes_before(const struct cluster_problem *problem, const Pb__ClusterProblem *other)
{
	if (degrades(problem) != other->degrades)
		return degrades(problem);
	return severity_of(problem) > severity_parse(other->severity);
}

void cluster_add_problem(struct arena *arena, Pb__ClusterStatus *status, const struct cluster_problem *problem)
{
	size_t at = status->n_problems;

	while (at > 0 && comes_before(problem, status->problems[at - 1]))
		at--;
	insert_problem(arena, status, problem, at);
}

void cluster_add_root_cause(struct arena *arena, Pb__ClusterStatus *status, const struct cluster_problem *problem)
{
	insert_problem(arena, status, problem, 0);
}

void cluster_add_unhealthy_server(struct arena *arena, Pb__ClusterStatus *status, const char *reason)
{
	const struct cluster_problem problem = {
		.kind = PROBLEM_OUT_OF_SERVICE,
		.text = arena_printf(arena, "the server is unhealthy: %s", reason),
		.remedy = "Check the server's log. The /ready endpoint of health_checks shows which check fails.",
	};

	cluster_add_problem(arena, status, &problem);
}

void cluster_check_log(struct arena *arena, Pb__ClusterStatus *status, bool is_stalled, const char *failure)
{
	const struct cluster_problem problem = {
		.kind = is_stalled ? PROBLEM_LOG_STALLED : PROBLEM_LOG_FAILING,
		.text = arena_printf(arena, "the server cannot write its log: %s",
				     is_stalled ? "the write is blocked" : failure),
	};

	if (is_stalled || failure[0] != '\0')
		cluster_add_problem(arena, status, &problem);
}

/* A Raft snapshot, a backup and a restore each write a file of the state's size. */
void cluster_check_disk(struct arena *arena, Pb__ClusterStatus *status, const char *member, uint64_t free_mb,
			int64_t state_bytes)
{
	uint64_t needed_mb = LOGS_MB + ((uint64_t)MAX(state_bytes, 0) >> 20);
	const struct cluster_problem problem = {
		.kind = PROBLEM_DISK_LOW,
		.member = member,
		.text = arena_printf(arena,
				     "%s has only %" PRIu64 " MiB of free disk space, and needs %" PRIu64
				     " MiB for its logs and a snapshot",
				     member ?: "the server", free_mb, needed_mb),
		.degrades = free_mb < DISK_FULL_MB,
	};

	if (free_mb > 0 && free_mb < needed_mb)
		cluster_add_problem(arena, status, &problem);
}

void cluster_check_ca(struct arena *arena, Pb__ClusterStatus *status, const char *member, int64_t issued_s,
		      int64_t expires_s)
{
	int64_t due_s = slot_activate_after_s(&(struct slot){ .issued_at_s = issued_s, .not_after_s = expires_s });
	int64_t margin_s = MAX((expires_s - due_s) / LATE_PART, LATE_MIN_S), now_s = clock_wall_s();
	struct cluster_problem problem = {
		.kind = PROBLEM_CA_EXPIRES,
		.member = member,
		.remedy = member != NULL ? "Check the member's log to see why its CA was not rotated."
					 : "Check the server's log to see why its CA was not rotated.",
		.degrades = expires_s - now_s < DAY_S,
	};

	if (expires_s == 0 || now_s < MIN(due_s + margin_s, expires_s))
		return;
	if (now_s >= expires_s)
		problem.text = arena_printf(arena, "the CA of %s has expired", member ?: "the server");
	else
		problem.text = arena_printf(arena, "the CA of %s was not rotated on schedule, and expires in %s",
					    member ?: "the server", duration_rounded(expires_s - now_s, arena));
	cluster_add_problem(arena, status, &problem);
}

size_t cluster_count_problems(const Pb__ClusterStatus *status)
{
	size_t n = 0;

	for (size_t i = 0; i < status->n_problems; i++)
		n += problem_kind_of(status->problems[i]->code) != PROBLEM_ORPHANED_AUTHORITY;
	return n;
}

Pb__NodeCa *cluster_add_ca(struct arena *arena, Pb__ClusterStatus *status, const char *node)
{
	Pb__NodeCa *ca = pb_new(&pb__node_ca__descriptor, arena);

	ca->node = node;
	status->cas = arena_grow(arena, status->cas, status->n_cas, sizeof *status->cas);
	return status->cas[status->n_cas++] = ca;
}

struct findings {
	struct arena *arena;
	Pb__ClusterStatus *status;
	const Pb__ClusterMember *member; /* the one that the next problems concern, or NULL */
};

__attribute__((format(printf, 3, 4))) static void add(const struct findings *findings, enum problem_kind kind,
						      const char *format, ...)
{
	struct cluster_problem problem = { kind };
	va_list args;

	va_start(args, format);
	problem.text = arena_vprintf(findings->arena, format, args);
	va_end(args);
	problem.member = findings->member == NULL ? NULL : findings->member->name;
	cluster_add_problem(findings->arena, findings->status, &problem);
}

static bool is_reachable(const Pb__ClusterMember *member)
{
	return member_state_of(member) != STATE_REMOVED && member_state_of(member) != STATE_UNREACHABLE;
}

static bool is_named(const Pb__ClusterStatus *status, const char *name)
{
	for (size_t i = 0; i < status->n_problems; i++)
		for (size_t k = 0; k < status->problems[i]->n_members; k++)
			if (status->problems[i]->degrades && strcmp(status->problems[i]->members[k], name) == 0)
				return true;
	return false;
}

const char *cluster_unreachable_text(struct arena *arena, const Pb__ClusterMember *member)
{
	return arena_printf(arena, "%s cannot be reached at %s%s%s", member->name, member->peer_address,
			    member->why[0] != '\0' ? ": " : "", member->why);
}

/* The health model has named the member already, unless the server is too old to have one. */
static void check_state(const struct findings *findings)
{
	const Pb__ClusterMember *member = findings->member;

	if (is_named(findings->status, member->name))
		return;
	if (member_state_of(member) == STATE_UNREACHABLE)
		add(findings, PROBLEM_UNREACHABLE, "%s", cluster_unreachable_text(findings->arena, member));
	else if (member_state_of(member) == STATE_LAGGING)
		add(findings, PROBLEM_LAGGING, "%s lags by %" PRIu64 " changes", member->name, member->lag);
}

static void check_ca(const struct findings *findings)
{
	const Pb__ClusterMember *member = findings->member;

	cluster_check_ca(findings->arena, findings->status, member->name, member->x509_ca_issued_at,
			 member->x509_ca_expires_at);
	if (member->x509_ca_issued_at > clock_wall_s() + SOON_S)
		add(findings, PROBLEM_CA_NOT_YET_VALID,
		    "the CA of %s is not valid yet: a clock was ahead when it was issued", member->name);
}

/* With three clocks or more, the one that differs from the median is wrong, even if it is the answering node's. */
static int64_t reference_clock_ms(const Pb__ClusterStatus *status)
{
	int64_t ahead_ms[CONF_MAX];
	size_t n = 0;

	for (size_t i = 0; i < status->n_members && n < CONF_MAX; i++)
		if (is_reachable(status->members[i]))
			ahead_ms[n++] = status->members[i]->clock_ahead_ms;
	sort_numbers(ahead_ms, n);
	return n < 3 ? 0 : ahead_ms[n / 2];
}

static void check_member(const struct findings *findings)
{
	const Pb__ClusterMember *member = findings->member;
	int64_t ahead_ms = member->clock_ahead_ms - reference_clock_ms(findings->status);

	check_state(findings);
	if (member->former_peer_key[0] != '\0')
		add(findings, PROBLEM_FORMER_PEER_KEY,
		    "the previous peer key of %s stays valid until every member has applied the new key", member->name);
	if (member->asked[0] != '\0' && (!member->asked_in_vain || is_reachable(member)))
		add(findings, PROBLEM_ASKED_FOR_LEADER, "leader check at the API port of %s: %s", member->name,
		    member->asked);
	if (!is_reachable(member))
		return;
	if (member->api_unreachable[0] != '\0')
		add(findings, PROBLEM_API_UNREACHABLE, "%s is up, but this node cannot reach its API address %s (%s)",
		    member->name, member->api_address, member->api_unreachable);
	check_ca(findings);
	if (member->holds_back)
		add(findings, PROBLEM_OLD_VERSION, "%s (version %s) does not support all features of the other members",
		    member->name, member->version);
	if (llabs(ahead_ms) > CLOCK_MS)
		add(findings, PROBLEM_CLOCK_SKEW, "the clock of %s is %lld ms %s", member->name, llabs(ahead_ms),
		    ahead_ms > 0 ? "ahead" : "behind");
}

static bool has_mixed_versions(const Pb__ClusterStatus *status)
{
	const char *version = NULL;

	for (size_t i = 0; i < status->n_members; i++) {
		if (member_state_of(status->members[i]) == STATE_REMOVED)
			continue;
		if (version != NULL && strcmp(version, status->members[i]->version) != 0)
			return true;
		version = status->members[i]->version;
	}
	return false;
}

/* A recovery cannot be undone, and beside a working majority it creates a second cluster, which then stops the first.
 * No node can rule out such a majority among the members that it cannot reach. */
static const char *no_quorum_remedy(struct arena *arena, const Pb__ClusterStatus *status)
{
	unsigned answering = 0;

	for (size_t i = 0; i < status->n_members; i++)
		answering += status->members[i]->voter && is_reachable(status->members[i]);
	if (status->cut_off)
		return pod_remedy(
			REMEDY_CUT_OFF,
			"This node is cut off from a cluster that has a leader. Check its network, its advertise "
			"address and the MTU. Do not recover it: that would create a second cluster.");
	if (status->unknown_peer[0] != '\0')
		return arena_printf(arena,
				    "This node has probably missed the join of '%s', and is trying to catch up. Run "
				    "`" NAME " status` on that node. Do not recover this node while the cluster runs "
				    "there: that would create a second cluster.",
				    status->unknown_peer);
	if (answering > status->voters / 2)
		return "A majority of the voters answers, so no recovery is needed. Repair their problems and the "
		       "network between them, or wait for the election to end.";
	return pod_remedy(
		REMEDY_NO_QUORUM,
		"Start the voters that are down. If they are running, repair the network between them and this node. "
		"If they will be down for longer than this node can sign, raise max_staleness in its configuration "
		"file, and restart it (docs/deploy/multi-site.md#if-the-larger-site-fails). You can undo that. Do not "
		"raise it while they run, because this node would ignore their bans for longer. "
		"Only if they are permanently lost, and no other nodes have replaced them, run `" NAME
		" cluster recover` (docs/incidents/disaster-recovery.md).");
}

/* A small screen shows only the first problems. Only lost data comes earlier, because it changes the remedy. */
static void add_no_quorum(const struct findings *findings)
{
	Pb__ClusterStatus *status = findings->status;
	struct cluster_problem problem = {
		.kind = PROBLEM_NO_QUORUM,
		.text = arena_printf(findings->arena,
				     "no quorum: writes are unavailable; this node can sign for another %" PRId64 " s",
				     status->signing_budget_s),
		.remedy = no_quorum_remedy(findings->arena, status),
	};
	size_t at = 0;

	while (at < status->n_problems && problem_kind_of(status->problems[at]->code) == PROBLEM_DATA_LOST)
		at++;
	insert_problem(findings->arena, status, &problem, at);
}

void cluster_conclude(struct arena *arena, Pb__ClusterStatus *status, bool may_remove_voter)
{
	const char *divergence_remedy =
		may_remove_voter ? "Remove the member whose state is wrong, or add a member to break the tie."
				 : "Add a member to break the tie: run `" NAME " cluster token`.";
	struct findings findings = { arena, status, NULL };

	if (!status->quorum)
		add_no_quorum(&findings);
	if (status->differs[0] != '\0')
		cluster_add_problem(arena, status,
				    &(struct cluster_problem){ PROBLEM_STATE_DIFFERS, .text = status->differs,
							       .remedy = pod_remedy(REMEDY_TIE, divergence_remedy) });
	for (size_t i = 0; i < status->n_members; i++) {
		findings.member = status->members[i];
		if (member_state_of(findings.member) != STATE_REMOVED)
			check_member(&findings);
	}
	findings.member = NULL;
	if (status->voters == 2)
		add(&findings, PROBLEM_TWO_VOTERS, "a cluster of two voters cannot survive a failure");
	if (has_mixed_versions(status))
		add(&findings, PROBLEM_MIXED_VERSIONS, "the members run different versions");
	if (status->n_stray_authorities > 0)
		insert_at(arena, status, strays_note(arena, status->stray_authorities, status->n_stray_authorities),
			  status->n_problems);
	cluster_find_causes(status);
	if (!status->quorum)
		status->health_number = CLUSTER_NO_QUORUM;
	else
		status->health_number =
			status->n_problems > 0 && status->problems[0]->degrades ? CLUSTER_DEGRADED : CLUSTER_HEALTHY;
	status->health = cluster_health_names[status->health_number];
}
