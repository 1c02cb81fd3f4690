/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOG_INSIDE_H
#define BASE_LOG_INSIDE_H

#include "base/buf.h"
#include "base/log.h"

/* Shared by log.c and log_queue.c only. */

/* log.c. Appends the formatted line to `line`. */
void log_format(struct buf *line, enum log_level level, const char *msg, const struct log_pair *pairs);
/* Seals the line if it is a record, and writes it. `patience_ms` limits the wait for a full non-blocking descriptor
 * (-1: no limit). Returns false if the line was not written completely. */
bool log_output(struct buf *line, enum log_level level, bool record, int patience_ms);

/* log_queue.c. Queues or drops a copy of the line. Returns false if the queue has not been started. */
bool log_enqueue(const struct buf *line, enum log_level level, bool record);

#endif
