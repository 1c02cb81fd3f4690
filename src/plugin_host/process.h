/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PLUGIN_HOST_PROCESS_H
#define PLUGIN_HOST_PROCESS_H

#include "base/err.h"
#include "base/loop.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* A program that runs beside us: it ends with us, inherits no descriptor but the first three, and what it prints comes line by line. On
 * a loop's thread, which has to live as long as the process: the kernel ends what a thread has started with that thread. */
struct process;

struct process_options {
	struct loop *loop;
	const char *path;
	char *const *argv, *const *env;
	void (*line)(void *ctx, bool error, const char *text, size_t len); /* without its end; at most PROCESS_LINE bytes, longer ones in pieces */
	void (*ended)(void *ctx); /* nothing more comes on its standard output */
	void *ctx;
};
enum { PROCESS_LINE = 64 << 10 };

/* The text is Go's: "fork/exec /x: no such file or directory". */
enum code process_start(const struct process_options *options, struct process **out, struct err *err);
pid_t process_id(const struct process *process);
bool process_is_stopped(const struct process *process); /* by SIGSTOP or a similar signal */
int64_t process_cpu_ms(const struct process *process);  /* 0: unknown */
void process_kill(struct process *process);
/* In a task: waits until the process exits, and kills it at the deadline. Then delivers the remaining output, and frees
 * the process. `how` receives a text such as "exit status 1" or "signal 9". */
void process_end(struct process *process, int64_t deadline_ms, char how[32]);

/* Compares the file's SHA-256, from a task and beside the loop: it may be large. Texts are SPIRE's. */
enum code process_check_sum(const char *path, const char *hex, struct err *err);

#endif
