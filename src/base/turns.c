/* SPDX-License-Identifier: Apache-2.0 */
/* A returned turn goes straight to the next waiting task, so a new task never overtakes one that could run. */
#include "base/turns.h"

#include "base/arena.h"
#include "base/letter.h"

#include <stdlib.h>

enum { CANCELLED_REQUEST_MS = 200 };

struct turn {
	struct letter letter;      /* answered when the turn is granted */
	struct fair_ticket ticket; /* leaves the queue when the turn is granted, before the task wakes */
};

void turns_init_per_group(struct turns *turns, size_t n, size_t group_max)
{
	pthread_mutex_init(&turns->lock, NULL);
	fair_init(&turns->queue, n, group_max);
}

void turns_init(struct turns *turns, size_t n)
{
	turns_init_per_group(turns, n, 0);
}

void turns_done(struct turns *turns)
{
	pthread_mutex_destroy(&turns->lock);
}

static void give_up(struct turns *turns, struct turn *turn)
{
	bool given;

	pthread_mutex_lock(&turns->lock);
	given = turn->ticket.node == NULL;
	fair_cancel(&turn->ticket);
	pthread_mutex_unlock(&turns->lock);
	if (given)
		turns_give(turns);
	else
		letter_unref(&turn->letter); /* nobody will answer */
}

enum code turns_take(struct turns *turns, int64_t deadline_ms)
{
	struct owner owner = task_owner();
	struct turn *turn = NULL;
	enum code rc;

	pthread_mutex_lock(&turns->lock);
	if (!fair_try(&turns->queue, &owner)) {
		turn = xcalloc(1, sizeof *turn);
		letter_init(&turn->letter, NULL);
		fair_push(&turns->queue, &turn->ticket, &owner);
	}
	pthread_mutex_unlock(&turns->lock);
	if (turn == NULL)
		return CODE_OK;
	rc = letter_wait(&turn->letter, deadline_ms);
	if (rc != CODE_OK)
		give_up(turns, turn);
	letter_unref(&turn->letter);
	return rc;
}

void turns_give(struct turns *turns)
{
	struct owner owner = task_owner();
	struct fair_ticket *next;

	pthread_mutex_lock(&turns->lock);
	fair_release(&turns->queue, &owner);
	while ((next = fair_pop(&turns->queue)) != NULL)
		letter_answer(&LIST_ITEM(next, struct turn, ticket)->letter);
	pthread_mutex_unlock(&turns->lock);
}

struct late_turn {
	struct turns *turns;
	struct owner owner;
};

static void give_late(void *arg)
{
	struct late_turn *late = arg;

	task_set_owner(late->owner);
	task_sleep(CANCELLED_REQUEST_MS);
	turns_give(late->turns);
	free(late);
}

void turns_give_after_request(struct turns *turns)
{
	if (task_cancelled()) {
		struct late_turn *late = xmemdup(&(struct late_turn){ turns, task_owner() }, sizeof *late);

		if (task_spawn(loop_self(), "return a turn", give_late, late) != NULL)
			return;
		free(late);
	}
	turns_give(turns);
}
