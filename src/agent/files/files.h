/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_FILES_FILES_H
#define AGENT_FILES_FILES_H

#include "agent/commands/svids.h"
#include "agent/files/directory.h"
#include "base/task.h"

/* `trefoil-agent files` (docs/use/files.md). Its tasks share one loop and this state:
 *
 *   agent --> watch.c --> x509, tokens --> files.c --> directory.c
 *                                             '------> application.c --> reload command, wrapped program
 *
 * Each stage is a task that acts on the latest state. So a hung reload command delays no write, and a JWT-SVID that
 * no server can sign delays no X509-SVID. */

extern const struct cli_command cmd_files;

struct files_options {
	struct cli_flags cli;
	struct svid_choice choice;
	const char *directory, *group, *prepare, *reload;
	struct strings jwts;
	int signal; /* 0: none */
	bool split, once;
};

/* The failures of one task. */
struct files_retry {
	int64_t pause_ms, logged_ms;
	int64_t since_ms; /* 0: the task works */
	const char *logged;
	struct err error;
};

struct token_file {
	struct files *files;
	const char *name, *audience;
	struct buf text;   /* empty: withdrawn */
	bool is_known;     /* if not, the file is left as it is */
	int64_t overdue_s; /* when a newer token should have arrived */
	struct files_retry fetching;
	struct wait wake;
};

struct files {
	const struct files_options *options;
	struct cli *cli; /* cli->rest is the wrapped program */
	struct svid_directory directory;
	mode_t secret_mode;

	/* What the directory should contain */
	struct buf spiffe_id, hint; /* of the chosen SVID; empty before the first one */
	struct file_set x509;
	int64_t overdue_s; /* when a newer X509-SVID should have arrived */
	bool is_withdrawn;
	struct token_file *tokens; /* one for each of options->jwts */

	struct wait wake_writer, wake_reloader, wake_reporter;
	struct files_retry watching, writing, reloading;
	uint64_t changes, reloaded; /* the number of writes that need a reload, and of those that have had one */
	int64_t current_until_s;    /* when the first SVID on disk is overdue; 0: one is missing or withdrawn */
	bool needs_preparation;
	bool has_logged_no_reload;
	bool is_complete;           /* each file is written, and none is withdrawn */
	bool is_ready;              /* that has been true once, and -prepare has succeeded */
	struct err problem;         /* the latest failure of any task */

	int signal_fd;
	uv_poll_t signal_poll;
	pid_t program, hook; /* 0: not running. A hook is the command of -prepare or -reload. */
	int hook_status;
	struct wait hook_exited;
	int64_t started_ms;            /* of the program */
	uint64_t signaled;             /* `changes` when the program started or got its last -signal */

	bool is_stopped;
	struct err result;
};

/* --- files.c --- */

/* Stops the command. `why` may be NULL. Only the first call counts. */
void files_stop(struct files *files, int exit_code, const struct err *why);
/* Waits for wait_done(wake), which may have been called already, or until the deadline. False: the command exits. */
bool files_wait(struct wait *wake, int64_t deadline_ms);

/* The task that has `retry` works again. */
void files_recovered(struct files *files, struct files_retry *retry);
/* Logs a failure, but repeats a message only once a minute. Returns the time for the next attempt. */
int64_t files_failed(struct files *files, struct files_retry *retry, const char *message, const struct err *err);

/* --- watch.c --- */

bool files_watch(struct files *files, struct loop *loop); /* false: a task could not start */
enum code files_call(struct files *files, struct rpc rpc, struct arena *arena, struct err *err); /* a unary call */

/* --- report.c --- */

void files_report_task(void *arg);

/* --- application.c --- */

enum code files_catch_signals(struct files *files, struct loop *loop, struct err *err);
/* Waits while a program with a -signal may still be reading the files for the first time. */
enum code files_await_startup(const struct files *files);
void files_reload_task(void *arg);

#endif
