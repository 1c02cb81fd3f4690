/* SPDX-License-Identifier: Apache-2.0 */
#include "base/condition.h"

#include "base/arena.h"
#include "base/task.h"

#include <stdlib.h>

struct waiter {
	struct link link;
	struct wait wait;
};

void condition_init(struct condition *condition)
{
	list_init(&condition->waiters);
}

enum code condition_wait(struct condition *condition, int64_t deadline_ms)
{
	struct waiter *waiter = xcalloc(1, sizeof *waiter);
	enum code rc;

	list_push(&condition->waiters, &waiter->link);
	rc = task_wait(&waiter->wait, deadline_ms);
	list_remove(&waiter->link);
	free(waiter);
	return rc;
}

void condition_wake(struct condition *condition)
{
	LIST_FOR_SAFE (item, &condition->waiters) {
		list_remove(item);
		wait_done(&LIST_ITEM(item, struct waiter, link)->wait);
	}
}
