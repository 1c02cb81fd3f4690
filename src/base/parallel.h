/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_PARALLEL_H
#define BASE_PARALLEL_H

#include "base/err.h"

enum { PARALLEL_MAX = 32 };

/* Calls `step` n times, in up to `width` tasks that share the caller's loop, owner and cancellation. Each step takes
 * its item from `ctx` before it waits. After a failure, no further step starts. Always waits for the running steps. */
enum code parallel_run(size_t n, size_t width, enum code (*step)(void *, struct err *), void *ctx, struct err *err);

#endif
