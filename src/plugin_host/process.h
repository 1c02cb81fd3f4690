/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PLUGIN_HOST_PROCESS_H
#define PLUGIN_HOST_PROCESS_H

#include "base/arena.h"
#include "base/err.h"
#include "base/loop.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* A child process. It inherits no descriptor but the first three, and its output arrives line by line. It has its own
 * process group, which is killed when the process ends or we do. Only a descendant that leaves the group survives.
 *
 * Use it on a loop's thread that lives as long as the process: the kernel kills the process when that thread exits. */
struct process;

struct process_options {
	struct loop *loop;
	const char *path;
	char *const *argv, *const *env;
	/* A line without its newline. A line longer than PROCESS_LINE arrives in pieces. */
	void (*line)(void *ctx, bool error, const char *text, size_t len);
	void (*ended)(void *ctx); /* nothing more comes on its standard output */
	void *ctx;
	bool no_input; /* its standard input is /dev/null instead of ours */
};
enum { PROCESS_LINE = 64 << 10 };

/* Returns our environment without the join token, changed by `settings`: "NAME=value" sets a variable, and "NAME"
 * removes it. The last setting of a name applies. The strings are not copied. */
char *const *process_environment(const char *const *settings, size_t n, struct arena *arena);

/* The path, arguments and environment of an external plugin (life.c). */
struct config_plugin;
struct process_options external_command(const struct config_plugin *declared, const char *socket_dir,
					struct arena *arena);

/* The directory for the plugins' sockets (host.c). It exists until its last user releases it. Not thread-safe. */
enum code external_directory_acquire(const char **path, struct err *err);
void external_directory_release(void);

/* A confined server cannot fork, so another process starts its programs. Shutting down `channel` kills the program. */
enum { PROCESS_PIPES = 4 };
extern const struct process_launcher {
	pid_t (*start)(const struct process_options *options, int pipes[PROCESS_PIPES][2], int *channel); /* as fork */
	bool (*poll)(int channel, int *status); /* returns the next status from waitpid, if there is one */
} *process_launcher;
_Noreturn void process_exec(const struct process_options *options, pid_t parent, int pipes[PROCESS_PIPES][2]);

/* The text is Go's: "fork/exec /x: no such file or directory". */
enum code process_start(const struct process_options *options, struct process **out, struct err *err);
pid_t process_id(const struct process *process);
bool process_is_stopped(struct process *process);       /* by SIGSTOP or a similar signal */
int64_t process_cpu_ms(const struct process *process);  /* 0: unknown */
void process_kill(struct process *process);
/* In a task: waits until the process exits, and kills it at the deadline. Then delivers the remaining output, and frees
 * the process. Returns the exit status, or -1. `how` receives a text such as "exit status 1" or "signal 9". */
int process_end(struct process *process, int64_t deadline_ms, char how[32]);

/* Compares the file's SHA-256, from a task and beside the loop: it may be large. Texts are SPIRE's. */
enum code process_check_sum(const char *path, const char *hex, struct err *err);

#endif
