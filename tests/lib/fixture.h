/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_FIXTURE_H
#define TESTS_LIB_FIXTURE_H

/* A fresh arena, directory, log file and event loop for each test. The test turns the loop itself while it waits for a
 * condition, so its checks run outside of any task and need no locks.
 *
 * Include this header last: its variables have the same names as the parameters of inline functions. */

#include "base/arena.h"
#include "base/file.h"
#include "base/log.h"
#include "base/task.h"
#include "lib/test.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static struct arena *arena;
static struct loop *loop;
static const char *dir;
static struct err err;
static void (*on_turn)(bool idle); /* serves the test's fake peers; may be NULL */

#define FORMAT(...) arena_printf(arena, __VA_ARGS__)
#define LENGTH(array) (sizeof(array) / sizeof(array)[0])

#define CHECK_HAS(text, part)                                                                                          \
	do {                                                                                                           \
		const char *text_ = (text), *part_ = (part);                                                           \
		if (strstr(text_, part_) == NULL)                                                                      \
			fail_msg("\"%s\" does not contain \"%s\"", text_, part_);                                      \
	} while (0)

#define CHECK_ERROR(call, code, part)                                                                                  \
	do {                                                                                                           \
		CHECK_CODE(call, code);                                                                                \
		CHECK_HAS(err.text, part);                                                                             \
	} while (0)

/* --- files, named relative to `dir` --- */

static inline const char *path_of(const char *name)
{
	return FORMAT("%s/%s", dir, name);
}

static inline const char *write_bytes(const char *name, struct span bytes)
{
	const char *path = path_of(name);
	FILE *file;

	CHECK_CODE(file_make_folders(FORMAT("%.*s", (int)(strrchr(path, '/') - path), path), 0700, &err), CODE_OK);
	file = fopen(path, "w");
	CHECK(file != NULL);
	CHECK_NUM(fwrite(bytes.data, 1, bytes.len, file), bytes.len);
	fclose(file);
	return path;
}

static inline struct span span_of(const char *text)
{
	return (struct span){ (const uint8_t *)text, strlen(text) };
}

static inline const char *write_text(const char *name, const char *text)
{
	return write_bytes(name, span_of(text));
}

/* A missing file is empty. */
static inline struct span read_path(const char *path)
{
	struct span bytes;

	return file_read_up_to(path, 16 << 20, arena, &bytes, NULL) == CODE_OK ? bytes : span_of("");
}

static inline const char *read_text(const char *name)
{
	return (const char *)read_path(path_of(name)).data;
}

static inline bool exists(const char *path)
{
	return access(path, F_OK) == 0;
}

static inline unsigned mode_of(const char *path)
{
	struct stat st;

	CHECK_NUM(stat(path, &st), 0);
	return st.st_mode & 0777;
}

static inline bool logged(const char *part)
{
	return strstr(read_text("log"), part) != NULL;
}

/* --- the loop --- */

/* The time limit only ends a test that would hang. */
static inline void turn_loop(time_t since_s, const char *awaited)
{
	bool idle = !loop_turn(loop);

	if (on_turn != NULL)
		on_turn(idle);
	if (idle)
		usleep(1000);
	if (time(NULL) - since_s > 60)
		fail_msg("timed out waiting for %s; the log:\n%s", awaited, read_text("log"));
}

#define AWAIT(condition)                                                                                               \
	for (time_t since_s_ = time(NULL); !(condition);)                                                              \
	turn_loop(since_s_, #condition)

struct test_task {
	enum code (*run)(void *arg);
	void *arg;
	struct task *task; /* NULL once `run` has returned */
	enum code code;
};

static inline void test_task_main(void *arg)
{
	struct test_task *task = arg;

	task->code = task->run(task->arg);
	task->task = NULL;
}

static inline struct test_task *start_task(enum code (*run)(void *arg), void *arg)
{
	struct test_task *task = arena_memdup(arena, &(struct test_task){ run, arg }, sizeof *task);

	task->task = task_spawn(loop, "test", test_task_main, task);
	return task;
}

static inline enum code await_task(struct test_task *task)
{
	AWAIT(task->task == NULL);
	return task->code;
}

static inline enum code run_task(enum code (*run)(void *arg), void *arg)
{
	return await_task(start_task(run, arg));
}

/* --- setup and teardown --- */

static inline void fixture_open(void)
{
	static int n_tests;

	arena = arena_new();
	dir = FORMAT("%s/%d", test_dir(), ++n_tests);
	CHECK_NUM(mkdir(dir, 0700), 0);
	CHECK_CODE(log_open(&(struct log_options){ LOG_DEBUG, "", path_of("log") }, &err), CODE_OK);
	loop = loop_new("test");
	on_turn = NULL;
}

static inline void fixture_close(void)
{
	loop_free(TAKE(loop));
	arena_free(TAKE(arena));
}

#define TEST_WITH(setup, teardown, name)                                                                               \
	static void body_of_##name(void);                                                                              \
	TEST(name)                                                                                                     \
	{                                                                                                              \
		setup();                                                                                               \
		body_of_##name();                                                                                      \
		teardown();                                                                                            \
	}                                                                                                              \
	static void body_of_##name(void)

#endif
