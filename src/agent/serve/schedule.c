/* SPDX-License-Identifier: Apache-2.0 */
/* The idle handle begins a time slice in each iteration of the loop. A step that resumes a task only marks the task
 * ready, so the dispatcher is a message, which posts itself again to continue after that task. Times are those of
 * libuv, because they are compared with the time of its last poll. */
#include "agent/serve/schedule.h"

#include "agent/serve/caller.h"
#include "base/arena.h"

#include <stdlib.h>

enum {
	SLICE_MS = 10,
	RESUMED_MS = 2,    /* a resumed task may run this long without queuing again */
	BACKLOG_MAX = 128, /* steps or running calls of a process, above which its requests stay in the kernel */
};

static int64_t now_ms(void)
{
	return (int64_t)(uv_hrtime() / 1000000);
}

/* --- steps --- */

static void post_dispatch(struct schedule *schedule)
{
	if (!schedule->is_dispatch_posted)
		loop_post(schedule->loop, &schedule->dispatch);
	schedule->is_dispatch_posted = true;
}

static void begin_slice(uv_idle_t *idle)
{
	struct schedule *schedule = idle->data;

	schedule->slice_ends_ms = now_ms() + SLICE_MS;
	if (fair_has_tickets(&schedule->queue))
		post_dispatch(schedule);
	else
		uv_idle_stop(idle);
}

struct task_step {
	struct schedule_step step;
	struct wait wait;
};

static void resume_task(struct schedule_step *step)
{
	wait_done(&LIST_ITEM(step, struct task_step, step)->wait);
}

/* Runs at least one step, so that a loop that is always late still makes progress. */
static void dispatch(struct message *message)
{
	struct schedule *schedule = LIST_ITEM(message, struct schedule, dispatch);
	struct fair_ticket *ticket;

	schedule->is_dispatch_posted = false;
	while ((ticket = fair_pop(&schedule->queue)) != NULL) {
		struct schedule_step *step = LIST_ITEM(ticket, struct schedule_step, ticket);
		struct owner owner = account_owner(step->process);
		bool is_task = step->run == resume_task;

		fair_release(&schedule->queue, &owner);
		caller_state(step->process)->n_scheduled--;
		step->run(step);
		if (now_ms() >= schedule->slice_ends_ms)
			return;
		if (is_task) {
			post_dispatch(schedule);
			return;
		}
	}
}

bool schedule_may_run(const struct schedule *schedule)
{
	if (task_self() != NULL && task_self() == schedule->resumed && now_ms() < schedule->resumed_until_ms)
		return true;
	return !fair_has_tickets(&schedule->queue) && now_ms() < (int64_t)uv_now(loop_uv(schedule->loop)) + SLICE_MS;
}

void schedule_later(struct schedule *schedule, struct schedule_step *step, struct account *process,
		    void (*run)(struct schedule_step *step))
{
	struct owner owner = account_owner(process);

	if (step->ticket.node != NULL)
		return;
	step->process = process;
	step->run = run;
	fair_push(&schedule->queue, &step->ticket, &owner);
	caller_state(process)->n_scheduled++;
	uv_idle_start(&schedule->idle, begin_slice);
}

void schedule_cancel(struct schedule_step *step)
{
	if (step->ticket.node == NULL)
		return;
	fair_cancel(&step->ticket);
	caller_state(step->process)->n_scheduled--;
}

enum code schedule_yield(struct schedule *schedule, struct account *process)
{
	struct task_step *waiting;
	enum code rc;

	if (task_cancelled())
		return CODE_CANCELLED;
	if (schedule_may_run(schedule))
		return CODE_OK;
	waiting = xcalloc(1, sizeof *waiting);
	schedule_later(schedule, &waiting->step, process, resume_task);
	rc = task_wait(&waiting->wait, INT64_MAX);
	schedule_cancel(&waiting->step);
	free(waiting);
	schedule->resumed = task_self();
	schedule->resumed_until_ms = now_ms() + RESUMED_MS;
	return rc;
}

/* --- reads --- */

/* Messages are delivered after the poll, so a round is all reads of one poll. */
static void end_round(struct message *message)
{
	LIST_ITEM(message, struct schedule, end_round)->round_began_ms = 0;
}

/* Reads cannot be queued, because the kernel decides their order. Instead, a round that has become long reads only
 * once for each process, later only once for each user, and finally only once for each tenant. */
bool schedule_may_read(struct schedule *schedule, struct account *process)
{
	int64_t allowed_ms = SLICE_MS, spent_ms;

	if (schedule->round_began_ms == 0) {
		schedule->round++;
		schedule->round_began_ms = now_ms();
		loop_post(schedule->loop, &schedule->end_round);
	}
	if (caller_state(process)->n_scheduled >= BACKLOG_MAX)
		return false;
	if (caller_state(process)->read_round == schedule->round &&
	    account_used(process, RESOURCE_CALLS) >= BACKLOG_MAX)
		return false;
	spent_ms = now_ms() - schedule->round_began_ms;
	for (struct account *at = process; at->parent != NULL; at = at->parent, allowed_ms *= 2)
		if (caller_state(at)->read_round == schedule->round && spent_ms >= allowed_ms)
			return false;
	for (struct account *at = process; at->parent != NULL; at = at->parent)
		caller_state(at)->read_round = schedule->round;
	return true;
}

void schedule_init(struct schedule *schedule)
{
	*schedule = (struct schedule){ loop_self(), .dispatch.deliver = dispatch, .end_round.deliver = end_round };
	fair_init(&schedule->queue, 1, 0);
	uv_idle_init(loop_uv(schedule->loop), &schedule->idle);
	schedule->idle.data = schedule;
}
