/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOG_INSIDE_H
#define BASE_LOG_INSIDE_H

#include "base/buf.h"
#include "base/log.h"
#include "base/log_queue.h"

/* Shared by the files log*.c only. */

/* log.c. Appends the formatted line to `line`. */
void log_format(struct buf *line, enum log_level level, const char *msg, const struct log_pair *pairs);

/* log_output.c. */
enum code log_output_open(const struct log_options *options, struct err *err);
/* Seals the line if it is a record, and writes it. `lost_before` records were dropped just before it. `timeout_ms`
 * limits the wait for a full non-blocking descriptor (-1: no limit). Returns false if the line was not written. */
bool log_output(struct buf *line, enum log_level level, bool record, uint64_t lost_before, int timeout_ms);

/* log_recent.c. Does nothing before log_recent_start. */
void log_recent_add(const struct buf *line, enum log_level level);

/* log_rotation.c. Renames the file, and deletes rotated files that exceed the limits. Returns 0 or an errno. */
int log_rotation_move_aside(const char *path, const struct log_rotation *rotation);

/* log_queue.c. */
bool log_queue_runs(void);
/* Queues or drops a copy of the line. Returns false if the queue has not been started. */
bool log_enqueue(const struct buf *line, enum log_level level, bool record);
/* The records that the writer has not begun, including dropped ones. */
uint64_t log_queue_unwritten_records(void);

#endif
