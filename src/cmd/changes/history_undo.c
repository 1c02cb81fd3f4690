/* SPDX-License-Identifier: Apache-2.0 */
/* `history undo`: selects records, and writes the plan that takes them back. The command keeps no state: a repeated
 * undo finds the objects that are already restored, and writes the rest. */
#include "cli/terminal.h"
#include "cmd/changes/history_options.h"
#include "cmd/changes/undo_plan.h"
#include "cmd/changes/withdrawal.h"
#include "cmd/commands.h"
#include "cmd/history_client.h"
#include "grpc/change_note.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { LISTED_EVENTS = 20 }; /* of each kind and action, on a terminal */

struct options {
	struct cli_flags cli;
	struct history_selection selection;
	struct history_point since;
	bool dry_run, yes, skip_conflicts;
};

/* --- selecting the records --- */

static enum code refuse_incomplete(uint64_t number, struct err *err)
{
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "change %" PRIu64 " cannot be undone, because some of its records were pruned; `" NAME
		       " history show %" PRIu64 "` lists the rest. To restore deleted entries, use `" NAME
		       " snapshot restore -missing-only` with an earlier backup",
		       number, number);
}

/* A caller's commands are pruned oldest first, and so are its direct API calls. So if one of its changes exists, the
 * later ones of the same sort do. */
static enum code starts_with_own_change(struct cli *cli, const struct options *o, bool *out, struct err *err)
{
	const Pb__HistoryChange *change;

	*out = false;
	if (o->since.kind != POINT_CHANGE || o->selection.caller[0] == '\0')
		return CODE_OK;
	TRY(history_fetch_change(cli, (uint64_t)o->since.value, &change, err));
	*out = strcmp(change->by, o->selection.caller) == 0;
	return CODE_OK;
}

static enum code fetch_period(struct cli *cli, const struct options *o, const Pb__HistoryFilter *filter,
			      Pb__HistoryRecords **out, struct err *err)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	struct history_position since;
	const Pb__HistoryStatus *status;
	struct err incomplete;
	bool is_own;

	TRY(history_fetch_status(cli, &status, err));
	TRY(history_point_resolve(cli, &o->since, PERIOD_START, status, &since, err));
	TRY(starts_with_own_change(cli, o, &is_own, err));
	if (is_own) {
		if (history_check_complete(status, since, cli->arena, &incomplete) != CODE_OK)
			terminal_say("Warning: some records of this period were pruned. If this caller used both the "
				     "CLI and the API, the plan may lack changes of one of them");
		request.filter = (Pb__HistoryFilter *)filter;
		request.after = since.record;
		return history_fetch_records(cli, &request, out, err);
	}
	if (history_check_complete(status, since, cli->arena, err) != CODE_OK)
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"%s\nYou can still undo single changes, or those of one caller with `-since CHANGE -caller "
			"CALLER`, where CHANGE is the first of them",
			arena_strdup(cli->arena, err->text));
	return history_fetch_since(cli, since, filter, out, err);
}

static enum code fetch(struct cli *cli, const struct options *o, const Pb__HistoryFilter *filter,
		       const Pb__HistoryChange **change, Pb__HistoryRecords **out, struct err *err)
{
	*change = NULL;
	if (filter->change == 0)
		TRY(fetch_period(cli, o, filter, out, err));
	else
		TRY(history_fetch_whole_change(cli, filter, change, out, err));
	if (*change != NULL && (*change)->incomplete)
		return refuse_incomplete(filter->change, err);
	for (size_t i = 0; i < (*out)->n_changes; i++)
		if ((*out)->changes[i]->incomplete)
			return refuse_incomplete((*out)->changes[i]->number, err);
	return CODE_OK;
}

/* The connection reads the note at the first call, so the note cannot depend on the server's answers. */
static void set_default_note(struct cli *cli, const struct options *o, uint64_t number)
{
	const struct history_selection *only = &o->selection;
	const char *const filters[] = { only->caller, only->path, only->spiffe_id, only->entry_id };
	struct cli_flags *flags = arena_memdup(cli->arena, cli->flags, sizeof *flags);
	const char *separator = ", only";
	struct err ignored;

	if (flags->note != NULL && flags->note[0] != '\0')
		return;
	if (number != 0)
		flags->note = arena_printf(cli->arena, "undo of change %" PRIu64, number);
	else
		flags->note =
			arena_printf(cli->arena, "undo since %s%.64s%s", o->since.kind == POINT_CHANGE ? "change " : "",
				     o->since.text, o->since.kind == POINT_AGO ? " ago" : "");
	for (size_t i = 0; i < sizeof filters / sizeof filters[0]; i++) {
		const char *longer = arena_printf(cli->arena, "%s%s %s", flags->note, separator, filters[i]);

		if (filters[i][0] != '\0' && change_note_check(longer, &ignored) == CODE_OK) {
			flags->note = longer;
			separator = " and";
		}
	}
	cli->flags = flags;
}

/* --- what cannot be undone --- */

