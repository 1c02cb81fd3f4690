/* SPDX-License-Identifier: Apache-2.0 */
/* How the agent divides its resources: tenants, the loop's time, and log lines. */
#include "agent/attest/caller_log.h"
#include "agent/attest/workload.h"
#include "agent/serve/caller.h"
#include "agent/serve/schedule.h"
#include "agent/serve/tenant.h"

#include "lib/agent_fixture.h"

#define ID_A "aaaaaaaaaaaaaaaa0123456789abcdef0123456789abcdef0123456789abcdef"
#define ID_B "bbbbbbbbbbbbbbbb0123456789abcdef0123456789abcdef0123456789abcdef"
#define POD "/kubepods/burstable/pod2c48913c-b29f-11e7-9350-020968147796"
#define POD_SLICE "/kubepods.slice/kubepods-pod2c48913c_b29f_11e7_9350_020968147796.slice"
#define NODE "/docker/" ID_B

enum { CALLER = 10000001 }; /* above any real process ID */

AGENT_TEST(a_tenant_is_the_outermost_cgroup_that_a_workload_cannot_leave)
{
	static const struct {
		const char *cgroups, *tenant;
	} cases[] = {
		{ "0::" POD "/" ID_A, POD },
		{ "0::" POD_SLICE "/cri-containerd-" ID_A ".scope/init.scope", POD_SLICE },
		{ "0::/docker/" ID_A "/system.slice/own.service", "/docker/" ID_A },
		{ "0::/system.slice/web.service/worker-1", "/system.slice/web.service" },
		{ "0::/user.slice/user-1000.slice/user@1000.service/app.slice/a.scope", "/user.slice/user-1000.slice" },
		{ "0::/machine.slice/machine-guest.scope/payload", "/machine.slice/machine-guest.scope" },
		{ "0::/lxc.payload.guest/system.slice/a.service", "/lxc.payload.guest" },
		{ "0::/../../pod2c48913c/" ID_A, "/../../pod2c48913c" },
		{ "0::" NODE POD "/" ID_A, NODE POD }, /* the agent runs in NODE too */
		{ "2:cpu:/\n1:name=systemd:/system.slice/web.service\n0::/", "/system.slice/web.service" },
		{ "1:cpu:/batch/job-7\n0::/", "/batch/job-7" },
		{ "0::/", "/" },
		{ "", "" },
	};

	setenv("HOST_PROC", path_of("proc"), 1);
	write_text(FORMAT("proc/%d/cgroup", (int)getpid()), "0::" NODE "/system.slice/trefoil-agent.service\n");
	for (size_t i = 0; i < LENGTH(cases); i++) {
		OWN_BUF tenant = { 0 };

		write_text(FORMAT("proc/%d/cgroup", CALLER), FORMAT("%s\n", cases[i].cgroups));
		tenant_of(CALLER, &tenant);
		CHECK_STR(buf_text(&tenant), cases[i].tenant);
	}
}

static enum code read_mounts(void *out)
{
	return workload_read_lines(&(struct workload){ .pid = CALLER }, "mountinfo", " - cgroup", out, &err);
}

AGENT_TEST(a_huge_mount_table_is_not_held_in_memory)
{
	const char *wanted = "9 1 0:2 /docker /sys/fs/cgroup rw - cgroup2 cgroup rw\n";
	OWN_BUF table = { 0 }, lines = { 0 };

	for (int i = 0; i < 50000; i++)
		buf_printf(&table, "%d 1 0:1 / /mnt/%d rw,relatime - tmpfs tmpfs rw\n", i, i);
	buf_puts(&table, wanted);
	setenv("HOST_PROC", path_of("proc"), 1);
	write_text(FORMAT("proc/%d/mountinfo", CALLER), buf_text(&table));
	CHECK_CODE(run_task(read_mounts, &lines), CODE_OK);
	CHECK_STR(buf_text(&lines), wanted);
}

