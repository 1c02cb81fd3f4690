/* SPDX-License-Identifier: Apache-2.0 */
/* In each pass, the task takes a new view of the cluster, and asks for the next step of each request. The first action
 * completes the pass. Without an action, the task sleeps until the next event.
 *
 * - One action runs at a time, and the member table is current before each decision.
 * - A request that has acted goes first in the next pass, so nothing comes between its actions.
 * - A request counts only members that have answered a probe that is younger than the request. */
#include "raft/member_task.h"

#include "base/cond.h"
#include "base/fault.h"
#include "base/reason.h"
#include "raft/autopilot.h"
#include "raft/departure.h"
#include "raft/member_actions.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/snapshot_send.h"
#include "raft/status.h"

#include <sys/param.h>

enum {
	PATIENCE_MS = 10 * 1000, /* for a request that is not accepted yet */
	WAIT_MS = 60 * 1000,     /* for an accepted request, or a probe */
	REPLY_MS = 300,          /* reserved before the deadline, to send the response */
	BARRIER_MS = 2000,
	HAND_OVER_MS = 3000,
	RETRY_MIN_MS = 200,
	RETRY_MAX_MS = 5000,
};

/* A request, on the stack of its caller. */
struct job {
	struct link link;
	const Pb__NameRequest *in;
	struct membership_request request;
	struct member_caller caller;
	bool is_withdrawn;
	int64_t patience_ms;
	struct buf *response;
	struct err result; /* at any time, what the caller reports if it must give up */
	struct wait done;
};

/* The health model needs seconds to notice a frozen member, and cannot notice a hung disk before the next write. So the
 * leader appends a no-op entry, and asks each member for a new report. */
struct probe {
	uint64_t index;    /* of the entry; 0: there is no probe */
	uint64_t sequence; /* of the first report that was requested */
	int64_t began_ms;
	unsigned n_stored;
};

struct member_task {
	struct link jobs;
	struct job *acting; /* NULL once its caller has given up */
	uint64_t term;      /* in which the member table was brought up to date */
	int64_t observed_ms;
	struct probe probe;
};

void member_task_init(struct replica *r)
{
	r->member_task = arena_zalloc(r->arena, sizeof *r->member_task);
	list_init(&r->member_task->jobs);
}

static bool leads(const struct replica *r)
{
	return r->core != NULL && r->role.role == CORE_LEADER;
}

static void start_probe(struct replica *r, const struct replica_cluster *cluster)
{
	struct probe *probe = &r->member_task->probe;

	if (probe->index != 0 && clock_mono_ms() - probe->began_ms <= 2 * health_stall_ms(cluster->health))
		return;
	raft_loop_tick(r);
	*probe = (struct probe){ core_append_noop(r->core), UINT64_MAX, clock_mono_ms() };
	for (size_t i = 0; i < cluster->n && probe->index != 0; i++) {
		if (cluster->members[i].up && !cluster->members[i].self) {
			uint64_t sequence = member_reports_request(r, cluster->members[i].id, true);

			probe->sequence = MIN(probe->sequence, sequence);
		}
	}
}

static bool has_confirmed(const struct replica *r, uint64_t id)
{
	const struct probe *probe = &r->member_task->probe;
	const struct member_report *report = member_reports_get(r, id);

	return probe->index != 0 && core_match(r->core, id) >= probe->index &&
	       (id == r->id || (report != NULL && report->sequence >= probe->sequence));
}

/* The probe itself proves the leader's links. */
static unsigned unconfirmed_links(const struct replica *r, const struct health *health, uint64_t id)
{
	const struct member_report *report = member_reports_get(r, id);
	unsigned set = 0;

	for (unsigned i = 0; report != NULL && i < report->health.n_links; i++) {
		const struct health_link *link = &report->health.links[i];
		int other = health_index(health, link->member);

		if (other >= 0 && !health->members[other].self &&
		    report->heard_ms - MAX(link->silent_ms, link->unproven_ms) < r->member_task->probe.began_ms)
			set |= 1u << other;
	}
	return set;
}

void member_task_check_probe(struct replica *r)
{
	struct probe *probe = &r->member_task->probe;
	unsigned n = 0;

	for (size_t i = 0; probe->index != 0 && leads(r) && i < r->members->n; i++)
		n += core_match(r->core, r->members->rows[i]->id) >= probe->index;
	if (n != probe->n_stored)
		member_table_notify(r);
	probe->n_stored = n;
}

/* A new leader's table can be behind its log, and what an earlier term has observed does not count. */
static enum code begin_term(struct replica *r)
{
	uint64_t term = r->role.term;

	TRY(replica_barrier(r, clock_mono_ms() + BARRIER_MS, NULL));
	member_table_reload(r);
	r->member_task->term = term;
	r->member_task->observed_ms = clock_mono_ms();
	r->member_task->probe.index = 0;
	for (size_t i = 0; i < r->members->n; i++)
		if (!r->members->rows[i]->removed)
			member_reports_slot(r, r->members->rows[i]->id)->progress = (struct member_progress){ 0 };
	return CODE_OK;
}

