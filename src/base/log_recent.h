/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOG_RECENT_H
#define BASE_LOG_RECENT_H

#include "base/buf.h"
#include "base/log.h"

/* The newest log lines in memory, for the support bundle. The log itself usually goes to the journal, which the server
 * cannot read. Audit records are not kept. All functions are thread-safe. */

enum log_recent_kind {
	LOG_RECENT_ALL,
	LOG_RECENT_WARNINGS, /* and errors. They have their own buffer, so that debug lines do not displace them. */
	LOG_RECENT_KINDS
};
enum { LOG_RECENT_ALL_BYTES = 256 << 10, LOG_RECENT_WARNINGS_BYTES = 64 << 10, LOG_RECENT_LINE_MAX = 4096 };

/* Allocates the buffers. A process that never calls this keeps no lines. */
void log_recent_start(void);

/* Appends whole lines, the oldest first. */
void log_recent_copy(enum log_recent_kind kind, struct buf *out);

/* Keeps a line without writing it. For a line of log_write_foreign, without the fields that can contain secrets. */
void log_recent_keep(enum log_level level, const char *msg, const struct log_pair *pairs);

/* Like log_write, but the line is not kept. For text that can contain secrets which the redaction does not know,
 * such as the output of other programs. */
void log_write_foreign(enum log_level level, const char *msg, const struct log_pair *pairs);

#endif
