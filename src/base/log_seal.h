/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOG_SEAL_H
#define BASE_LOG_SEAL_H

#include "base/buf.h"

/* `seal` sees each line of log_record (base/log.h) as it is about to be written, one after the other, and may change its end. It must
 * not log. NULL removes the seal at shutdown: records that a slow log has not taken by then are dropped and counted. */
void log_seal_records(void (*seal)(void *ctx, struct buf *line), void *ctx);

#endif
