/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOOP_H
#define BASE_LOOP_H

#include "base/err.h"

#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

/* A thread, its uv_loop and its tasks. All of a loop's objects live on its thread; others reach it by messages only. */
struct loop;

/* A letter to a loop. It lives in what it is about; nothing is allocated for the trip. After `deliver` has been called
 * the loop does not touch it again, so `deliver` may free it or post it back. */
struct message {
	struct message *next;
	void (*deliver)(struct message *message);
};

struct loop *loop_new(const char *name); /* not running yet: the caller's thread may set up handles on loop_uv() and
					    tasks. The process ignores SIGPIPE from here on */
void loop_start(struct loop *loop);      /* runs on a thread of its own, which takes no signals */
void loop_run(struct loop *loop);        /* runs on this thread until loop_stop */
void loop_stop(struct loop *loop); /* from any thread, also from a signal handler: what was posted before is delivered,
				      all tasks are cancelled, and once they and the offloaded jobs have ended the loop
				      returns */
void loop_join(struct loop *loop); /* waits for the thread of loop_start; harmless if there is none */
void loop_free(struct loop *loop); /* one that does not run (NULL is fine); nobody may post to it any more. Delivers
				      what was posted since, closes handles that are still open */

/* A loop for blocking code, which runs only inside loop_run_task. Unlike loop_new it leaves SIGPIPE alone, and
 * loops_each does not list it. It may move between threads. NULL, with errno: out of file descriptors. */
struct loop *loop_new_private(const char *name);
/* Runs `run(arg)` as a task, and the loop until that task returns. Not from a task. False: no task could start. */
bool loop_run_task(struct loop *loop, void (*run)(void *arg), void *arg);

uv_loop_t *loop_uv(struct loop *loop);
struct loop *loop_self(void); /* the loop of this thread, or NULL */
const char *loop_name(const struct loop *loop);

/* Delivers `message` on the loop's thread, outside of any task, in the order of posting per sender. Thread-safe,
 * lock-free, wakes the loop. */
void loop_post(struct loop *loop, struct message *message);

/* How long ago the loop last went round, in ms: a second at most, unless something holds it up. Thread-safe. */
int64_t loop_idle_ms(const struct loop *loop);
/* Before the loop runs: lets it sleep until an event or a deadline, which saves CPU time in an idle process. Only for a
 * process that calls neither loop_idle_ms nor loops_are_stuck. */
void loop_disable_heartbeat(struct loop *loop);

/* For /live, from any thread: has a loop that runs not gone round for `ms`? `name`: which. What holds up the whole process (SIGSTOP,
 * a busy machine) is no loop's fault: the asking loop must have gone round meanwhile. */
enum { LOOP_NAME = 16 }; /* what a thread's name may have, with the 0 */
enum { LOOP_STUCK_MS = 10 * 1000 };
bool loops_are_stuck(int64_t ms, char name[LOOP_NAME]);

/* Every loop of the process, the oldest first. None is freed while `each` runs, which must not make or free any. Thread-safe. */
void loops_each(void (*each)(struct loop *loop, void *ctx), void *ctx);

/* Runs one iteration (events, messages, deadlines, tasks) on this thread without blocking. Returns true if
 * more work is ready. */
bool loop_turn(struct loop *loop);

/* A thread without which the process cannot go on: else it says so, and ends. */
pthread_t xthread(void *(*run)(void *arg), void *arg);
/* Starts a thread that receives no signals. Returns false if the system refuses; with `essential`, acts as xthread. */
bool thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg, bool essential);

#endif
