/* SPDX-License-Identifier: Apache-2.0 */
/* `history show` and `history diff`. Both print objects as the steps of a plan. */
#include "cli/terminal.h"
#include "cmd/changes/history_options.h"
#include "cmd/changes/plan.h"
#include "cmd/commands.h"
#include "cmd/history_client.h"
#include "cmd/history_net.h"

#include <inttypes.h>

enum { TERMINAL_OBJECTS = 40 };

struct options {
	struct cli_flags cli;
	struct history_selection selection;
	struct history_point from, to; /* of diff */
};

static void add_step(struct plan *plan, const Pb__HistoryRecord *first, const Pb__HistoryRecord *last)
{
	plan_add(plan,
		 (struct plan_step){ first->kind, first->name, first->before, last->after, .state = STEP_WRITTEN });
}

/* How many of n objects to print. */
static size_t shown(size_t n)
{
	return n > TERMINAL_OBJECTS && terminal_width(stdout) > 0 ? TERMINAL_OBJECTS : n;
}

static void print_omitted(size_t n)
{
	if (n > 0)
		printf("... and %zu more. To see all, send the output to a file or a pager.\n", n);
}

static void print_steps(const struct plan *plan)
{
	size_t first = shown(plan->n), printed = 0;

	for (size_t i = 0; i < plan->n; i++)
		if (i < first || plan_step_grants(&plan->steps[i], plan->arena))
			plan_print_step(stdout, &plan->steps[i], printed++ < first);
	print_omitted(plan->n - printed);
}

static void put_steps(struct buf *out, const struct plan *plan)
{
	json_write(out, J_BEGIN_ARRAY("steps"));
	for (size_t i = 0; i < plan->n; i++)
		plan_step_json(out, &plan->steps[i]);
	json_write(out, J_END_ARRAY);
}

/* --- history show --- */

/* Agents, members, logins and CA rotations have no values. */
static bool is_event(const Pb__HistoryRecord *record)
{
	return record->before == NULL && record->after == NULL;
}

static void print_change_json(const Pb__HistoryChange *change, const Pb__HistoryRecords *records,
			      const struct plan *plan)
{
	OWN_BUF members = { 0 };

	history_change_json(&members, change, plan->arena);
	put_steps(&members, plan);
	json_write(&members, J_BEGIN_ARRAY("events"));
	for (size_t i = 0; i < records->n_records; i++) {
		const Pb__HistoryRecord *record = records->records[i];

		if (is_event(record))
			json_write_object(&members, J_STR("kind", history_kind_name(record->kind, 1)),
					  J_STR("action", history_action_name(record->kind, record->action)),
					  J_STR("name", record->name));
	}
	json_write(&members, J_END_ARRAY);
	print_object(stdout, J_FROM(&members));
}

static void print_change(const Pb__HistoryChange *change, const Pb__HistoryRecords *records, const struct plan *plan)
{
	size_t n_events = records->n_records - plan->n, printed = 0;
	bool can_undo = false;

	printf("Change           : %" PRIu64 "\n", change->number);
	printf("Time             : %s\n", history_time_local(change->time_ms, plan->arena));
	printf("By               : %s\n", printable(change->by));
	printf("What             : %s\n", printable(history_change_text(change, plan->arena)));
	if (change->note[0] != '\0')
		printf("Note             : %s\n", printable(change->note));
	putchar('\n');
	for (size_t i = 0; i < records->n_records; i++) {
		const Pb__HistoryRecord *record = records->records[i];

		can_undo |= history_can_undo(record->kind);
		if (is_event(record) && printed++ < shown(n_events))
			printf("! %s %s %s\n", history_action_name(record->kind, record->action),
			       history_kind_name(record->kind, 1), printable(record->name));
	}
	print_omitted(n_events - shown(n_events));
	print_steps(plan);
	if (change->incomplete)
		terminal_say("\nWarning: the oldest records of this change were pruned, so it cannot be undone");
	else if (history_all_expired(records))
		terminal_say("\nAn undo does not restore an entry that has expired. Create the entry again instead.");
	else if (can_undo)
		terminal_say("\nTo undo this change, run `" NAME " history undo %" PRIu64 "`.", change->number);
}

