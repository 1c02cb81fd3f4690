/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SETUP_UNIT_H
#define SETUP_UNIT_H

#include "setup/setup.h"

/* A systemd service. The functions run `systemctl` and `journalctl` from $PATH, without a shell and with a time limit.
 * Under -dry-run, those that would change something only print the command. */

struct unit {
	const struct setup *setup;
	const char *name; /* "trefoil.service" */
	/* Set by unit_launch and unit_poll: */
	const char *old_invocation, *new_invocation;
	int64_t launched_s;
};

struct unit_state {
	bool installed, masked, enabled;
	bool active;            /* running and ready */
	bool busy;              /* starting, stopping, or between two restarts */
	bool has_job;           /* systemd has not finished a requested start or stop */
	const char *sub_state;  /* "running", "start", "auto-restart", "dead" */
	const char *status;     /* the service's own Status line; may be empty */
	const char *program;    /* the path in ExecStart; may be empty */
	const char *invocation; /* changes with each start; may be empty */
	const char *result;     /* of the last process: "success", "exit-code", "signal"; a start resets it */
	long restarts;          /* automatic ones, since the last requested start */
	pid_t pid;              /* 0: no process */
};

/* Runs any program in that way. `out` gets both of its output streams, without the last newline and without control
 * characters, also if the program exits with an error (UNAVAILABLE). DEADLINE_EXCEEDED at the time limit. */
enum code unit_command(const char *const *argv, struct arena *arena, const char **out, struct err *err);

/* The same with more control. *status is that of waitpid. */
struct child {
	const char *const *argv;
	const char *program;            /* NULL: argv[0] */
	const char *const *environment; /* NULL: that of this process */
	int input;                      /* a descriptor; 0: no input */
};
enum code unit_run_child(const struct child *child, struct arena *arena, const char **out, int *status,
			 struct err *err);
const char *unit_clean_output(struct buf *output,
			      struct arena *arena); /* without control characters or a last newline */

bool unit_has_systemd(void);

/* FAILED_PRECONDITION if systemd is not running, or if the unit is missing or masked. `alternative` completes the
 * message's remedy: "pass -no-start to only write the files". It may be NULL. */
enum code unit_require(const struct unit *unit, const char *alternative, struct err *err);

enum code unit_state(const struct unit *unit, struct unit_state *out, struct err *err);

/* Whether Debian's policy-rc.d forbids packages to do this to the service. */
bool unit_policy_denies(const struct unit *unit, const char *verb);

/* Runs `systemctl VERB NAME`, and waits for it: "enable", "disable", "stop" or "reload". */
enum code unit_run(const struct unit *unit, const char *verb, struct err *err);

/* Requests "start" or "restart", and does not wait. "start" leaves a running or starting service alone. */
enum code unit_launch(struct unit *unit, const char *verb, struct err *err);

/* After unit_launch: like unit_state, but `active` refers to the launched process. ABORTED if that process has exited;
 * the error then has its last log line. systemd keeps restarting the service until you stop it. */
enum code unit_poll(struct unit *unit, struct unit_state *out, struct err *err);

/* After unit_launch: polls until the service is active, and shows its Status line meanwhile. Fails like unit_poll and
 * waiter_pause. Prints the last journal lines if the process has exited. */
enum code unit_await_active(struct unit *unit, int64_t timeout_ms, struct err *err);

/* The service's last log lines, since unit_launch if that was called. Empty if the journal is unavailable. */
const char *unit_journal(const struct unit *unit, int lines);
void unit_print_journal(const struct unit *unit); /* on standard error */

/* For a command that cannot reach the service: its state, its last error and the commands to run next, as lines
 * without a last newline. NULL if the service is not set up on this machine. Needs no root. */
const char *unit_explain_outage(const char *name, struct arena *arena);

#endif