static const char *advice_for(Pb__ObjectKind kind, Pb__HistoryAction action)
{
	bool created = action == PB__HISTORY_ACTION__CREATED, deleted = action == PB__HISTORY_ACTION__DELETED;

	switch (kind) {
	case PB__OBJECT_KIND__AGENT:
		return deleted ? "Restart the agent, so that it attests again. An agent that used a join token "
				 "needs a new one from `" NAME " agent token`."
			       : "To lift a ban, run `" NAME " agent evict`. The agent must then attest again.";
	case PB__OBJECT_KIND__ROLE:
		return created ? "Delete the role with `" NAME " role delete`."
			       : "`" NAME " history show` has the role's earlier values. Set them with `" NAME
				 " role set`.";
	case PB__OBJECT_KIND__MEMBER:
		return created   ? "Remove the member with `" NAME " cluster remove`."
		       : deleted ? "Join the node again with a token from `" NAME " cluster token`."
				 : "Change the member's role with `" NAME " cluster promote` or `" NAME
				   " cluster demote`.";
	case PB__OBJECT_KIND__LOGIN:
		return deleted ? "Create a new login with `" NAME " login token`."
			       : "Revoke the login with `" NAME " login revoke`.";
	case PB__OBJECT_KIND__SETTING:
		return created ? "Remove the setting with `" NAME " settings unset`."
			       : "`" NAME " history show` has the earlier value. Set it with `" NAME " settings set`.";
	case PB__OBJECT_KIND__ROTATION:
		return "Replaced keys never sign again. `" NAME " ca list` shows whether the rotation is finished.";
	case PB__OBJECT_KIND__ADOPTION:
		return "If another party has the agent's identity, run `" NAME " agent ban`.";
	case PB__OBJECT_KIND__AUTHORITY:
		return "`" NAME " ca rotate -foreign` revokes all foreign authorities, including the JWT keys of "
		       "nested servers. To revoke only CAs, add `-kind x509`.";
	default:
		return "Upgrade this program, which does not know this kind of object.";
	}
}

static bool is_same_group(const Pb__HistoryRecord *a, const Pb__HistoryRecord *b)
{
	return a->kind == b->kind && a->action == b->action;
}

static int by_group(const void *left, const void *right)
{
	const Pb__HistoryRecord *a = *(Pb__HistoryRecord *const *)left, *b = *(Pb__HistoryRecord *const *)right;

	if (!is_same_group(a, b))
		return a->kind != b->kind ? (int)a->kind - (int)b->kind : (int)a->action - (int)b->action;
	return (a->number > b->number) - (a->number < b->number);
}

/* Lists the records on standard error, with one line of advice for each group, and as a JSON member. Returns their
 * number. */
static size_t report_irreversible(const Pb__HistoryRecords *records, struct buf *json, struct arena *arena)
{
	const Pb__HistoryRecord **list = arena_alloc(arena, records->n_records * sizeof *list);
	size_t n = 0, in_group = 0, max = terminal_width(stderr) > 0 ? LISTED_EVENTS : SIZE_MAX;

	for (size_t i = 0; i < records->n_records; i++)
		if (!history_can_undo(records->records[i]->kind))
			list[n++] = records->records[i];
	qsort(list, n, sizeof *list, by_group);
	json_write(json, J_BEGIN_ARRAY("irreversible"));
	for (size_t i = 0; i < n; i++) {
		const char *kind = history_kind_name(list[i]->kind, 1), *name = list[i]->name;
		const char *action = history_action_name(list[i]->kind, list[i]->action);

		json_write_object(json, J_STR("kind", kind), J_STR("action", action), J_STR("name", name));
		if (in_group++ < max)
			terminal_say("Cannot be undone: %s %s %s", action, kind, printable(name));
		if (i + 1 < n && is_same_group(list[i], list[i + 1]))
			continue;
		if (in_group > max)
			terminal_say("... and %zu more", in_group - max);
		terminal_say("    %s", advice_for(list[i]->kind, list[i]->action));
		in_group = 0;
	}
	json_write(json, J_END_ARRAY);
	return n;
}

/* --- the command --- */

static void print_heading(const Pb__HistoryChange *change, const Pb__HistoryRecords *records, struct arena *arena)
{
	const Pb__HistoryChange *first = change != NULL ? change : records->changes[0];

	if (change != NULL)
		printf("Undo of change %" PRIu64 " (%s), ", change->number,
		       printable(history_change_text(change, arena)));
	else
		printf("Undo of %zu %s. The first is change %" PRIu64 ", ", records->n_changes,
		       cli_plural(records->n_changes, "change", "changes"), first->number);
	printf("made by %s at %s:\n", printable(first->by), history_time_local(first->time_ms, arena));
}

static const char *remedy_for(const struct plan *plan)
{
	const char *remedy = "";

	for (const struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++) {
		if (step->state != STEP_PROBLEM)
			continue;
		if (step->cause == PB__WRITE_PROBLEM__CAUSE__DENIED)
			return ": ask an administrator, or use a role that may write these objects";
		if (step->cause == PB__WRITE_PROBLEM__CAUSE__CHANGED)
			remedy = ", for example by undoing the later change";
	}
	return remedy;
}

