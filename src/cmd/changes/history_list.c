/* SPDX-License-Identifier: Apache-2.0 */
/* `history`: lists the changes, or follows them. Advice goes to standard error, so that pipes get only the table. */
#include "base/clock.h"
#include "base/gotext.h"
#include "cli/client.h"
#include "cli/interrupt.h"
#include "cli/reach.h"
#include "cli/table.h"
#include "cmd/changes/history_options.h"
#include "cmd/commands.h"
#include "cmd/history_client.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define HEADERS "CHANGE", "TIME", "BY", "WHAT", "NOTE"

enum { COLUMNS = 5, DEFAULT_LIMIT = 30, POLL_MS = 500 };
enum { POLL_GAP_MS = 2000 };    /* after a longer pause, the cluster may have been rebuilt */
enum { FOLLOW_CALL_MS = 5000 }; /* replaces the default -timeout, so that a hung server does not delay the output */

struct options {
	struct cli_flags cli;
	struct history_selection selection;
	struct history_point since;
	int64_t limit;
	bool deleted, follow;
};

static void warn_unless_recording(const Pb__HistoryStatus *status)
{
	if (!status->recording)
		terminal_say("Warning: changes are not being recorded: %s", printable(status->reason));
}

struct line {
	const char *cells[COLUMNS];
};

static struct line line_of(const Pb__HistoryChange *change, bool has_grown, struct arena *arena)
{
	return (struct line){ { arena_printf(arena, "%" PRIu64, change->number),
				history_time_local(change->time_ms, arena), change->by,
				arena_printf(arena, "%s%s", history_change_text(change, arena),
					     has_grown ? " in all" : ""),
				change->note[0] != '\0' ? change->note : "-" } };
}

/* --- the list --- */

static void print_table(const Pb__HistoryChanges *list, struct arena *arena)
{
	OWN_STRUCT(text_table) table = TABLE_NEW(HEADERS);

	for (size_t i = 0; i < list->n_changes; i++) {
		struct line line = line_of(list->changes[i], false, arena);

		for (size_t column = 0; column < COLUMNS; column++)
			table_cell(table, line.cells[column]);
	}
	table_print(table, stdout);
}

static void print_json(const Pb__HistoryChanges *list, bool more, struct arena *arena)
{
	const Pb__HistoryStatus *status = list->status;
	OWN_BUF changes = { 0 };

	for (size_t i = 0; i < list->n_changes; i++) {
		json_write(&changes, J_BEGIN_OBJECT(NULL));
		history_change_json(&changes, list->changes[i], arena);
		json_write(&changes, J_END_OBJECT);
	}
	print_object(
		stdout, J_ARRAY("changes", J_FROM(&changes)), J_BOOL("more", more),
		J_BOOL("recording", status->recording), J_OPT("reason", status->reason),
		J_IF(status->recording, J_STR("complete_from", history_time_exact(status->complete_from_ms, arena))));
}

static void print_list(struct cli *cli, const Pb__HistoryChanges *list, bool more)
{
	const Pb__HistoryStatus *status = list->status;

	if (cli_json(cli)) {
		print_json(list, more, cli->arena);
	} else if (list->n_changes > 0) {
		print_table(list, cli->arena);
		if (more)
			terminal_say("\nThese are the latest %zu changes. Pass -limit 0 to list all.", list->n_changes);
		terminal_say("\nTo inspect a change:             " NAME " history show CHANGE\n"
			     "To undo a change:                " NAME " history undo CHANGE\n"
			     "To undo it and all later ones:   " NAME " history undo -since CHANGE");
	} else {
		puts("No changes found");
		if (status->recording)
			terminal_say("The history is complete from %s.",
				     history_time_local(status->complete_from_ms, cli->arena));
	}
	warn_unless_recording(status);
}

/* --- -follow --- */

struct follower {
	Pb__HistoryFilter filter;
	uint64_t first_record;             /* of -since, or 0 */
	uint64_t last_record, last_change; /* that a poll has covered */
	uint64_t verified_record;          /* up to here, the server has no record that find_reused has not seen */
	int64_t newest_ms;                 /* no printed change is newer */
	int widths[COLUMNS - 1];           /* cli/table.h needs all rows in advance */
	bool recording;
};

static void widen(struct follower *f, struct line line)
{
	for (size_t i = 0; i < COLUMNS - 1; i++) {
		int width = (int)strlen(printable(line.cells[i]));

		f->widths[i] = width > f->widths[i] ? width : f->widths[i];
	}
}