/* The view, with the facts that only the leader has. */
static struct replica_cluster observe(struct replica *r, struct arena *arena)
{
	struct replica_cluster cluster = status_current(r, arena);
	struct membership_state *state = cluster.membership;
	int64_t now_ms = clock_mono_ms(), elapsed_ms;
	char differs[512];

	state->settings = r->cluster->autopilot;
	state->paused = autopilot_paused_until_ms(r) != 0 || replica_differs(r, differs);
	/* The time of a drill counts toward no replacement and no removal. */
	elapsed_ms = isolation_get(r, NULL) ? 0 : now_ms - r->member_task->observed_ms;
	for (unsigned i = 0; i < state->n; i++) {
		struct member_state *member = &state->members[i];
		struct member_progress *progress = &member_reports_slot(r, member->id)->progress;

		member_timers_advance(&progress->timers, member->condition,
				      i < cluster.health->n ? cluster.health->verdicts[i].silent_ms : 0,
				      snapshot_send_is_active(r, member->id) && peers_is_up(r, member->id, NULL),
				      elapsed_ms);
		member->timers = progress->timers;
		member->unconfirmed = !has_confirmed(r, member->id);
		member->unconfirmed_links = unconfirmed_links(r, cluster.health, member->id);
		member->error = now_ms < progress->retry_ms ? progress->error : NULL;
	}
	r->member_task->observed_ms = now_ms;
	return cluster;
}

static enum code resolve_name(const struct replica *r, const char *name, uint64_t *id, struct err *err)
{
	const Pb__Member *row = member_table_find(r, name);

	if (*id != 0 || name[0] == '\0')
		return CODE_OK;
	if (row == NULL)
		return err_set(err, CODE_NOT_FOUND, "no member is named '%s'", name);
	*id = row->id;
	return CODE_OK;
}

/* IDs only grow. A lower ID in the table means that this node has not applied the member's join yet. */
/* ABORTED: the request names a member by its ID too, and a later member has that name now. */
static enum code check_member_id(const struct replica *r, const Pb__NameRequest *in, struct err *err)
{
	const Pb__Member *row = member_table_find(r, in->name);

	if (in->member_id == 0 || row == NULL || row->id <= in->member_id)
		return CODE_OK;
	return err_set(err, CODE_ABORTED,
		       "'%s' has been removed meanwhile, and a new member has that name: nothing was changed",
		       in->name);
}

enum code member_task_resolve(const struct replica *r, const Pb__NameRequest *in, struct membership_request *request,
			      struct err *err)
{
	request->accepts_outage = in->accepts_outage;
	if (request->member == 0)
		TRY(check_member_id(r, in, err));
	TRY(resolve_name(r, in->name, &request->member, err));
	return resolve_name(r, in->successor, &request->successor, err);
}

static void finish(struct job *job, enum code rc)
{
	job->result.code = rc;
	list_remove(&job->link);
	wait_done(&job->done);
}

/* Returns the job's next step, and finishes the job if that step is final. */
static struct membership_step advance(struct replica *r, const struct membership_state *state, struct job *job)
{
	struct membership_step step = { STEP_REFUSE };
	enum code rc = member_task_resolve(r, job->in, &job->request, &job->result);
	bool waits,
		has_left = job->is_withdrawn || (job->caller.has_left != NULL && job->caller.has_left(job->caller.ctx));

	if (has_left && !job->request.started)
		rc = err_set(&job->result, CODE_CANCELLED, "the caller has left: nothing was changed");
	if (rc == CODE_OK) {
		step = membership_decide(state, job->request);
		rc = membership_error(state, job->request, step, &job->result);
	}
	job->request.started |= step.kind == STEP_PENDING;
	if (step.kind == STEP_DONE && job->request.kind == REQUEST_REPLACE)
		buf_puts(job->response, step.member->name);
	waits = step.kind == STEP_WAIT && (job->request.started || clock_mono_ms() < job->patience_ms);
	if (!waits && step.kind != STEP_PROBE && step.kind != STEP_PENDING && !step_is_action(step))
		finish(job, rc);
	return step;
}

/* After a failure, the next action on that member waits. The pause grows with each failure, and with a slow one. */
static enum code perform(struct replica *r, const struct membership_state *state, struct membership_step step,
			 const Pb__NameRequest *request, struct err *err)
{
	int64_t began_ms = clock_mono_ms();
	enum code rc = member_actions_perform(r, state, step, request, err);
	struct member_progress *progress = &member_reports_slot(r, step.member ? step.member->id : r->id)->progress;
	int64_t pause_ms = MAX(2 * progress->pause_ms, 5 * (clock_mono_ms() - began_ms));

	r->member_task->probe.index = 0;
	progress->pause_ms = rc == CODE_OK ? 0 : MIN(MAX(pause_ms, RETRY_MIN_MS), RETRY_MAX_MS);
	progress->retry_ms = clock_mono_ms() + progress->pause_ms;
	err_shorten(progress->error, REFUSAL_MAX, err->text);
	return rc;
}

