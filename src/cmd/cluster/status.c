/* SPDX-License-Identifier: Apache-2.0 */
/* `status` and `cluster status`: the verdict, and each problem with its remedy. `status` needs no cluster. */
#include "api/status/cluster_problems.h"
#include "base/problem.h"
#include "base/string_list.h"
#include "cmd/cluster/status_watch.h"
#include "cmd/commands.h"

#include <string.h>

enum { EXIT_DEGRADED = 3, EXIT_NO_QUORUM = 4, EXIT_PROBLEMS = 5 }; /* 1 and 2 mean that the command itself failed */
enum { MILLISECOND = 1000000, INTERVAL_MIN_MS = 100, INTERVAL_NS = 2000 * MILLISECOND };

struct status_options {
	struct cli_flags cli;
	bool check, strict, all, watch;
	struct strings ignored;
	int64_t interval_ns;
};

static enum code check_options(const struct status_options *options, struct err *err)
{
	if (options->watch && (options->check || options->strict))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s cannot be combined with -watch, which runs until you stop it",
			       options->check ? "-check" : "-strict");
	if (options->ignored.n > 0 && !options->strict)
		return err_set(err, CODE_INVALID_ARGUMENT, "-ignore requires -strict");
	if (options->interval_ns / MILLISECOND < INTERVAL_MIN_MS)
		return err_set(err, CODE_INVALID_ARGUMENT, "-interval must be at least %dms", INTERVAL_MIN_MS);
	if (!options->watch && options->interval_ns != INTERVAL_NS)
		return err_set(err, CODE_INVALID_ARGUMENT, "-interval requires -watch");
	return CODE_OK;
}

/* Each value of -ignore is a list of codes. A misspelled code would only show once its problem occurs. */
static enum code read_ignored(const struct strings *values, struct arena *arena, struct strings *codes, struct err *err)
{
	char *rest = arena_strdup(arena, strings_join(arena, values->items, values->n, ","));

	for (const char *code; (code = strtok_r(rest, ", ", &rest)) != NULL;) {
		if (strcmp(problem_kinds[problem_kind_of(code)].code, code) != 0)
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"-ignore: no problem has the code \"%s\"; docs/reference/health.md lists the codes",
				printable(code));
		ARENA_PUSH(arena, codes->items, codes->n, code);
	}
	ARENA_PUSH(arena, codes->items, codes->n, problem_kinds[PROBLEM_ORPHANED_AUTHORITY].code);
	return CODE_OK;
}

/* Lists the codes of the problems that make -strict fail. */
static struct strings strict_failures(const Pb__ClusterStatus *status, const struct strings *ignored,
				      struct arena *arena)
{
	struct strings codes = { 0 };

	for (size_t i = 0; i < status->n_problems; i++) {
		const char *code = status->problems[i]->code;

		if (!strings_have(ignored, code) && !strings_have(&codes, code))
			ARENA_PUSH(arena, codes.items, codes.n, code);
	}
	return codes;
}

static enum code show(struct cli *cli, const struct status_options *options, status_collect_fn *collect,
		      struct err *err)
{
	enum status_detail detail = options->all ? STATUS_ALL : STATUS_USUAL;
	struct status_report report;
	struct strings ignored = { 0 }, failures;
	OWN_BUF json = { 0 };

	TRY(check_options(options, err));
	TRY(read_ignored(&options->ignored, cli->arena, &ignored, err));
	if (options->watch)
		return status_watch(cli, collect, detail, options->interval_ns / MILLISECOND, err);
	TRY(collect(cli, &report, err));
	status_report_add_broken(cli, false, &report);
	if (cli_json(cli)) {
		status_report_put_json(&json, &report);
		print_document(stdout, J_FROM(&json));
	} else {
		cluster_print_status(stdout, &report, detail);
	}
	failures = strict_failures(report.status, &ignored, cli->arena);
	if (options->strict && cluster_health_of(report.status) == CLUSTER_HEALTHY && failures.n > 0) {
		cli->exit_code = EXIT_PROBLEMS;
		return err_set(err, CODE_ABORTED, "health check failed: a problem needs attention (%s)",
			       printable(strings_join(cli->arena, failures.items, failures.n, ", ")));
	}
	if (!(options->check || options->strict) || cluster_health_of(report.status) == CLUSTER_HEALTHY)
		return CODE_OK;
	cli->exit_code = report.status->quorum ? EXIT_DEGRADED : EXIT_NO_QUORUM;
	return err_set(err, CODE_ABORTED, "health check failed: %s", printable(report.status->health));
}

static enum code show_any(struct cli *cli, const void *options, struct err *err)
{
	return show(cli, options, status_report_collect, err);
}

static enum code show_cluster(struct cli *cli, const void *options, struct err *err)
{
	return show(cli, options, status_report_collect_cluster, err);
}

static const struct flag status_flags[] = {
	CLI_FLAGS(struct status_options),
	FLAG_BOOL(struct status_options, check, "check",
		  "Exit with status 3 if the health is degraded, or 4 if there is no quorum"),
	FLAG_BOOL(struct status_options, strict, "strict", "Like -check, and exit with status 5 for any other problem"),
	FLAG_STRINGS(
		struct status_options, ignored, "ignore",
		"With -strict: code of a problem that must not cause status 5, such as mixed_versions (repeatable)"),
	FLAG_BOOL(struct status_options, all, "all",
		  "List every removed member, and every orphaned authority with the commands that revoke it"),
	FLAG_BOOL(
		struct status_options, watch, "watch",
		"Repeat until interrupted, also while no server answers. With -output json, print one line each time"),
	FLAG_DURATION(struct status_options, interval_ns, "interval", INTERVAL_NS,
		      "Pause between the updates of -watch"),
	FLAG_END,
};
const struct cli_command cmd_status = { { "status", status_flags }, sizeof(struct status_options), show_any };
const struct cli_command cmd_cluster_status = { { "cluster status", status_flags },
						sizeof(struct status_options),
						show_cluster };
