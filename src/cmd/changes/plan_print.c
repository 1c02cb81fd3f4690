/* SPDX-License-Identifier: Apache-2.0 */
/* A plan as text and as JSON. */
#include "cmd/changes/plan.h"

#include "base/string_list.h"
#include "base/sum.h"
#include "cli/print_json.h"
#include "cli/terminal.h"
#include "cmd/changes/field_diff.h"
#include "cmd/explain/deletion_warnings.h"
#include "cmd/explain/write_check.h"
#include "store/codec.h"
#include "store/object.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
	DETAILED_STEPS = 30, /* a longer plan has one line for each creation and deletion */
	TERMINAL_STEPS = 20, /* for entries, of each action, in a longer plan */
	LISTED_PROBLEMS = 50,
};

static const struct {
	const char *sign, *verb;
	enum terminal_style style;
} actions[PLAN_ACTIONS] = {
	[PLAN_CREATE] = { "+", "create", STYLE_GOOD },
	[PLAN_CHANGE] = { "~", "change", STYLE_WARNING },
	[PLAN_DELETE] = { "-", "delete", STYLE_BAD },
};

const char *plan_kind_name(Pb__ObjectKind kind)
{
	static const char *const names[] = {
		[PB__OBJECT_KIND__ENTRY] = "entry",   [PB__OBJECT_KIND__RELATIONSHIP] = "relationship",
		[PB__OBJECT_KIND__BUNDLE] = "bundle", [PB__OBJECT_KIND__AGENT] = "agent",
		[PB__OBJECT_KIND__ROLE] = "role",     [PB__OBJECT_KIND__MEMBER] = "member",
		[PB__OBJECT_KIND__LOGIN] = "login",   [PB__OBJECT_KIND__SETTING] = "setting",
	};

	return (size_t)kind < sizeof names / sizeof names[0] ? names[kind] : "object";
}

static bool is_planned(const struct plan_step *step)
{
	return step->state == STEP_PENDING || step->state == STEP_PROBLEM;
}

static bool is_written(const struct plan_step *step)
{
	return step->state == STEP_WRITTEN;
}

static size_t count_actions(const struct plan *plan, bool (*counts)(const struct plan_step *), size_t n[PLAN_ACTIONS])
{
	memset(n, 0, PLAN_ACTIONS * sizeof *n);
	for (size_t i = 0; i < plan->n; i++)
		n[plan_action(&plan->steps[i])] += counts(&plan->steps[i]);
	return n[PLAN_CREATE] + n[PLAN_CHANGE] + n[PLAN_DELETE];
}

static bool asks(const struct plan *plan, bool yes)
{
	return !yes && (terminal_can_ask() || plan->risk != NULL) && plan_count(plan, STEP_PENDING) > 0;
}

const char *plan_entry_rights(const Pb__Entry *entry, struct arena *arena)
{
	OWN_BUF list = { 0 };

	if (entry == NULL)
		return "";
	buf_printf(&list, "%s%s%s", entry->admin ? ", admin" : "", entry->downstream ? ", downstream" : "",
		   entry->store_svid ? ", store_svid" : "");
	for (size_t i = 0; i < entry->n_federates_with; i++)
		buf_printf(&list, ", trusts %s", printable(entry->federates_with[i]));
	return list.len == 0 ? "" : arena_printf(arena, " (%s)", buf_text(&list) + 2);
}

bool plan_step_grants(const struct plan_step *step, struct arena *arena)
{
	return step->after != NULL && (step->after->entry == NULL || *plan_entry_rights(step->after->entry, arena));
}

/* --- text --- */