static enum code refuse_conflicts(const struct plan *plan, struct err *err)
{
	size_t n = plan_count(plan, STEP_PROBLEM), others = plan_count(plan, STEP_PENDING);

	if (plan_refuse_problems(plan, err) == CODE_OK)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION, "%zu %s; nothing was changed. Resolve %s first%s", n,
		       cli_plural(n, "object has a conflict", "objects have conflicts"),
		       cli_plural(n, "the conflict", "the conflicts"),
		       others == 0 ? remedy_for(plan)
				   : arena_printf(plan->arena, ", or pass -skipConflicts to undo the other %zu %s",
						  others, cli_plural(others, "object", "objects")));
}

static enum code execute(struct cli *cli, const struct options *o, struct plan *plan, size_t irreversible,
			 const Pb__HistoryStatus *status, struct err *err)
{
	size_t undone = plan->unchanged + plan_count(plan, STEP_UNCHANGED);

	plan_print_skipped(plan);
	TRY(refuse_conflicts(plan, err));
	if (plan_count(plan, STEP_PENDING) == 0) {
		if (undone == 0 && irreversible + plan->n > 0)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "none of this can be undone; nothing was changed");
		return CODE_OK;
	}
	if (!status->recording)
		terminal_say("Warning: you cannot undo this undo, because changes are not being recorded: %s",
			     printable(status->reason));
	TRY(plan_warn_of_workloads(cli, plan, err));
	if (o->dry_run)
		return CODE_OK;
	TRY(plan_confirm(cli, plan, o->yes, err));
	return plan_write(cli, plan, err);
}

static void print_result(const struct plan *plan)
{
	if (plan_count(plan, STEP_PENDING) > 0)
		printf("Plan: %s. This was a dry run; nothing was changed.\n", plan_summary(plan));
	else if (plan_count(plan, STEP_WRITTEN) > 0)
		plan_print_result(stdout, plan);
	else
		puts("Nothing is left to undo.");
}

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	struct plan plan = { .arena = cli->arena };
	const Pb__HistoryChange *change;
	Pb__HistoryRecords *records;
	Pb__HistoryFilter filter;
	OWN_BUF members = { 0 };
	enum code rc;

	if ((o->since.kind != POINT_NONE) == (cli->rest.argc > 0))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected either the number of a change or -since; `" NAME
			       " history` lists the changes");
	TRY(history_selection_filter(&o->selection, cli->arena, &filter, err));
	if (cli->rest.argc > 0)
		TRY(history_change_argument(cli, &filter.change, err));
	set_default_note(cli, o, filter.change);
	TRY(BUSY(CLI_WAITING, fetch(cli, o, &filter, &change, &records, err)));
	if (records->n_records == 0) {
		history_explain_path(&filter);
		return err_set(err, CODE_NOT_FOUND, "no change matches; `" NAME " history` lists the changes");
	}
	TRY(BUSY("Checking the plan", undo_plan(cli, records, &plan, err)));
	if (o->skip_conflicts)
		TRY(plan_skip_problems(cli, &plan, err));
	TRY(withdrawal_plan(cli, &plan, err));
	if (o->since.kind != POINT_NONE) /* the command line does not show what it undoes */
		plan_add_risk(&plan, "This undoes all matching changes since that point.");
	json_write(&members, J_NUM("n_changes", change != NULL ? 1 : records->n_changes),
		   J_BEGIN_OBJECT("first_change"));
	history_change_json(&members, change ?: records->changes[0], cli->arena);
	json_write(&members, J_END_OBJECT);
	if (!cli_json(cli)) {
		print_heading(change, records, cli->arena);
		plan_print(stdout, &plan, o->yes || o->dry_run);
	}
	rc = execute(cli, o, &plan, report_irreversible(records, &members, cli->arena), records->status, err);
	json_write(&members, J_IF(rc != CODE_OK, J_STR("error", err->text)));
	if (cli_json(cli))
		plan_print_json(stdout, &plan, &members);
	else if (rc == CODE_OK)
		print_result(&plan);
	return rc == CODE_OK ? plan_flush_result(&plan, err) : rc;
}

static const struct flag flags[] = {
	CLI_CHANGE_FLAGS(struct options),
	HISTORY_OBJECT_FLAGS(struct options),
	HISTORY_CALLER_FLAG(struct options),
	FLAG_VALUE(struct options, since, "since", history_point_set,
		   "Undo all changes from this point on: " HISTORY_POINT_FORMS),
	FLAG_BOOL(struct options, dry_run, "dry-run", "Print and check the plan, but change nothing"),
	FLAG_BOOL(struct options, yes, "yes", "Do not ask for confirmation. Without a terminal, -since needs this"),
	FLAG_BOOL(struct options, skip_conflicts, "skipConflicts",
		  "Leave the objects with a conflict as they are, and undo the rest"),
	FLAG_END,
};

const struct cli_command cmd_history_undo = { { "history undo", flags, "[CHANGE]" }, sizeof(struct options), run };
