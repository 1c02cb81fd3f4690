/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOG_OUTPUT_H
#define BASE_LOG_OUTPUT_H

#include "base/buf.h"

#include <stdbool.h>
#include <stdint.h>

/* The destination of the log: standard output or `log_file`. base/log.h opens it. */

/* Opens the log file again, or moves it aside if `fd` is NULL. Returns 0 or an errno. A confined server cannot write in
 * the file's directory, and sets a delegate. */
struct log_rotation;
int log_file_access(const char *path, const struct log_rotation *rotation, int *fd);
extern int (*log_file_delegate)(int *fd);

/* The field that a record has if records were lost just before it. Its value is their number. */
#define LOG_RECORDS_LOST "records_lost"

/* Appends a field to a complete line in either format. A text must not need escaping. */
void log_line_add_text(struct buf *line, const char *key, const char *text);
void log_line_add_number(struct buf *line, const char *key, uint64_t number);

/* Where the next line goes. Both are 0 unless `log_file` is a regular file. */
struct log_position {
	uint64_t inode, size;
};

/* Sees each record (log_record) before and after its write, in the order of the log. The functions must not log. */
struct log_seal {
	void (*before)(void *ctx, struct buf *line, struct log_position position); /* may add fields */
	void (*after)(void *ctx, bool written, uint64_t lost); /* `lost`: since the last record that was written */
	void *ctx;
};

/* `lost` is the number of lost records that an earlier process could not report. */
void log_seal_install(const struct log_seal *seal, uint64_t lost);

/* At shutdown. Records that a slow log has not accepted by then are dropped, because without a seal they would look
 * forged. Returns the number of lost records that no record has reported. */
uint64_t log_seal_remove(void);

/* Reads the last `max` bytes of the log, or nothing if the log is not a regular file. Returns the position of their
 * end. Blocks. */
struct log_position log_read_tail(size_t max, struct buf *out);

/* Whether the last write has failed, or `log_file` cannot be opened again. Then `why` is a short text without the
 * path, such as "write log: no space left on device". Never blocks. */
enum { LOG_FAILURE_MAX = 64 };
bool log_is_failing(char why[LOG_FAILURE_MAX]);

#endif