void plan_print_step(FILE *out, const struct plan_step *step, bool details)
{
	OWN_STRUCT(arena) arena = arena_new();
	enum plan_action action = plan_action(step);
	const Pb__Entry *entry = (step->after != NULL ? step->after : step->before)->entry;
	struct field_diff *diffs = NULL;
	size_t n = 0;

	terminal_print(out, actions[action].style, actions[action].sign);
	fprintf(out, " %s %s", plan_kind_name(step->kind), printable(step->name));
	if (entry != NULL && entry->spiffe_id != NULL)
		fprintf(out, "  %s", printable(spiffe_id_text(entry->spiffe_id, arena)));
	fprintf(out, "%s\n", details && action != PLAN_CHANGE ? "" : plan_entry_rights(entry, arena));
	if (details || action == PLAN_CHANGE || (action == PLAN_CREATE && entry == NULL))
		n = field_diffs(step->kind, step->before, step->after, arena, &diffs);
	for (const struct field_diff *diff = diffs; n > 0; n--, diff++) {
		if (action == PLAN_CHANGE)
			fprintf(out, "    %s: %s -> %s\n", diff->name, diff->before, diff->after);
		else if (entry == NULL || strcmp(diff->name, "spiffe_id") != 0)
			fprintf(out, "    %s: %s\n", diff->name, action == PLAN_CREATE ? diff->after : diff->before);
	}
}

void plan_print(FILE *out, const struct plan *plan, bool yes)
{
	size_t n[PLAN_ACTIONS], shown[PLAN_ACTIONS] = { 0 }, hidden[PLAN_ACTIONS] = { 0 };
	bool details = count_actions(plan, is_planned, n) <= DETAILED_STEPS;
	bool shortens = !details && terminal_width(out) > 0, will_ask = asks(plan, yes);

	for (const struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++) {
		enum plan_action action = plan_action(step);

		if (!is_planned(step))
			continue;
		if (shortens && step->kind == PB__OBJECT_KIND__ENTRY && (!will_ask || action == PLAN_DELETE) &&
		    !plan_step_grants(step, plan->arena) && shown[action]++ >= TERMINAL_STEPS)
			hidden[action]++;
		else
			plan_print_step(out, step, details);
	}
	for (enum plan_action action = 0; action < PLAN_ACTIONS; action++)
		if (hidden[action] > 0)
			fprintf(out, "... and %zu more to %s\n", hidden[action], actions[action].verb);
	if (hidden[PLAN_CREATE] + hidden[PLAN_CHANGE] + hidden[PLAN_DELETE] > 0)
		fprintf(out, "To see all steps, send the output to a file or a pager.\n");
}

const char *plan_summary(const struct plan *plan)
{
	size_t n[PLAN_ACTIONS];

	count_actions(plan, is_planned, n);
	return arena_printf(plan->arena, "create %zu, change %zu, delete %zu", n[PLAN_CREATE], n[PLAN_CHANGE],
			    n[PLAN_DELETE]);
}

void plan_print_result(FILE *out, const struct plan *plan)
{
	size_t n[PLAN_ACTIONS], skipped = plan_count(plan, STEP_SKIPPED);

	count_actions(plan, is_written, n);
	fprintf(out, "Created %zu, changed %zu, deleted %zu, unchanged %zu", n[PLAN_CREATE], n[PLAN_CHANGE],
		n[PLAN_DELETE], plan->unchanged + plan_count(plan, STEP_UNCHANGED));
	if (skipped > 0)
		fprintf(out, ", skipped %zu", skipped);
	if (plan_count(plan, STEP_KEPT) > 0)
		fprintf(out, ", kept %zu", plan_count(plan, STEP_KEPT));
	if (plan->change != 0)
		fprintf(out, " (change %" PRIu64 ", revision %" PRIu64 ")", plan->change, plan->revision);
	else if (plan->revision != 0)
		fprintf(out, " (revision %" PRIu64 ")", plan->revision);
	fputc('\n', out);
}

static size_t list_problems(const struct plan *plan, enum step_state state, const char *prefix)
{
	size_t n = 0, max = terminal_width(stderr) == 0 ? SIZE_MAX : LISTED_PROBLEMS;

	for (const struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++)
		if (step->state == state && n++ < max)
			terminal_say("%s%s%s%s %s: %s", prefix, step->place != NULL ? printable(step->place) : "",
				     step->place != NULL ? ": " : "", plan_kind_name(step->kind), printable(step->name),
				     printable(step->problem));
	if (n > max)
		terminal_say("... and %zu more", n - max);
	return n;
}