static void print_cells(struct follower *f, struct line line)
{
	widen(f, line);
	for (size_t i = 0; i < COLUMNS - 1; i++)
		printf("%-*s  ", f->widths[i], printable(line.cells[i]));
	puts(printable(line.cells[COLUMNS - 1]));
}

static void print_header(struct follower *f, const Pb__HistoryChanges *first, struct arena *arena)
{
	f->widths[1] = (int)strlen(history_time_local(first->status->now_ms, arena));
	for (size_t i = 0; i < first->n_changes; i++)
		widen(f, line_of(first->changes[i], false, arena));
	print_cells(f, (struct line){ { HEADERS } });
}

static void print_line(struct cli *cli, struct follower *f, const Pb__HistoryChange *change, bool has_grown,
		       struct arena *arena)
{
	OWN_BUF members = { 0 };

	if (!cli_json(cli)) {
		print_cells(f, line_of(change, has_grown, arena));
		return;
	}
	history_change_json(&members, change, arena);
	print_object(stdout, J_FROM(&members));
}

/* Prints the changes oldest first, and moves the cursor behind them. */
static enum code advance(struct cli *cli, struct follower *f, const Pb__HistoryChanges *list, struct arena *arena,
			 struct err *err)
{
	uint64_t printed = f->last_change;

	for (size_t i = list->n_changes; i-- > 0;) {
		print_line(cli, f, list->changes[i], list->changes[i]->number <= printed, arena);
		if (list->changes[i]->number > f->last_change)
			f->last_change = list->changes[i]->number;
		if (list->changes[i]->time_ms > f->newest_ms)
			f->newest_ms = list->changes[i]->time_ms;
	}
	if (list->status->last_record > f->last_record) /* after a failover, the node may be behind */
		f->last_record = list->status->last_record;
	f->verified_record = list->status->last_record;
	if (f->recording)
		warn_unless_recording(list->status);
	f->recording = list->status->recording;
	if (fflush(stdout) != 0 || ferror(stdout) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "write", "/dev/stdout");
	return CODE_OK;
}

/* A change that has grown since the last poll gets the counts of all its records. */
static enum code add_earlier_records(struct cli *cli, const struct follower *f, Pb__HistoryChange **change,
				     struct err *err)
{
	Pb__HistoryChangesRequest request = PB__HISTORY_CHANGES_REQUEST__INIT;
	Pb__HistoryFilter filter = f->filter;
	Pb__HistoryChanges *whole;

	filter.change = (*change)->number;
	request.filter = &filter;
	request.after_record = f->first_record;
	TRY(history_fetch_changes(cli, &request, &whole, err));
	if (whole->n_changes > 0)
		*change = whole->changes[0];
	return CODE_OK;
}

/* A cluster that was rebuilt from a backup, or recovered from a node that was behind, uses numbers again. Such a
 * change lies before the cursor, but is newer than all printed changes. *out is the oldest one, or NULL. */
static enum code find_reused(struct cli *cli, const struct follower *f, const Pb__HistoryChange **out, struct err *err)
{
	Pb__HistoryChangesRequest request = PB__HISTORY_CHANGES_REQUEST__INIT;
	Pb__HistoryFilter filter = f->filter;
	Pb__HistoryChanges *newer;

	filter.since_ms = f->newest_ms + 1;
	request.filter = &filter;
	request.after_record = f->verified_record;
	TRY(history_fetch_changes(cli, &request, &newer, err));
	for (size_t i = 0; i < newer->n_changes; i++)
		if (newer->changes[i]->time_ms > f->newest_ms && newer->changes[i]->first_record <= f->last_record)
			*out = newer->changes[i];
	return CODE_OK;
}

/* `polled_ms` is the time of the previous poll, or 0 if that poll failed. */
static enum code fetch_new_changes(struct cli *cli, struct follower *f, int64_t polled_ms, Pb__HistoryChanges **out,
				   struct err *err)
{
	Pb__HistoryChangesRequest request = PB__HISTORY_CHANGES_REQUEST__INIT;
	const Pb__HistoryChange *reused = NULL;

