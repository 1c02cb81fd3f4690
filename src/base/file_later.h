/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_FILE_LATER_H
#define BASE_FILE_LATER_H

#include "base/buf.h"
#include "base/log.h"

/* Changes to files that an event loop starts and does not wait for. They take effect in the order of the calls, which
 * includes the file_replace calls of tasks (offload.h). Outside of a loop they take effect at once. */

/* Like file_replace, with a copy of `data`. A failure is logged with the constant `message`; at LOG_FATAL the process
 * exits. Use it only for rare writes: while the disk hangs, each one stays in memory. */
void file_replace_later(const char *path, struct span data, const char *fault, enum log_level level,
			const char *message);

void file_remove_later(const char *path);

/* Closing the last descriptor of a removed file writes to the disk. */
void file_close_later(int fd);

/* In a task: waits until the changes that have been started are complete. */
void file_await_later(void);

#endif
