/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_TURNS_H
#define BASE_TURNS_H

#include "base/err.h"
#include "base/fair_queue.h"

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

/* A semaphore for the tasks of any loops. It is fair between the owners of the tasks (owner.h), by the rules of
 * fair_queue.h. Tasks with the same owner get their turns in order. */
struct turns {
	pthread_mutex_t lock;
	struct fair_queue queue;
};

void turns_init(struct turns *turns, size_t n); /* one group of owners may hold three quarters of the turns */
void turns_init_per_group(struct turns *turns, size_t n, size_t group_max);
void turns_done(struct turns *turns); /* when no task holds a turn or waits for one */

/* In a task. After OK, the same task must call turns_give. DEADLINE_EXCEEDED and CANCELLED set no text. */
enum code turns_take(struct turns *turns, int64_t deadline_ms);
void turns_give(struct turns *turns);

/* Like turns_give, for a request to another process. That process may still work on the request of a cancelled task, so
 * the turn then stays taken for a moment. Otherwise a caller could send requests without a limit by cancelling each.
 * `turns` must outlive the loop. */
void turns_give_after_request(struct turns *turns);

#endif