	request.filter = &f->filter;
	request.after_record = f->last_record;
	TRY(history_fetch_changes(cli, &request, out, err));
	if (clock_boot_ms() - polled_ms > POLL_GAP_MS || (*out)->status->last_record < f->verified_record)
		f->verified_record = 0;
	if (f->verified_record < f->last_record)
		TRY(find_reused(cli, f, &reused, err));
	if (reused != NULL) {
		terminal_say("Note: the cluster was rebuilt or recovered, so the numbers from %" PRIu64
			     " on are used again",
			     reused->number);
		f->first_record = 0;
		f->last_change = reused->number - 1;
		request.after_record = f->last_record = reused->first_record - 1;
		TRY(history_fetch_changes(cli, &request, out, err));
	}
	for (size_t i = 0; i < (*out)->n_changes; i++)
		if ((*out)->changes[i]->number <= f->last_change)
			TRY(add_earlier_records(cli, f, &(*out)->changes[i], err));
	return CODE_OK;
}

static enum code follow(struct cli *cli, const Pb__HistoryChangesRequest *request, const Pb__HistoryChanges *first,
			struct err *err)
{
	struct follower f = { *request->filter, request->after_record, .newest_ms = first->status->now_ms,
			      .widths = { 0, 0, 12, 24 }, .recording = true };
	int64_t polled_ms = clock_boot_ms();
	struct reach *reach;
	bool is_failing = false;

	TRY(cli_reach(cli, &reach, err));
	if (cli->flags->timeout_ns == CLI_TIMEOUT_NS)
		reach_set_timeout(reach, FOLLOW_CALL_MS);
	if (!cli_json(cli))
		print_header(&f, first, cli->arena);
	TRY(advance(cli, &f, first, cli->arena, err));
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__HistoryChanges *changes;
		enum code rc;

		interrupt_sleep(POLL_MS);
		cli->replies = arena;
		rc = fetch_new_changes(cli, &f, is_failing ? 0 : polled_ms, &changes, err);
		polled_ms = clock_boot_ms();
		cli->replies = NULL;
		if (rc == CODE_PERMISSION_DENIED || rc == CODE_UNAUTHENTICATED)
			return rc;
		if (rc != CODE_OK && !is_failing)
			terminal_say("Warning: %s; trying again", err->text);
		if (rc == CODE_OK && is_failing)
			terminal_say("A server answers again.");
		is_failing = rc != CODE_OK;
		if (is_failing)
			client_close(TAKE(cli->client));
		else
			TRY(advance(cli, &f, changes, arena, err));
	}
}

/* --- the command --- */

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	const struct options *o = options;
	Pb__HistoryChangesRequest request = PB__HISTORY_CHANGES_REQUEST__INIT;
	struct history_position since = { 0 };
	const Pb__HistoryStatus *status;
	Pb__HistoryChanges *list;
	Pb__HistoryFilter filter;
	bool more;

	if (o->limit < 0 || o->limit >= UINT32_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-limit must be a number of changes, or 0 for all");
	TRY(history_selection_filter(&o->selection, cli->arena, &filter, err));
	if (o->since.kind != POINT_NONE) {
		TRY(history_fetch_status(cli, &status, err));
		TRY(history_point_resolve(cli, &o->since, PERIOD_START, status, &since, err));
	}
	filter.since_ms = since.time_ms;
	filter.only_deletions = o->deleted;
	request.filter = &filter;
	request.after_record = since.record;
	request.limit = o->limit > 0 ? (uint32_t)o->limit + 1 : 0;
	TRY(BUSY(CLI_WAITING, history_fetch_changes(cli, &request, &list, err)));
	more = o->limit > 0 && list->n_changes > (size_t)o->limit;
	if (more)
		list->n_changes = (size_t)o->limit;
	if (o->follow)
		return follow(cli, &request, list, err);
	print_list(cli, list, more);
	if (list->n_changes == 0)
		history_explain_path(&filter);
	return CODE_OK;
}

static const struct flag flags[] = {
	CLI_FLAGS(struct options),
	HISTORY_OBJECT_FLAGS(struct options),
	HISTORY_CALLER_FLAG(struct options),
	FLAG_VALUE(struct options, since, "since", history_point_set, "Start of the period: " HISTORY_POINT_FORMS),
	FLAG_BOOL(struct options, deleted, "deleted", "Only deletions"),
	FLAG_INT(struct options, limit, "limit", DEFAULT_LIMIT, "List at most this many changes, or with 0 all"),
	FLAG_BOOL(struct options, follow, "follow", "List the oldest change first, and keep printing new changes"),
	FLAG_END,
};

const struct cli_command cmd_history = {
	{ "history", flags, "[SPIFFE_ID]", .argument = "spiffeID", .only_reads = true }, sizeof(struct options), run
};