/* --- the log --- */

static int lines_of(uint64_t tenant, uint64_t user, const char *msg, int attempts, int64_t *dropped)
{
	int n = 0;

	for (int i = 0; i < attempts; i++)
		n += caller_log_is_due((struct owner){ { tenant, user, (uint64_t)i } }, msg, dropped);
	return n;
}

AGENT_TEST(each_caller_gets_a_burst_of_lines_and_then_one_a_second)
{
	int64_t dropped = -1;
	int of_all_users = 0;

	CHECK_NUM(lines_of(1, 1, "one", 1000, &dropped), 50);
	CHECK_NUM(dropped, 0);
	CHECK_NUM(lines_of(1, 1, "another", 1, &dropped), 1);
	CHECK_NUM(lines_of(1, 2, "one", 1, &dropped), 1);
	mono_ms += 1000;
	CHECK_NUM(lines_of(1, 1, "one", 1000, &dropped), 1);
	CHECK_NUM(dropped, 950);
	mono_ms += 60 * 1000;
	CHECK_NUM(lines_of(1, 1, "one", 1000, &dropped), 50);
	for (uint64_t user = 0; user < 1000; user++)
		of_all_users += lines_of(2, user, "one", 1, &dropped);
	CHECK_NUM(of_all_users, 200);
	CHECK_NUM(lines_of(3, 1, "one", 1, &dropped), 1);
}

AGENT_TEST(callers_share_a_limit_only_while_the_table_is_full)
{
	int64_t dropped;

	for (uint64_t first = 1000; first <= 2000; first += 1000) {
		mono_ms += 3600 * 1000;
		for (uint64_t tenant = first; tenant < first + 256; tenant++)
			CHECK_NUM(lines_of(tenant, 1, "one", 60, &dropped), 50);
		CHECK_NUM(lines_of(first + 256, 1, "one", 60, &dropped), 0);
	}
}

/* --- the loop --- */

enum { STEPS = 200 };
static struct schedule schedule;
static struct account total;
static struct schedule_step steps[STEPS], modest_step;
static size_t n_run, n_before_modest;

static struct account *open_process(const char *tenant, const char *pid)
{
	struct account *process = account_open_path(&total, (const char *[]){ tenant, "0", pid }, OWNER_LEVELS);

	for (struct account *at = process; at != &total && at->data == NULL; at = at->parent)
		at->data = xcalloc(1, sizeof(struct caller_state));
	return process;
}

static void count_step(struct schedule_step *step __attribute__((unused)))
{
	n_run++;
}

static void note_position(struct schedule_step *step __attribute__((unused)))
{
	n_before_modest = n_run;
}

static enum code overtake(void *arg __attribute__((unused)))
{
	struct account *greedy = open_process("a", "1"), *modest = open_process("b", "2");

	schedule_init(&schedule);
	for (size_t i = 0; i < STEPS; i++)
		schedule_later(&schedule, &steps[i], greedy, count_step);
	schedule_cancel(&steps[STEPS - 1]);
	schedule_later(&schedule, &modest_step, modest, note_position);
	CHECK(!schedule_may_run(&schedule));
	CHECK(!schedule_may_read(&schedule, greedy) && schedule_may_read(&schedule, modest));
	TRY(schedule_yield(&schedule, modest));
	CHECK(caller_state(modest)->n_scheduled == 0);
	while (n_run < STEPS - 1)
		TRY(task_sleep(1));
	CHECK(caller_state(greedy)->n_scheduled == 0 && schedule_may_read(&schedule, greedy));
	account_close(greedy);
	account_close(modest);
	return CODE_OK;
}

AGENT_TEST(a_process_with_many_waiting_steps_is_overtaken_and_not_read)
{
	n_run = 0;
	CHECK_CODE(run_task(overtake, NULL), CODE_OK);
	CHECK_NUM(n_run, STEPS - 1);
	CHECK_NUM(n_before_modest, 1);
}
