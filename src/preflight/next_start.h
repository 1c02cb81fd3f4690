/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PREFLIGHT_NEXT_START_H
#define PREFLIGHT_NEXT_START_H

#include "config/config.h"

/* Starts the job that reports whether the next start would succeed. Its timer reads only the metadata of the files that
 * `config` names. It calls `check`, in a task, when one of them has changed. Call it in a task. */
void next_start_watch(const struct config *config, enum code (*check)(void *arg, struct err *err), void *arg);

void next_start_repeat(void); /* a file has changed that the timer cannot see */

#endif
