/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_OFFLOAD_H
#define BASE_OFFLOAD_H

#include "base/err.h"

#include <stdbool.h>

/* What would hold up a loop (a whole file is read or written), beside it while the task waits: `work(ctx)` is called
 * once on another thread. Outside of a task nobody waits beside the caller: it is called at once. OK: it has ended, `ctx` is the caller's again. CANCELLED: the task was
 * cancelled; `release(ctx)` is called on the loop once the work has ended, nobody else may touch it. */
enum code offload(void (*work)(void *ctx), void (*release)(void *ctx), void *ctx);

/* For `work`: whether its task has been cancelled. A shutdown waits for the work, so long work checks this and returns
 * early. */
bool offload_abandoned(void);

#endif
