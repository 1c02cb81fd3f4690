/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SETUP_SETUP_H
#define SETUP_SETUP_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>
#include <stdio.h>
#include <sys/types.h>

/* The changes that a setup command makes to the machine. Each change is atomic, can be repeated, and is reported in
 * one line. Under -dry-run, it is only reported. */

struct setup {
	struct arena *arena;
	FILE *out; /* for the report: stdout, or stderr if stdout carries JSON */
	bool dry_run;
};

struct setup_file {
	const char *path;
	const char *text;
	mode_t mode;
	const char *owner; /* a user name. NULL: the owner of the replaced file, or else of the directory. */
	bool secret;       /* -dry-run does not show the text */
};

/* Prints one line of the report, and flushes it. */
void setup_say(const struct setup *setup, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* Creates missing directories. A file that already has the text is not written or reported again. `changed` may be
 * NULL. */
enum code setup_write(const struct setup *setup, const struct setup_file *file, bool *changed, struct err *err);
enum code setup_remove(const struct setup *setup, const char *path, struct err *err); /* a missing file is no error */

/* PERMISSION_DENIED unless the user is root. `command` is a text such as "trefoil init". */
enum code setup_require_root(const char *command, struct err *err);

/* Locks the directory of `path` until the process exits, so that two setup commands cannot mix their changes. Creates
 * the directory. ABORTED if another process has the lock. Does nothing under -dry-run. */
enum code setup_lock(const struct setup *setup, const char *path, struct err *err);


#endif
