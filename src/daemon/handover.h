/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_HANDOVER_H
#define DAEMON_HANDOVER_H

#include "config/config.h"
#include "preflight/next_start.h"

/* Runs the server's own program again, with the same arguments and environment: as a child that checks new shared
 * settings, or in place of the main process, to apply them. That needs no service manager.
 *
 * The new program gets the text of the configuration that this one has last loaded, and does not read the file. The
 * file may have unchecked edits, and under systemd it is a copy that lacks the changes of a reload.
 *
 * If there is a monitor, the server leaves the handover in a numbered file in data_dir. The monitor reads the settings
 * from there, adds its own text of the configuration, and runs the program. */

enum handover_purpose {
	HANDOVER_START,
	HANDOVER_CHECK,    /* only check that the node can run with the settings */
	HANDOVER_PROPOSAL, /* like HANDOVER_CHECK, before an administrator's change: new backup blocks must work too */
	HANDOVER_JOIN,     /* like HANDOVER_CHECK, but no optional feature has to work */
	HANDOVER_NEXT_START, /* like HANDOVER_CHECK, with the configuration file as it is now */
};

struct handover {
	enum handover_purpose purpose;
	const char *file;         /* the text of the configuration file; NULL: nothing was handed over */
	const char *settings;     /* to use */
	const char *old_settings; /* to fall back to if the start fails; NULL: exit instead */
	const char *failure;      /* the error of a start with other settings, from which this is the fallback */
	struct running running;   /* only for HANDOVER_NEXT_START */
};

/* Call it first, with the arguments of `run`. Remembers them and the environment, before anything changes them. */
struct handover handover_receive(int argc, char **argv, struct arena *arena);

/* config_load, with these settings and with the handed-over file if there is one. */
enum code handover_load(const struct handover *handover, const char *settings, const struct config_flags *flags,
			struct arena *arena, struct config *out, struct config_notes *notes, struct err *err);

/* Runs the child, and returns its output. Blocks. INVALID_ARGUMENT: the child has failed with that error. */
enum code handover_to_child(const struct config *config, const struct handover *handover, struct arena *arena,
			    const char **out, struct err *err);

/* Exits or replaces this program, and returns only after an error. */
enum code handover_restart(const struct config *config, const struct handover *handover, struct err *err);

/* --- in the monitor --- */

/* Reads the server's file with this number, and puts `file` into the result. */
enum code handover_read_stored(const struct config *config, const char *file, int number, struct arena *arena,
			       struct handover *out, struct err *err);
void handover_exec_check(const struct config *config, const char *file, int number, int output);
void handover_exec_restart(const struct config *config, const char *file);

#endif