enum code plan_refuse_problems(const struct plan *plan, struct err *err)
{
	size_t n = list_problems(plan, STEP_PROBLEM, "");

	if (n == 0)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION, "the plan has %zu %s; nothing was changed", n,
		       cli_plural(n, "problem", "problems"));
}

void plan_print_skipped(const struct plan *plan)
{
	list_problems(plan, STEP_SKIPPED, "Skipped: ");
	list_problems(plan, STEP_KEPT, "Kept: ");
}

static bool flush_output(void)
{
	return fflush(stdout) == 0 && !ferror(stdout);
}

enum code plan_confirm(struct cli *cli, const struct plan *plan, bool yes, struct err *err)
{
	const char *parts = "";

	if (!flush_output()) /* a log must have the plan even if the command is killed while it writes */
		return err_set(err, CODE_INTERNAL, "cannot print the plan: %s; nothing was changed", strerror(errno));
	if (!asks(plan, yes))
		return CODE_OK;
	if (terminal_can_ask() && (cli_json(cli) || terminal_width(stdout) == 0))
		plan_print(stderr, plan, yes); /* nobody should confirm a plan that went elsewhere */
	if (plan->parts > 1)
		parts = arena_printf(plan->arena, " It is written in %zu parts, and only each part is atomic.",
				     plan->parts);
	for (const struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++) {
		const Pb__Entry *entry = is_planned(step) && step->after != NULL ? step->after->entry : NULL;

		if (entry != NULL && (entry->admin || entry->downstream))
			terminal_say("Warning: the plan grants rights to %s%s",
				     spiffe_id_text(entry->spiffe_id, plan->arena),
				     plan_entry_rights(entry, plan->arena));
	}
	if (plan->risk != NULL)
		parts = arena_printf(plan->arena, "%s %s", parts, plan->risk);
	return cli_confirm(cli, arena_printf(plan->arena, "Plan: %s.%s", plan_summary(plan), parts), err);
}

enum code plan_flush_result(const struct plan *plan, struct err *err)
{
	if (plan_count(plan, STEP_WRITTEN) == 0 || flush_output())
		return CODE_OK;
	return err_set(err, CODE_INTERNAL, "the whole plan was written, but the result cannot be printed: %s",
		       strerror(errno));
}

/* --- JSON --- */

static void put_value(struct buf *out, const char *key, Pb__ObjectKind kind, const Pb__ObjectValue *value)
{
	OWN_BUF text = { 0 };

	if (object_message(kind, value) == NULL)
		return;
	print_json(&text, object_message(kind, value));
	json_write(out, J_RAW(key, buf_text(&text)));
}

void plan_step_json(struct buf *out, const struct plan_step *step)
{
	static const char *const states[] = {
		[STEP_PENDING] = "pending", [STEP_UNCHANGED] = "unchanged", [STEP_PROBLEM] = "problem",
		[STEP_SKIPPED] = "skipped", [STEP_KEPT] = "kept",           [STEP_WRITTEN] = "written",
	};
	OWN_STRUCT(arena) arena = arena_new();
	struct field_diff *diffs;

	json_write(out, J_BEGIN_OBJECT(NULL), J_STR("action", actions[plan_action(step)].verb),
		   J_STR("kind", plan_kind_name(step->kind)), J_STR("name", step->name), J_OPT("place", step->place),
		   J_STR("state", states[step->state]), J_OPT("problem", step->problem));
	if (plan_action(step) == PLAN_CHANGE) {
		size_t n = field_diffs(step->kind, step->before, step->after, arena, &diffs);

		json_write(out, J_BEGIN_ARRAY("fields"));
		for (size_t i = 0; i < n; i++)
			json_write(out, J_STR(NULL, diffs[i].name));
		json_write(out, J_END_ARRAY);
	}
	put_value(out, "before", step->kind, step->before);
	put_value(out, "after", step->kind, step->after);
	json_write(out, J_END_OBJECT);
}