static enum code run_show(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	struct plan plan = { .arena = cli->arena };
	const Pb__HistoryChange *change;
	Pb__HistoryRecords *records;
	Pb__HistoryFilter filter;

	TRY(history_selection_filter(&o->selection, cli->arena, &filter, err));
	TRY(history_change_argument(cli, &filter.change, err));
	TRY(BUSY(CLI_WAITING, history_fetch_whole_change(cli, &filter, &change, &records, err)));
	for (size_t i = 0; i < records->n_records; i++)
		if (!is_event(records->records[i]))
			add_step(&plan, records->records[i], records->records[i]);
	if (cli_json(cli))
		print_change_json(change, records, &plan);
	else
		print_change(change, records, &plan);
	return CODE_OK;
}

static const struct flag show_flags[] = { CLI_FLAGS(struct options), HISTORY_OBJECT_FLAGS(struct options), FLAG_END };

const struct cli_command cmd_history_show = { { "history show", show_flags, "CHANGE", .only_reads = true },
					      sizeof(struct options),
					      run_show };

/* --- history diff --- */

static enum code fetch_period(struct cli *cli, const struct options *o, Pb__HistoryRecords **out, struct err *err)
{
	struct history_position from, to = { .record = UINT64_MAX };
	const Pb__HistoryStatus *status;
	Pb__HistoryFilter filter;
	size_t n = 0;

	TRY(history_selection_filter(&o->selection, cli->arena, &filter, err));
	TRY(history_fetch_status(cli, &status, err));
	TRY(history_point_resolve(cli, &o->from, PERIOD_START, status, &from, err));
	if (o->to.kind != POINT_NONE)
		TRY(history_point_resolve(cli, &o->to, PERIOD_END, status, &to, err));
	if (to.time_ms != 0 ? to.time_ms < from.time_ms : to.record <= from.record)
		return err_set(err, CODE_INVALID_ARGUMENT, "-to is earlier than -from");
	TRY(history_check_complete(status, from, cli->arena, err));
	filter.until_ms = to.time_ms;
	TRY(history_fetch_since(cli, from, &filter, out, err));
	for (size_t i = 0; i < (*out)->n_records; i++)
		if (to.time_ms != 0 || (*out)->records[i]->number <= to.record)
			(*out)->records[n++] = (*out)->records[i];
	(*out)->n_records = n;
	return CODE_OK;
}

static enum code run_diff(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	struct plan plan = { .arena = cli->arena };
	size_t n[PLAN_ACTIONS] = { 0 };
	struct object_histories objects;
	Pb__HistoryRecords *records;
	OWN_BUF steps = { 0 };

	if (o->from.kind == POINT_NONE)
		return err_set(err, CODE_INVALID_ARGUMENT, "expected -from, as in `" NAME " history diff -from 1h`");
	TRY(BUSY(CLI_WAITING, fetch_period(cli, o, &records, err)));
	objects = history_by_object(records, cli->arena);
	for (size_t i = 0; i < objects.n; i++)
		if (!history_cancels_out(&objects.items[i]))
			add_step(&plan, objects.items[i].first, objects.items[i].last);
	plan_sort(&plan);
	for (size_t i = 0; i < plan.n; i++)
		n[plan_action(&plan.steps[i])]++;
	if (cli_json(cli)) {
		put_steps(&steps, &plan);
		print_object(stdout, J_NUM("created", n[PLAN_CREATE]), J_NUM("changed", n[PLAN_CHANGE]),
			     J_NUM("deleted", n[PLAN_DELETE]), J_FROM(&steps));
	} else if (plan.n == 0) {
		puts("No difference");
	} else {
		print_steps(&plan);
		printf("Difference: %zu created, %zu changed, %zu deleted\n", n[PLAN_CREATE], n[PLAN_CHANGE],
		       n[PLAN_DELETE]);
	}
	return CODE_OK;
}

static const struct flag diff_flags[] = {
	CLI_FLAGS(struct options),
	HISTORY_OBJECT_FLAGS(struct options),
	FLAG_VALUE(struct options, from, "from", history_point_set, "Start of the period: " HISTORY_POINT_FORMS),
	FLAG_VALUE(struct options, to, "to", history_point_set, "End of the period, written like -from (default: now)"),
	FLAG_END,
};

const struct cli_command cmd_history_diff = { { "history diff", diff_flags, .only_reads = true },
					      sizeof(struct options),
					      run_diff };
