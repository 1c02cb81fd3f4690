/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.CheckEntries for writes that a command is about to make. The request may hold anything, because the writes
 * themselves report what is invalid. A stored entry that the caller's roles hide counts as absent. */
#include "api/auth/auth_role.h"
#include "api/checks/checks.h"
#include "api/checks/stored_entries.h"
#include "api/handlers/svc.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/rand.h"
#include "base/string_list.h"
#include "base/sum.h"
#include "base/task.h"
#include "server/server.h"

enum { CONFIRM_MS = 1000, PROBLEMS_MS = 3000, TEXTS_MAX = 1 << 20 };

struct plan_check {
	struct checker *checker;
	struct planned_write *writes; /* without those that will fail */
	size_t n;
	size_t text_bytes;
	Pb__EntryFindings *out;
};

/* --- the plan --- */

static bool has_ids(const Pb__Entry *entry)
{
	return entry->spiffe_id != NULL && entry->parent_id != NULL;
}

static void plan_entry(struct checker *checker, Pb__Entry *entry)
{
	struct strings *parents = &checker->planned_parents;

	selectors_sort(entry->selectors, entry->n_selectors);
	ARENA_PUSH(checker->arena, checker->plan.entries, checker->plan.n, entry);
	ARENA_PUSH(checker->arena, parents->items, parents->n, spiffe_id_text(entry->parent_id, checker->arena));
}

/* An entry keeps its age when it is changed, and a new entry is the newest. */
static enum code read_write(struct plan_check *check, const Pb__EntryWrite *in, uint32_t index)
{
	struct planned_write write = { index, in->id, .after = in->entry, .age = entry_age(INT32_MAX, index) };
	struct strings *replaced = &check->checker->plan.replaced, *parents = &check->checker->planned_parents;
	struct call *call = check->checker->call;
	OWN_STRUCT(view) view = NULL;
	uint32_t number;
	char id[37];

	TRY(pause_if_due(call));
	TRY(call_view(call, &view));
	TRY(view_numbered_entry(view, in->id, call->arena, &write.before, &number, call->err));
	TRY(view_entry_for_roles(view, call->caller->roles, write.before, call->arena, &write.before, call->err));
	if (write.after == NULL ? write.before == NULL
				: !has_ids(write.after) || (in->is_creation && write.before != NULL))
		return CODE_OK;
	if (write.before != NULL) {
		write.age = entry_age(write.before->created_at, number);
		ARENA_PUSH(call->arena, replaced->items, replaced->n, write.id);
	}
	if (write.id[0] == '\0') { /* a generated ID begins with the time, so this one sorts like the real one */
		rand_uuid7(id);
		write.id = arena_strdup(call->arena, id);
	}
	if (write.after != NULL) {
		write.after->id = write.id;
		plan_entry(check->checker, write.after);
	}
	if (write.after != NULL && in->is_parent)
		ARENA_PUSH(call->arena, parents->items, parents->n,
			   spiffe_id_text(write.after->spiffe_id, call->arena));
	ARENA_PUSH(call->arena, check->writes, check->n, write);
	return CODE_OK;
}

static enum code read_plan(struct plan_check *check, const Pb__CheckEntriesRequest *in)
{
	struct checker *checker = check->checker;
	struct strings *replaced = &checker->plan.replaced, *parents = &checker->planned_parents;

	for (size_t i = 0; i < in->n_writes; i++)
		TRY(read_write(check, in->writes[i], (uint32_t)i));
	for (size_t i = 0; i < in->n_parents; i++)
		if (has_ids(in->parents[i]))
			plan_entry(checker, in->parents[i]);
	for (size_t i = 0; i < in->n_replaced; i++)
		ARENA_PUSH(checker->arena, replaced->items, replaced->n, in->replaced[i]);
	entry_plan_sort(&checker->plan);
	parents->n = strings_sort_unique(parents->items, parents->n);
	return CODE_OK;
}

/* --- the findings --- */

static void warn(struct plan_check *check, const struct planned_write *write, Pb__EntryWarning__Kind kind,
		 const char *cause, const char *text)
{
	struct arena *arena = check->checker->arena;
	Pb__EntryWarning *warning = pb_new(&pb__entry_warning__descriptor, arena);

	check->text_bytes += strlen(text);
	warning->index = write->index;
	warning->kind = kind;
	warning->cause = sum_add(0, cause, strlen(cause));
	warning->text = check->text_bytes < TEXTS_MAX ? text : "";
	ARENA_PUSH(arena, check->out->warnings, check->out->n_warnings, warning);
}

static const char *template_text(const char *path, const char *template, struct arena *arena)
{
	return arena_printf(
		arena,
		"while %s has no entry, the issuer's path %s gives that ID to every token that fits, also to "
		"pull requests. To block an ID, keep an entry that matches no token.",
		path, template);
}

