/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_CONDITION_H
#define BASE_CONDITION_H

#include "base/err.h"
#include "base/list.h"

#include <stdint.h>

/* What any number of tasks of one loop wait for. It remembers nothing: who waits looks first. */
struct condition {
	struct link waiters;
};

void condition_init(struct condition *condition);
enum code condition_wait(struct condition *condition, int64_t deadline_ms); /* as task_wait */
void condition_wake(struct condition *condition);

#endif
