/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_HANGUP_H
#define BASE_HANGUP_H

#include "base/err.h"

#include <stdbool.h>
#include <sys/types.h>

/* SIGHUP has two meanings. From an operator it requests a reload. From a terminal that closes it must stop the process,
 * so the process then sends itself SIGTERM. A process that was started with nohup only ever reloads. */

/* Call it first. SIGHUP no longer terminates the process, and a request is kept until hangup_serve runs. */
void hangup_catch(void);

/* Lets the next program of this process keep the effect of nohup, and survive a request before its hangup_catch. */
void hangup_before_exec(void);

/* Passes both meanings on to a child that has inherited the handler. 0: no longer. */
void hangup_forward_to(pid_t child);

/* In a task, until it is cancelled: calls `reload`, which may wait, after each request. Requests that arrive meanwhile
 * cause one more call. */
void hangup_serve(void (*reload)(void *ctx), void *ctx);

/* When SIGTERM arrives: logs a line if a closed terminal is its cause. */
void hangup_log_stop(void);

#endif