static bool is_planned_or_written(const struct plan_step *step)
{
	return is_planned(step) || is_written(step);
}

void plan_print_json(FILE *out, const struct plan *plan, struct buf *members)
{
	OWN_BUF steps = { 0 };
	OWN_BUF head = { 0 };
	size_t n[PLAN_ACTIONS];

	for (size_t i = 0; i < plan->n; i++)
		if (plan->steps[i].state != STEP_UNCHANGED)
			plan_step_json(&steps, &plan->steps[i]);
	count_actions(plan, is_planned_or_written, n);
	if (members != NULL)
		buf_append(&head, members->data, members->len);
	json_write(&head, J_NUM("create", n[PLAN_CREATE]), J_NUM("change", n[PLAN_CHANGE]),
		   J_NUM("delete", n[PLAN_DELETE]),
		   J_NUM("unchanged", plan->unchanged + plan_count(plan, STEP_UNCHANGED)),
		   J_NUM("skipped", plan_count(plan, STEP_SKIPPED)), J_NUM("problems", plan_count(plan, STEP_PROBLEM)),
		   J_NUM("kept", plan_count(plan, STEP_KEPT)), J_NUM("written", plan_count(plan, STEP_WRITTEN)),
		   J_IF(plan->change != 0, J_NUM("history_change", plan->change)),
		   J_IF(plan->revision != 0, J_NUM("revision", plan->revision)));
	print_object(out, J_FROM(&head), J_ARRAY("steps", J_FROM(&steps)));
}

static const char *delivery_of(const Pb__Entry *entry, struct arena *arena)
{
	uint64_t selectors = 0;

	for (size_t i = 0; i < entry->n_selectors; i++)
		selectors += sum_add(0, entry->selectors[i]->value, strlen(entry->selectors[i]->value));
	return arena_printf(arena, "%s %s %" PRIx64, entry->spiffe_id->path, entry->parent_id->path, selectors);
}

/* An entry that only gets another entry ID, as with -adopt, stays with its workloads. */
static void warn_of_deletions(struct cli *cli, const struct plan *plan)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct strings created = { 0 }, deleted = { 0 };

	for (const struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++)
		if (step->state == STEP_PENDING && step->kind == PB__OBJECT_KIND__ENTRY && step->before == NULL)
			ARENA_PUSH(arena, created.items, created.n, delivery_of(step->after->entry, arena));
	created.n = strings_sort_unique(created.items, created.n);
	for (const struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++)
		if (step->state == STEP_PENDING && step->kind == PB__OBJECT_KIND__ENTRY && step->after == NULL &&
		    !strings_sorted_have(created.items, created.n, delivery_of(step->before->entry, arena)))
			ARENA_PUSH(arena, deleted.items, deleted.n, step->name);
	deletion_warn_entries(cli, deleted.items, deleted.n);
}

enum code plan_warn_of_workloads(struct cli *cli, struct plan *plan, struct err *err)
{
	struct entry_write *writes = arena_alloc(cli->arena, plan->n * sizeof *writes);
	OWN_WRITE_CHECK check = { cli };
	const char *risk;
	size_t n = 0;

	warn_of_deletions(cli, plan);
	for (const struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++)
		if (step->state == STEP_PENDING && step->kind == PB__OBJECT_KIND__ENTRY)
			writes[n++] = (struct entry_write){ step->name, object_message(step->kind, step->after),
							    step->before == NULL };
	TRY(write_check_run(&check, writes, n, CHECK_ALL, err));
	for (size_t i = 0; i < n; i++)
		write_check_report(&check, &writes[i]);
	risk = write_check_risk(&check);
	if (risk != NULL)
		plan_add_risk(plan, risk);
	return CODE_OK;
}
