/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOG_QUEUE_H
#define BASE_LOG_QUEUE_H

#include "base/log.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The queue between the threads that log and the log's destination. The server and the agent start it, so that no event
 * loop waits for a pipe or a disk. Until then, each thread writes its own lines.
 *
 * A line or a record (log_record) that does not fit is dropped and counted. */

/* Starts the writer thread. Ordinary lines may take up `max_bytes`. So may records, and more for as long as the log
 * keeps up, because a batch call logs all its records at once. The queue is flushed at exit. */
void log_queue_start(size_t max_bytes);

/* Opens the log file again after the lines that are queued (SIGUSR2), and logs a failure. */
void log_rotate(void);

/* Blocks until the queued lines are written. Gives up when the log is stalled, and after a few seconds in any case. */
void log_flush(void);

/* Whether a single write has been blocked for two seconds. */
bool log_is_stalled(void);

/* In a task: waits until the queued records are written, so that a crash does not lose the record of an acknowledged
 * call. Waits half a second at most, and not at all while the log lags by more. */
void log_await_records(int64_t deadline_ms);

/* For a child process that has no log of its own: `write` gets all lines of log_write. Call it before any thread. */
void log_divert(void (*write)(enum log_level level, const char *msg, const struct log_pair *pairs));

#endif
