/* SPDX-License-Identifier: Apache-2.0 */
/* User and group names for the agent's selectors, which several worker threads look up at the same time. */
#include <grp.h>
#include <pwd.h>
#include <semaphore.h>
#include <stdio.h>

static FILE *open_fake(const char *path, const char *mode);
static int hung_getpwuid_r(uid_t uid, struct passwd *user, char *room, size_t size, struct passwd **found);
#define fopen open_fake
#define getpwuid_r hung_getpwuid_r
#include "agent/attest/names.c"

#include "base/buf.h"
#include "base/task.h"
#include "lib/test.h"

#include <stdatomic.h>
#include <string.h>

enum { IDS = 2000, TASKS = 8, LARGE_GROUP = 1000, UNKNOWN = 50000 };

static struct buf passwd_file, group_file;
static sem_t nss_gate;
static unsigned n_started, n_running, n_wrong;
static atomic_uint n_opened;
static int nss_error;

static FILE *open_fake(const char *path, const char *mode __attribute__((unused)))
{
	struct buf *file = strcmp(path, "/etc/group") == 0 ? &group_file : &passwd_file;

	n_opened++;
	return fmemopen(file->data, file->len, "r");
}

static int hung_getpwuid_r(uid_t uid, struct passwd *user, char *room, size_t size, struct passwd **found)
{
	(void)uid, (void)user, (void)room, (void)size;
	if (nss_error == 0)
		sem_wait(&nss_gate);
	*found = NULL;
	return nss_error;
}

static void run_tasks(void (*run)(void *arg))
{
	struct loop *loop = loop_new("names");

	for (unsigned id = 0; id < IDS; id++) {
		buf_printf(&passwd_file, "user%u:x:%u:%u::/:/bin/false\n", id, id, id);
		buf_printf(&group_file, "group%u:x:%u:user0", id, id);
		for (unsigned member = 1; id == LARGE_GROUP && member < IDS; member++)
			buf_printf(&group_file, ",user%u", member);
		buf_put(&group_file, '\n');
	}
	sem_init(&nss_gate, 0, 0);
	n_started = n_wrong = 0;
	for (n_running = 0; n_running < TASKS; n_running++)
		task_spawn(loop, "test", run, NULL);
	loop_run(loop);
	loop_free(loop);
	buf_done(&passwd_file);
	buf_done(&group_file);
}

static const char *name_of_id(bool group, unsigned id, bool everywhere, struct arena *arena)
{
	const char *name = NULL;

	n_wrong += names_of_ids(&(struct names_query){ group, everywhere, &id, 1 }, arena, &name, NULL) != CODE_OK;
	return name;
}

static void expect_name(bool group, unsigned id, bool everywhere)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *name = name_of_id(group, id, everywhere, arena);
	char expected[32];

	snprintf(expected, sizeof expected, "%s%u", group ? "group" : "user", id);
	n_wrong += name == NULL || strcmp(name, expected) != 0;
}

static void finish_task(void)
{
	if (--n_running == 0)
		loop_stop(loop_self());
}

static void look_up_share(void *arg __attribute__((unused)))
{
	unsigned first = n_started++;

	for (unsigned id = first; id < IDS; id += 2 * TASKS)
		expect_name(false, id, false);
	for (unsigned id = first; id < IDS; id += 2 * TASKS)
		expect_name(true, id, false);
	finish_task();
}

TEST(concurrent_lookups_get_their_own_names)
{
	run_tasks(look_up_share);
	CHECK_NUM(n_wrong, 0);
}

/* The last task looks up a local user after all others have reached NSS. */
static void look_up_beside_hung_nss(void *arg __attribute__((unused)))
{
	OWN_STRUCT(arena) arena = arena_new();
	unsigned n = n_started++;

	if (n < TASKS - 1) {
		n_wrong += name_of_id(false, UNKNOWN + n, true, arena) != NULL;
	} else {
		task_limit(clock_mono_ms() + 20 * 1000);
		expect_name(false, 1, true);
		expect_name(false, 2, true);
		for (int i = 0; i < TASKS; i++)
			sem_post(&nss_gate);
	}
	finish_task();
}

TEST(hung_nss_does_not_delay_local_users)
{
	run_tasks(look_up_beside_hung_nss);
	CHECK_NUM(n_wrong, 0);
}

/* All IDs in descending order, each twice, and as many that have no name. */
static void look_up_all_groups(void *arg __attribute__((unused)))
{
	enum { N = 4 * IDS };
	OWN_STRUCT(arena) arena = arena_new();
	const char **names = arena_alloc(arena, N * sizeof *names);
	unsigned *ids = arena_alloc(arena, N * sizeof *ids);

	for (unsigned i = 0; i < N; i++)
		ids[i] = (N - 1 - i) / 2;
	n_wrong += names_of_ids(&(struct names_query){ true, false, ids, N }, arena, names, NULL) != CODE_OK;
	for (unsigned i = 0; i < N; i++)
		n_wrong += ids[i] >= IDS ? names[i] != NULL
					 : strcmp(names[i], arena_printf(arena, "group%u", ids[i])) != 0;
	finish_task();
}

TEST(many_groups_take_one_pass_over_the_file)
{
	n_opened = 0;
	run_tasks(look_up_all_groups);
	CHECK_NUM(n_wrong, 0);
	CHECK_NUM(n_opened, TASKS);
}

static void look_up_beside_failing_nss(void *arg __attribute__((unused)))
{
	const unsigned ids[] = { 7, UNKNOWN + 100 };
	OWN_STRUCT(arena) arena = arena_new();
	const char *names[2];

	for (int i = 0; i < 2; i++) { /* a failure is not cached */
		enum code rc = names_of_ids(&(struct names_query){ false, true, ids, 2 }, arena, names, NULL);

		n_wrong += rc != CODE_UNAVAILABLE || strcmp(names[0], "user7") != 0 || names[1] != NULL;
	}
	finish_task();
}

TEST(a_failing_directory_service_is_an_error_and_not_a_missing_name)
{
	nss_error = EAGAIN;
	run_tasks(look_up_beside_failing_nss);
	nss_error = 0;
	CHECK_NUM(n_wrong, 0);
}
