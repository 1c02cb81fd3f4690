/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PLUGIN_HOST_CREDENTIAL_COMMAND_H
#define PLUGIN_HOST_CREDENTIAL_COMMAND_H

#include "base/buf.h"
#include "base/task.h"
#include "plugin_host/process.h"

/* One run of a command that prints a credential. Allocate the struct with arena_zalloc. */
struct command_output {
	struct buf output, errors;
	bool overflowed;
	struct wait ended;
};
void command_output_wipe(struct command_output *run);
OWNABLE_STRUCT(command_output, command_output_wipe)

/* In a task. Kills the command after `limit_ms`, or after 1 MiB of output. Every failure is UNAVAILABLE. */
enum code command_capture(const char *path, const char *const *argv, char *const *env, int64_t limit_ms,
			  struct command_output *run, struct err *err);

/* Appends the standard error to the error's text, on one line. A script that runs with `set -x` prints its token, so
 * words that look like credentials are removed. command_hide removes a known secret, which may be NULL. */
void command_append_errors(struct command_output *run, struct arena *arena, struct err *err);
void command_hide(struct command_output *run, const char *secret);

#endif
