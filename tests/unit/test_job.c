/* SPDX-License-Identifier: Apache-2.0 */
/* The rules that turn a job's record into a problem, and the reports of agents. */
#include "api/agents/agent_problems.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/metric.h"
#include "lib/test.h"

#include <string.h>

static enum code hang(void *arg __attribute__((unused)), struct err *err __attribute__((unused)))
{
	return task_wait(&(struct wait){ 0 }, INT64_MAX);
}

static void await_problem(void *err)
{
	while (job_check(PROBLEM_PUBLISHER_FAILING, "hung", err) == CODE_OK)
		task_sleep(1);
	loop_stop(loop_self());
}

TEST(a_hung_step_is_a_problem_until_its_job_ends)
{
	struct loop *loop = loop_new("jobs");
	struct err err = { 0 };

	fault_number_set("job.speed", 10000);
	job_start(loop, &(struct job_plan){ PROBLEM_PUBLISHER_FAILING, "hung", hang, NULL, 1 });
	task_spawn(loop, "await", await_problem, &err);
	loop_run(loop);
	loop_free(loop);
	fault_number_set("job.speed", 1);
	CHECK(strstr(err.text, "has not finished") != NULL);
	CHECK(!job_has_problem(PROBLEM_PUBLISHER_FAILING));
}

static void report_after_cancel(void *)
{
	task_cancel(task_self());
	job_report(PROBLEM_PLUGIN_CONFIG, "a", CODE_CANCELLED, "the caller has left");
	loop_stop(loop_self());
}

TEST(only_the_cancellation_of_the_reporting_task_is_no_failure)
{
	struct loop *loop = loop_new("jobs");

	task_spawn(loop, "report", report_after_cancel, NULL);
	loop_run(loop);
	loop_free(loop);
	CHECK(!job_has_problem(PROBLEM_PLUGIN_CONFIG));
	job_report(PROBLEM_PLUGIN_CONFIG, "a", CODE_CANCELLED, "the plugin has answered so");
	CHECK(job_has_problem(PROBLEM_PLUGIN_CONFIG));
	job_forget(PROBLEM_PLUGIN_CONFIG, "a");
}

TEST(a_short_outage_is_no_problem)
{
	for (int i = 0; i < 100; i++)
		job_report(PROBLEM_UPSTREAM_UNREACHABLE, NULL, CODE_UNAVAILABLE, "restarting");
	CHECK(!job_has_problem(PROBLEM_UPSTREAM_UNREACHABLE));
	job_forget(PROBLEM_UPSTREAM_UNREACHABLE, NULL);
}

TEST(a_certificate_is_a_problem_after_automatic_renewals_are_due)
{
	const struct {
		int64_t from_days, until_days;
		bool is_problem;
	} cases[] = { { -70, 20, false },  { -76, 14, true }, { -3000, 31, false },
		      { -3000, 29, true }, { -9, -1, true },  { 1, 90, true } };

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		job_valid(PROBLEM_CERTIFICATE, "a", clock_wall_s() + cases[i].from_days * 86400,
			  clock_wall_s() + cases[i].until_days * 86400);
		CHECK_NUM(job_has_problem(PROBLEM_CERTIFICATE), cases[i].is_problem);
	}
	job_forget(PROBLEM_CERTIFICATE, "a");
}

TEST(a_forgotten_certificate_leaves_the_metrics)
{
	OWN_BUF page = { 0 };

	job_valid(PROBLEM_CERTIFICATE, "removed", 1, 1000);
	job_valid(PROBLEM_CERTIFICATE, "kept", 1, 2000);
	job_forget(PROBLEM_CERTIFICATE, "removed");
	metric_page(&(struct metric_page_options){ .prefix = "spire_server" }, &page);
	job_forget(PROBLEM_CERTIFICATE, "kept");
	CHECK(strstr(buf_text(&page), "subject=\"removed\"") == NULL);
	CHECK(strstr(buf_text(&page), "subject=\"kept\"} 2000\n") != NULL);
}

TEST(an_agent_reports_only_codes_of_agents_with_short_texts)
{
	static const char *const codes[] = { "data_lost", "rotation_failing", "history_short", "files_failing" };
	OWN_STRUCT(arena) arena = arena_new();

	for (size_t i = 0; i < 4; i++) {
		Pb__JobProblem problem = PB__JOB_PROBLEM__INIT, *one = &problem;
		Pb__JobProblems sent = PB__JOB_PROBLEMS__INIT, all = sent;
		struct agent_problems *agent = NULL;

		problem.code = codes[i];
		problem.text = arena_printf(arena, "%04000d", 0);
		sent.problems = &one;
		sent.n_problems = 1;
		agent_problems_set(&agent, "agent", job_problems_encode(&sent, JOB_PROBLEMS_AGENT_MAX, arena));
		agent_problems_add(&all, arena);
		agent_problems_set(&agent, "agent", (struct span){ 0 });
		CHECK_NUM(all.n_problems, i == 3);
		CHECK(all.n_problems == 0 || strlen(all.problems[0]->text) < 512);
	}
}

TEST(ten_thousand_agents_are_one_line_without_control_characters)
{
	enum { AGENTS = 10000 };
	static struct agent_problems *agents[AGENTS];
	OWN_STRUCT(arena) arena = arena_new();
	Pb__JobProblem problem = PB__JOB_PROBLEM__INIT, *twice[] = { &problem, &problem };
	Pb__JobProblems sent = PB__JOB_PROBLEMS__INIT, all = sent, none = sent;

	problem.code = "clock_offset";
	problem.text = "a\nb\x1b";
	sent.problems = twice;
	sent.n_problems = 2;
	for (int i = 0; i < AGENTS; i++)
		agent_problems_set(&agents[i], "agent", job_problems_encode(&sent, JOB_PROBLEMS_AGENT_MAX, arena));
	agent_problems_add(&all, arena);
	CHECK_NUM(all.n_problems, 1);
	CHECK_NUM(all.problems[0]->agents, AGENTS);
	CHECK(strcmp(all.problems[0]->text, "a b ") == 0);
	for (int i = 0; i < AGENTS; i++)
		agent_problems_set(&agents[i], "agent", (struct span){ 0 });
	agent_problems_add(&none, arena);
	CHECK_NUM(none.n_problems, 0);
}
