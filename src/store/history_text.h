/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_HISTORY_TEXT_H
#define STORE_HISTORY_TEXT_H

#include "base/arena.h"
#include "history.pb-c.h"

/* "deleted 412 entries, deleted 1 bundle", or "updated entry /PATH" for one object. The text is not escaped. */
const char *history_change_text(const Pb__HistoryChange *change, struct arena *arena);
const char *history_kind_name(Pb__ObjectKind kind, size_t n);                   /* "entry" if n is 1, or "entries" */
const char *history_action_name(Pb__ObjectKind kind, Pb__HistoryAction action); /* "deleted", "evicted" */

#endif
