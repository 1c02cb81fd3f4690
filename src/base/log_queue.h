/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOG_QUEUE_H
#define BASE_LOG_QUEUE_H

#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The queue between the threads that log and the log's destination. The server and the agent start it, so that no event
 * loop waits for a pipe or a disk. Until then, each thread writes its own lines.
 *
 * An ordinary line that does not fit is dropped and counted. A record (log_record) is always queued, so code that
 * writes records must call log_admit before it acts. */

/* Starts the writer thread. Ordinary lines and records may each take up `max_bytes`. The queue is flushed at exit. */
void log_queue_start(size_t max_bytes);

/* Opens the log file again after the lines that are queued (SIGUSR2), and logs a failure. */
void log_rotate(void);

/* Blocks until the queued lines are written. Gives up when the log is stalled, and after a few seconds in any case. */
void log_flush(void);

/* Whether a single write has been blocked for two seconds. */
bool log_is_stalled(void);

/* Whether records fill their part of the queue. */
bool log_records_full(void);

/* In a task, before an action that will write a record. Waits while the log lags. UNAVAILABLE: the log is stalled or
 * full, or the deadline has passed, and the action must not take place. */
enum code log_admit(int64_t deadline_ms, struct err *err);

/* In a task: waits until the records that are queued now are written. Returns as task_wait does. */
enum code log_await_records(int64_t deadline_ms);

#endif
