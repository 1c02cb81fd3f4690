/* SPDX-License-Identifier: Apache-2.0 */
/* `drill failover`: forces leader changes under a test load, and reports how long writes stalled and whether an
 * acknowledged write was lost (peers.md "Commands").
 *
 *   check the cluster -> attest the test agents -> start the load -> rounds -> stop the load -> verify -> clean up
 *
 * A drill that fails before its first round has no result, and prints only the error. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/rand.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "raft/isolation.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

enum { ROUNDS = 5, RATE_MAX = 1000, ISOLATION_S = 150 /* the alert NoLeader fires after a minute */ };
enum { ENTRY_LIFETIME_S = 3600, ROUND_LIFETIME_S = 600 }; /* the test entries outlive the drill */

struct rounds_flag {
	int64_t n; /* first, because the default is written here */
	bool given;
};

struct failover_options {
	struct cli_flags cli;
	struct rounds_flag rounds;
	int64_t rate, max_stall_ns, duration_ns;
	const char *kind, *report;
	bool yes;
};

/* --- before the drill --- */

static enum code read_options(const struct failover_options *o, struct drill_report *report, struct err *err)
{
	enum drill_kind kind = DRILL_TRANSFER;

	while (kind < DRILL_KINDS && strcmp(drill_kind_name(kind), o->kind) != 0)
		kind++;
	if (kind == DRILL_KINDS)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"-kind: expected transfer, step-down, stop, kill, replace, isolate or no-quorum, got '%s'",
			o->kind);
	if (kind == DRILL_REPLACE && !o->yes)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-kind replace freezes the local server in each round until a spare has replaced it; "
			       "pass -yes to confirm");
	if ((kind == DRILL_STOP || kind == DRILL_KILL) && !o->yes)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-kind %s terminates the local server in each round, and its supervisor must "
			       "restart it; pass -yes to confirm",
			       o->kind);
	if (o->rounds.n < 1 || o->rounds.n > DRILL_ROUNDS_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-rounds: expected 1 to %d", DRILL_ROUNDS_MAX);
	if (o->rate < 1 || o->rate > RATE_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-rate: expected 1 to %d", RATE_MAX);
	if (o->max_stall_ns != 0 && o->max_stall_ns < 1000000)
		return err_set(err, CODE_INVALID_ARGUMENT, "-maxStall: expected at least 1ms, or 0 for no limit");
	if (o->duration_ns != 0 && !drill_kind_isolates(kind))
		return err_set(err, CODE_INVALID_ARGUMENT, "-duration requires -kind isolate or no-quorum");
	if (o->duration_ns != 0 &&
	    (o->duration_ns < ISOLATION_MIN_S * GO_SECOND || o->duration_ns > ISOLATION_MAX_S * GO_SECOND))
		return err_set(err, CODE_INVALID_ARGUMENT, "-duration: expected %ds to %dm", ISOLATION_MIN_S,
			       ISOLATION_MAX_S / 60);
	report->kind = kind;
	report->isolation.seconds = o->duration_ns / GO_SECOND ?: ISOLATION_S;
	report->wanted = drill_kind_isolates(kind) && !o->rounds.given ? 1 : o->rounds.n;
	report->stall_limit_ms = o->max_stall_ns / 1000000;
	return CODE_OK;
}

/* Finds a bad path now, not after a drill of several minutes. */
static enum code check_report_path(const char *path, struct err *err)
{
	bool existed = access(path, F_OK) == 0;
	FILE *file = fopen(path, existed ? "ae" : "wxe");

	if (file == NULL)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	fclose(file);
	if (!existed)
		unlink(path);
	return CODE_OK;
}

/* Changes nothing in the cluster. */
static enum code check(struct drill *drill, struct cli *cli, const struct failover_options *o, struct err *err)
{
	struct drill_report *report = &drill->report;
	pid_t pid;

	TRY(read_options(o, report, err));
	if (o->report[0] != '\0')
		TRY(check_report_path(o->report, err));
	TRY(drill_find_socket(drill, cli, err));
	if (drill_needs_local_server(drill))
		TRY(drill_local_pid(drill, &pid, err));
	TRY(BUSY(CLI_WAITING, drill_find_cluster(drill, cli, err)));
	if (drill_needs_local_server(drill))
		TRY(drill_check_local_server(drill, err));
	if (drill_kind_isolates(report->kind))
		TRY(drill_check_isolation(drill, o->yes, err));
	else if (!o->rounds.given && drill->cluster->voters > report->wanted)
		report->wanted = drill->cluster->voters;
	report->rounds = arena_zalloc(drill->arena, (size_t)report->wanted * sizeof *report->rounds);
	return CODE_OK;
}

static enum code start_load(struct drill *drill, int64_t rate, struct err *err)
{
	struct drill_load_options options = {
		drill->targets, drill->n, { drill->report.td, drill->run }, rate, drill->report.kind == DRILL_ISOLATE,
	};
	int64_t lifetime_s = ENTRY_LIFETIME_S + drill->report.wanted * ROUND_LIFETIME_S;

	drill->expiry_ms = clock_wall_ms() + lifetime_s * 1000;
	for (size_t i = 0; i < drill->n; i++) {
		struct drill_target *target = &drill->targets[i];
		OWN_STRUCT(client) admin = NULL;

		TRY(drill_target_connect(target, CALL_MS, &admin, err));
		client_timeout(admin, CALL_MS);
		TRY(probe_agent_join(admin, target->api_address, drill->report.td, &target->agent, err));
		options.entries.expires_at_s = probe_agent_joined_s(target->agent) + lifetime_s;
		if (drill_kind_isolates(drill->report.kind))
			TRY(probe_agent_add_entry(target->agent, admin, &options.entries,
						  arena_printf(drill->arena, "workload-%zu", i), err));
	}
	return drill_load_start(&options, &drill->load, err);
}

/* --- the drill --- */

/* Fails only if the drill could not start. The report has any later failure. */
static enum code run_rounds(struct drill *drill, struct err *err)
{
	struct drill_report *report = &drill->report;
	enum code rc = drill_warm_up(drill, err);
	const char *lost;

	if (rc != CODE_OK)
		return rc == CODE_CANCELLED ? rc : err_wrap(err, rc, "cannot start the drill");
	while (rc == CODE_OK && (int64_t)report->completed < report->wanted)
		rc = drill_run_round(drill, err);
	drill_survey(drill);
	if (rc == CODE_OK)
		return CODE_OK;
	lost = drill_lost_voters(report);
	if (lost != NULL)
		(void)err_wrap(err, rc, "the cluster lost its quorum (unreachable voters: %s)", lost);
	if (report->n == 0 && report->failed_voter == NULL &&
	    (!report->rounds[0].begun || rc == CODE_PERMISSION_DENIED))
		return rc == CODE_CANCELLED ? rc : err_wrap(err, rc, "cannot start the drill");
	report->ended = arena_strdup(drill->arena, err->text);
	return CODE_OK;
}

static void sum_up(struct drill *drill)
{
	struct drill_report *report = &drill->report;

	for (size_t i = 0; i < drill->n; i++) {
		struct drill_node *node = drill_node_named(report, drill->targets[i].name);

		if (node != NULL)
			node->waits = drill_load_waits(drill->load, (unsigned)i);
	}
	if (report->ended[0] == '\0' && !drill_kind_isolates(report->kind) && drill_next_to_lead(report) != NULL)
		drill_add_note(report, "There were too few rounds for every voter to lead. Omit -rounds to cover all.");
	drill_sum_up(report);
}

static enum code run_drill(struct drill *drill, int64_t rate, struct err *err)
{
	struct drill_load_progress progress;
	enum code rc;

	TRY(start_load(drill, rate, err));
	drill_list_nodes(drill);
	drill_watch_endpoint(drill);
	rc = run_rounds(drill, err);
	drill_report_endpoint(drill);
	if (rc == CODE_OK && drill->report.ended[0] == '\0') {
		drill_load_stop(drill->load);
	} else {
		drill_load_result(drill->load, &drill->report.load);
		if (!drill_kind_isolates(drill->report.kind))
			drill_note_pauses(drill, &drill->report.load, drill->local);
		drill_load_abort(drill->load);
		drill_load_progress(drill->load, &progress);
		drill->report.final_stall_ms = progress.slowest_ms;
	}
	drill->report.length_ms = drill_now_ms(drill);
	drill_verify_and_delete_entries(drill);
	sum_up(drill);
	return rc;
}

/* --- after the drill --- */

static enum code write_page(const char *path, const struct drill_report *report, struct err *err)
{
	FILE *file = fopen(path, "we");

	if (file == NULL)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	drill_print_html(file, report);
	if (fclose(file) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "write", path);
	return CODE_OK;
}

static enum code print_result(const struct cli *cli, const struct drill_report *report, const char *page,
			      struct err *err)
{
	if (cli_json(cli))
		drill_print_json(stdout, report);
	else
		drill_print_pretty(stdout, report);
	if (page[0] != '\0')
		TRY(write_page(page, report, err));
	if (drill_passed(report))
		return CODE_OK;
	return err_set(err, CODE_INTERNAL, "the drill failed%s%s", report->ended[0] != '\0' ? ": " : "",
		       printable(report->ended));
}

static enum code run_failover(struct cli *cli, const void *options, struct err *err)
{
	const struct failover_options *o = options;
	struct drill drill = { .arena = cli->arena, .report = { .arena = cli->arena, .unchecked = "", .ended = "" } };
	char id[37];
	enum code rc;

	rand_uuid4(id);
	snprintf(drill.run, sizeof drill.run, "%.8s", id);
	rc = check(&drill, cli, o, err);
	interrupt_defer();
	if (rc == CODE_OK)
		rc = BUSY("Warming up", run_drill(&drill, o->rate, err));
	if (rc == CODE_OK)
		rc = print_result(cli, &drill.report, o->report, err);
	drill_load_free(drill.load);
	drill_delete_agents(&drill);
	for (size_t i = 0; i < drill.n; i++)
		client_close(drill.clients[i]);
	return rc;
}

static enum code set_rounds(void *field, const char *text, struct arena *arena __attribute__((unused)), struct err *err)
{
	struct rounds_flag *rounds = field;

	rounds->given = true;
	if (go_parse_int(text, &rounds->n) != GO_INT_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "parse error");
	return CODE_OK;
}

static const struct flag failover_flags[] = {
	CLI_FLAGS(struct failover_options),
	{ .name = "rounds",
	  .type = FLAG_TYPE_INT,
	  .offset = offsetof(struct failover_options, rounds),
	  .number = ROUNDS,
	  .set = set_rounds,
	  .help = "Number of failovers to perform. Without this flag, the drill performs at least one for each voter, "
		  "or one isolation" },
	FLAG_STRING(struct failover_options, kind, "kind", "transfer",
		    "Kind of failover: transfer (leadership transfer), step-down (forces an election), "
		    "isolate (cuts off the leader), no-quorum (cuts off all members), stop (SIGTERM), "
		    "kill (SIGKILL) or replace (SIGSTOP until a spare takes over). The last three signal the local "
		    "server, even with -server. The local server is the one at the first "
		    "-socketPath, " CLI_OWN_SOCKET_VARIABLE
		    " or the default socket. It must be a voter in the cluster under test"),
	FLAG_DURATION(
		struct failover_options, max_stall_ns, "maxStall", 0,
		"Fail the drill if writes stall for longer than this in any round. By default, there is no limit"),
	FLAG_DURATION(struct failover_options, duration_ns, "duration", 0,
		      "How long -kind isolate or no-quorum lasts, from 15s to 5m. The default is 2m30s"),
	FLAG_INT(struct failover_options, rate, "rate", 50, "Writes per second, in total across all nodes"),
	FLAG_STRING(struct failover_options, report, "report", "", "Write an HTML report to this file"),
	FLAG_BOOL(struct failover_options, yes, "yes", "Confirm any -kind but transfer and step-down"),
	FLAG_END,
};
const struct cli_command cmd_drill_failover = { { "drill failover", failover_flags, "[KIND]", .argument = "kind",
						  .lenient = "report" },
						sizeof(struct failover_options),
						run_failover };