static enum code check_template(struct plan_check *check, const struct planned_write *write)
{
	const char *path = write->before != NULL ? write->before->spiffe_id->path : NULL;
	const char *template = path != NULL ? explain_template_of(check->checker, path) : NULL;
	struct call *call = check->checker->call;
	OWN_STRUCT(view) view = NULL;
	struct entry_filter same_id = { 0 };
	Pb__CoveredEntry *covered;

	if (template == NULL || (write->after != NULL && strcmp(write->after->spiffe_id->path, path) == 0))
		return CODE_OK;
	covered = pb_new(&pb__covered_entry__descriptor, call->arena);
	covered->index = write->index;
	covered->path = path;
	covered->warning = template_text(path, template, call->arena);
	ARENA_PUSH(call->arena, check->out->covered, check->out->n_covered, covered);
	same_id.spiffe_id = spiffe_id_text(write->before->spiffe_id, call->arena);
	TRY(pause_if_due(call));
	TRY(call_view(call, &view));
	return view_entry_count(view, &same_id, &covered->n_entries, call->err);
}

static void warn_of_step(struct plan_check *check, const struct planned_write *write, const struct explain_step *step,
			 const char *effect)
{
	struct arena *arena = check->checker->arena;

	if (step != NULL)
		warn(check, write, PB__ENTRY_WARNING__KIND__PROBLEM, step->finding,
		     arena_printf(arena, "%s %s: %s", write->after->spiffe_id->path,
				  step->link == LINK_BROKEN ? "cannot be issued" : effect, step_text(step, arena)));
}

static enum code warn_of_problems(struct plan_check *check, const struct planned_write *write,
				  const struct checked_entry *checked)
{
	const char *path = write->after->spiffe_id->path, *template = explain_template_of(check->checker, path);
	const char *lifetime = explain_lifetime(check->checker, write->after);
	struct explain_step problem;

	TRY(find_problem(check->checker, &(struct checked_entry){ checked->entry }, &problem));
	if (template != NULL)
		warn(check, write, PB__ENTRY_WARNING__KIND__TEMPLATE, template,
		     template_text(path, template, check->checker->arena));
	if (problem.link == LINK_BROKEN || problem.link == LINK_NOTE)
		warn_of_step(check, write, &problem, "may not be issued");
	warn_of_step(check, write, checked->dns_clash, "clashes");
	warn_of_step(check, write, checked->hint_clash, "clashes");
	if (lifetime != NULL)
		warn_of_step(check, write, &(struct explain_step){ LINK_NOTE, .finding = lifetime },
			     "gets shorter SVIDs");
	return CODE_OK;
}

static enum code find_problems(struct plan_check *check)
{
	struct checked_entry *checked = arena_alloc(check->checker->arena, check->n * sizeof *checked), *next = checked;
	int64_t deadline_ms = clock_mono_ms() + PROBLEMS_MS;
	size_t n = 0;

	for (size_t i = 0; i < check->n; i++)
		if (check->writes[i].after != NULL)
			checked[n++] = (struct checked_entry){ check->writes[i].after, check->writes[i].age };
	TRY(find_dns_clashes(check->checker, checked, n));
	TRY(find_hint_clashes(check->checker, checked, n));
	for (size_t i = 0; i < check->n; i++) {
		if (check->writes[i].after == NULL)
			continue;
		TRY(pause_if_due(check->checker->call));
		if (next > checked && clock_mono_ms() > deadline_ms)
			check->out->n_unchecked++;
		else
			TRY(warn_of_problems(check, &check->writes[i], next++));
	}
	return CODE_OK;
}

/* A parent may have been created a moment ago, at another node. But without a leader the write will wait and fail, so
 * this check must not wait as well. */
static void catch_up(struct call *call)
{
	int64_t former_ms = task_limit(clock_sooner(call->deadline_ms, CONFIRM_MS));

	if (availability_has_leader(call->server))
		call_confirm(call, NULL);
	task_limit(former_ms);
}

enum code cluster_check_entries(struct call *call, const void *request, void *reply)
{
	const Pb__CheckEntriesRequest *in = request;
	OWN_CHECKER checker = checker_new(call, call->arena);
	struct plan_check check = { &checker, .out = reply };

	if (in->stored)
		return check_stored_page(call, in->page, &check.out->stored);
	if (in->n_writes > PB__CHECK_LIMIT__WRITES_MAX)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "send at most %d writes", PB__CHECK_LIMIT__WRITES_MAX);
	if (in->n_writes > 0) {
		catch_up(call);
		TRY(auth_role_again(call));
		checker.roles = call->caller->roles;
	}
	TRY(read_plan(&check, in));
	check.out->has_templates = explain_has_templates(&checker);
	for (size_t i = 0; i < check.n; i++)
		TRY(check_template(&check, &check.writes[i]));
	if (in->find_default_changes)
		TRY(find_default_changes(&checker, check.writes, check.n, check.out));
	return in->find_problems ? find_problems(&check) : CODE_OK;
}
