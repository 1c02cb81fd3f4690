/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_ARENA_DEFER_H
#define BASE_ARENA_DEFER_H

#include "base/arena.h"

/* arena_free calls `run` before it frees the arena's memory. So an arena can own a reference. */
void arena_defer(struct arena *arena, void (*run)(void *arg), void *arg);

#endif
