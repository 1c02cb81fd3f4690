/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_OWNER_H
#define BASE_OWNER_H

#include <stdbool.h>
#include <stdint.h>

enum { OWNER_LEVELS = 3 };

/* The caller for whom work is done, as a path from its widest group down to the caller itself. Unused levels are 0. An
 * owner that is all zeros is the program itself. An owner is a plain value, so it may outlive the caller. */
struct owner {
	uint64_t keys[OWNER_LEVELS];
};

/* Sets the owner of this task. turns.h and offload.h then queue the task's work fairly with that of other owners. A new
 * task belongs to the program. Do not change the owner while the task holds a turn. */
void task_set_owner(struct owner owner);
struct owner task_owner(void); /* the program, outside of a task */

/* In each turn of a loop, the tasks of one owner share a time slice of 2 ms. When it is used up, they wait in order for
 * the next turn, so the loop handles its events and other owners in between. The program's tasks have no slice. */
bool task_slice_is_over(void);
/* For long computations: waits for the next turn if the slice is over, even if the task is canceled. Does nothing while
 * the task is pinned. */
void task_yield_slice(void);

/* Before new work, of which thousands of owners may bring some at once. If the turn has already lasted for a slice, the
 * task waits in the loop's backlog (urgency.h), even if it is canceled. Turns therefore stay short under any load, and
 * tasks that do not call this function pass the backlog. */
void task_await_admission(unsigned urgency);
bool tasks_are_backlogged(void); /* on this thread's loop */

#endif