static void perform_for(struct replica *r, const struct membership_state *state, struct membership_step step,
			struct job *job)
{
	struct member_task *task = r->member_task;
	bool moves_leader = job->request.kind == REQUEST_TRANSFER || job->request.kind == REQUEST_STEP_DOWN;
	bool is_retried =
		step.kind <= STEP_GIVE_VOTE; /* these follow a change of the table, so they are not given up */
	struct err err = { 0 };
	enum code rc;

	job->request.started = true;
	err_because(&job->result, CODE_UNAVAILABLE, REASON_IN_DOUBT,
		    "outcome unknown: the change has not been committed yet, and may still take effect");
	list_remove(&job->link);
	list_push(task->jobs.next, &job->link); /* to the front */
	task->acting = job;
	rc = perform(r, state, step, job->in, &err);
	if (TAKE(task->acting) == NULL || (rc == CODE_OK ? !moves_leader : is_retried))
		return;
	job->result = err;
	finish(job, rc);
}

/* True: an action was attempted, so the state may have changed. */
static bool run_pass(struct replica *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica_cluster cluster = observe(r, arena);
	const struct membership_state *state = cluster.membership;
	struct membership_step step;
	struct err err = { 0 };
	bool probes = false;

	LIST_FOR_SAFE (item, &r->member_task->jobs) {
		step = advance(r, state, LIST_ITEM(item, struct job, link));
		probes |= step.kind == STEP_PROBE;
		if (step_is_action(step)) {
			perform_for(r, state, step, LIST_ITEM(item, struct job, link));
			return true;
		}
	}
	step = membership_decide(state, (struct membership_request){ REQUEST_MAINTAIN });
	if (step_is_action(step)) {
		perform(r, state, step, NULL, &err);
		return true;
	}
	member_actions_report_learners(r, state, arena);
	if (probes || step.kind == STEP_PROBE) {
		start_probe(r, &cluster);
		return false;
	}
	r->member_task->probe.index = 0;
	return member_actions_record_zones(r, state, arena);
}

static void run(void *replica)
{
	struct replica *r = replica;

	do {
		while (leads(r) && r->role.ready && !task_cancelled() &&
		       (r->member_task->term == r->role.term ? run_pass(r) : begin_term(r) == CODE_OK))
			;
		while (!leads(r) && !list_empty(&r->member_task->jobs)) {
			struct job *job = LIST_ITEM(r->member_task->jobs.next, struct job, link);

			finish(job, err_set(&job->result, CODE_UNAVAILABLE, "this node is not the leader"));
		}
	} while (member_table_await_change(r, INT64_MAX) != CODE_CANCELLED);
}

void member_task_start(struct replica *r)
{
	raft_loop_spawn(r, "maintain the members", run, r);
}

int64_t member_task_patience_ms(int64_t deadline_ms)
{
	return clock_sooner(deadline_ms - REPLY_MS, fault_number("member.patience_ms", PATIENCE_MS));
}

enum code member_task_run(struct replica *r, enum request_kind kind, const Pb__NameRequest *in,
			  struct member_caller caller, struct buf *response, struct err *err)
{
	struct job job = { .in = in, .request.kind = kind, .caller = caller, .response = response };
	int64_t last_ms = clock_sooner(caller.deadline_ms - REPLY_MS, WAIT_MS);
	char differs[512];

	if (!leads(r))
		return err_set(err, CODE_UNAVAILABLE, "this node is not the leader");
	if (kind == REQUEST_REPLACE && replica_differs(r, differs))
		return err_set(err, CODE_FAILED_PRECONDITION, "%s", differs);
	job.patience_ms = member_task_patience_ms(caller.deadline_ms);
	err_set(&job.result, CODE_UNAVAILABLE, "the leader is waiting for an earlier change: nothing was changed");
	list_push(&r->member_task->jobs, &job.link);
	r->member_task->probe.index = 0;
	member_table_notify(r);
	task_wait(&job.done, MAX(job.patience_ms, last_ms));
	list_remove(&job.link);
	if (r->member_task->acting == &job)
		r->member_task->acting = NULL;
	if (job.result.code != CODE_OK && err != NULL)
		*err = job.result;
	return job.result.code;
}

void member_task_withdraw(struct replica *r, uint64_t ticket)
{
	LIST_FOR (item, &r->member_task->jobs) {
		struct job *job = LIST_ITEM(item, struct job, link);

		job->is_withdrawn |= ticket != 0 && job->in->ticket == ticket;
	}
}

void member_task_hand_over(void *replica)
{
	const Pb__NameRequest any = PB__NAME_REQUEST__INIT;
	struct replica *r = replica;
	struct err err = { 0 };

	departure_announce(r, DEPARTURE_EXITING);
	if (leads(r) && conf_voters(&status_core(r)->conf) > 1 &&
	    member_task_run(r, REQUEST_TRANSFER, &any,
			    (struct member_caller){ .deadline_ms = clock_mono_ms() + HAND_OVER_MS }, NULL,
			    &err) != CODE_OK)
		log_info("Failed to transfer leadership before exiting", KV("subsystem_name", "raft"),
			 KV("error", err.text));
}
