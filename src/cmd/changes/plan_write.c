/* SPDX-License-Identifier: Apache-2.0 */
/* Checks and writes a plan with Cluster.CompareAndSet. The dry run of a part sees the stored state, without the earlier
 * parts. So plan_check discounts the problems that those parts resolve, and itself finds those that they cause. */
#include "cmd/changes/plan_write.h"

#include "base/limits.h"
#include "cli/interrupt.h"
#include "cli/listing.h"
#include "cli/terminal.h"
#include "cmd/changes/plan_order.h"
#include "proto/pb.h"
#include "store/object.h"

#include "entry.pb-c.h"

#include <stdlib.h>
#include <string.h>

enum {
	PART_BYTES = LIMIT_COMMAND - (16 << 10), /* the server adds the caller, the note and the request ID */
	WRITE_OVERHEAD = 4,                      /* its tag and length in the request */
	WRITE_MIN = 16,                          /* a request may have 65,536 writes */
	PAGE = 500,
	EXIT_UNKNOWN_OUTCOME = 2,
};

static Pb__ObjectWrite write_of(const struct plan_step *step)
{
	Pb__ObjectWrite write = PB__OBJECT_WRITE__INIT;

	write.kind = step->kind;
	write.name = step->name;
	write.expected = step->expected;
	write.value = (Pb__ObjectValue *)step->after;
	write.record = step->record;
	return write;
}

static size_t write_size(const struct plan_step *step)
{
	Pb__ObjectWrite write = write_of(step);
	size_t size = protobuf_c_message_get_packed_size(&write.base) + WRITE_OVERHEAD;

	return size > WRITE_MIN ? size : WRITE_MIN;
}

struct part {
	const struct ordered_step *steps;
	size_t n;
};

static size_t split(const struct plan_order *order, struct arena *arena, struct part **parts)
{
	size_t n = 0;

	*parts = NULL;
	for (size_t from = 0, end; from < order->n; from = end) {
		end = plan_part_end(order, from, write_size, PART_BYTES);
		*parts = arena_grow(arena, *parts, n, sizeof **parts);
		(*parts)[n++] = (struct part){ order->steps + from, end - from };
	}
	return n;
}

static Pb__CompareAndSetRequest *request_of(const struct plan *plan, struct part part, struct arena *arena)
{
	Pb__CompareAndSetRequest *request = pb_new(&pb__compare_and_set_request__descriptor, arena);

	request->n_writes = part.n;
	request->writes = arena_alloc(arena, part.n * sizeof *request->writes);
	for (size_t i = 0; i < part.n; i++) {
		Pb__ObjectWrite write = write_of(part.steps[i].step);

		request->writes[i] = arena_memdup(arena, &write, sizeof write);
	}
	if (plan->set != NULL) {
		request->set = plan->set;
		request->planned_at = plan->planned_at;
	}
	return request;
}

enum code plan_begin(struct cli *cli, struct plan *plan, struct err *err)
{
	Pb__CompareAndSetRequest request = PB__COMPARE_AND_SET_REQUEST__INIT;
	Pb__CompareAndSetResult *result;

	request.dry_run = true;
	TRY(cli_call(cli, RPC(CompareAndSet, &request, &result), err));
	plan->planned_at = result->revision;
	if (result->trust_domain[0] != '\0') /* saves a call */
		cli->trust_domain = arena_strdup(cli->arena, result->trust_domain);
	return CODE_OK;
}

/* --- checking --- */

struct check {
	struct cli *cli;
	struct plan *plan;
	struct arena *arena;
	struct plan_order order;
	struct ordered_step **by_name; /* the steps of `order`, by kind and name */
};

static int by_name(const void *left, const void *right)
{
	const struct plan_step *a = (*(struct ordered_step *const *)left)->step;
	const struct plan_step *b = (*(struct ordered_step *const *)right)->step;

	return a->kind != b->kind ? (int)a->kind - (int)b->kind : strcmp(a->name, b->name);
}

static void index_by_name(struct check *c)
{
	c->by_name = arena_alloc(c->arena, c->order.n * sizeof *c->by_name);
	for (size_t i = 0; i < c->order.n; i++)
		c->by_name[i] = &c->order.steps[i];
	qsort(c->by_name, c->order.n, sizeof *c->by_name, by_name);
}

/* The step that changes this object and comes before `limit`, or NULL. */
static const struct plan_step *earlier_step(const struct check *c, Pb__ObjectKind kind, const char *name,
					    const struct ordered_step *limit)
{
	struct ordered_step key = { &(struct plan_step){ .kind = kind, .name = name } }, *pointer = &key;
	struct ordered_step **found = bsearch(&pointer, c->by_name, c->order.n, sizeof *c->by_name, by_name);

	return found != NULL && *found < limit && (*found)->step->state != STEP_UNCHANGED ? (*found)->step : NULL;
}

/* A problem names only one missing bundle. So the dry run must not see the bundles that earlier parts create. */
static void omit_new_bundles(const struct check *c, struct part part, Pb__ObjectWrite *write, struct arena *arena)
{
	const Pb__Entry *entry = object_message(PB__OBJECT_KIND__ENTRY, write->value);
	Pb__Entry *copy;

	if (entry == NULL || entry->n_federates_with == 0)
		return;
	copy = arena_memdup(arena, entry, sizeof *entry);
	copy->federates_with = arena_alloc(arena, entry->n_federates_with * sizeof *copy->federates_with);
	copy->n_federates_with = 0;
	for (size_t i = 0; i < entry->n_federates_with; i++) {
		const struct plan_step *step =
			earlier_step(c, PB__OBJECT_KIND__BUNDLE, entry->federates_with[i], part.steps);

		if (step == NULL || plan_action(step) != PLAN_CREATE)
			copy->federates_with[copy->n_federates_with++] = entry->federates_with[i];
	}
	if (copy->n_federates_with < entry->n_federates_with)
		write->value = object_value(PB__OBJECT_KIND__ENTRY, copy, arena);
}

static bool federates_with(const Pb__ObjectValue *value, const char *td)
{
	for (size_t i = 0; value != NULL && value->entry != NULL && i < value->entry->n_federates_with; i++)
		if (strcmp(value->entry->federates_with[i], td) == 0)
			return true;
	return false;
}

static void bundle_in_use(const struct check *c, struct plan_step *step, const char *entry_id)
{
	plan_set_problem(step, PB__WRITE_PROBLEM__CAUSE__BUNDLE_IN_USE, arena_strdup(c->plan->arena, entry_id),
			 arena_printf(c->plan->arena, "entry '%s' federates with this trust domain", entry_id));
}

/* A problem names only one entry that uses the bundle, so this function reads all of them. */
static enum code check_stored_users(const struct check *c, const struct ordered_step *at, struct err *err)
{
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__FederatesWithMatch match = PB__FEDERATES_WITH_MATCH__INIT;
	Pb__EntryMask only_id = PB__ENTRY_MASK__INIT;
	Pb__ListEntriesResponse *page;
	struct list_reader list = { c->cli, RPC(ListEntries, &request, &page) };

	match.match = PB__FEDERATES_WITH_MATCH__MATCH_BEHAVIOR__MATCH_ANY;
	match.trust_domains = &at->step->name;
	match.n_trust_domains = 1;
	filter.by_federates_with = &match;
	request.filter = &filter;
	request.output_mask = &only_id;
	request.page_size = PAGE;
	while (at->step->state == STEP_PENDING && listing_next(&list, err))
		if (earlier_step(c, PB__OBJECT_KIND__ENTRY, page->entries[list.index]->id, at) == NULL)
			bundle_in_use(c, at->step, page->entries[list.index]->id);
	return listing_end(&list);
}

static void take_problem(struct plan_step *step, const Pb__WriteProblem *problem, struct arena *arena)
{
	plan_set_problem(step, problem->cause, arena_strdup(arena, problem->other),
			 problem->text[0] != '\0' ? arena_strdup(arena, problem->text)
						  : "it conflicts with the current state");
}

static enum code note_problem(const struct check *c, struct part part, const Pb__WriteProblem *problem, struct err *err)
{
	const struct ordered_step *at = &part.steps[problem->index];
	const struct plan_step *other = earlier_step(c, PB__OBJECT_KIND__ENTRY, problem->other, part.steps);

	/* A caller with a role is not told which entry uses the bundle. */
	if (problem->cause == PB__WRITE_PROBLEM__CAUSE__BUNDLE_IN_USE &&
	    (other != NULL || (problem->other[0] == '\0' && part.steps > c->order.steps)))
		return check_stored_users(c, at, err);
	if (other != NULL && problem->cause == PB__WRITE_PROBLEM__CAUSE__SIMILAR && at->step->after != NULL &&
	    (other->after == NULL || !entries_are_similar(other->after->entry, at->step->after->entry)))
		return CODE_OK;
	take_problem(at->step, problem, c->plan->arena);
	return CODE_OK;
}

static enum code check_part(const struct check *c, struct part part, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__CompareAndSetRequest *request = request_of(c->plan, part, arena);
	Pb__CompareAndSetResult *result;

	request->dry_run = true;
	for (size_t i = 0; i < part.n; i++)
		omit_new_bundles(c, part, request->writes[i], arena);
	TRY(cli_call(c->cli, RPC(CompareAndSet, request, &result), err));
	for (size_t i = 0; i < result->n_unchanged; i++) {
		size_t index = result->unchanged[i];

		/* An entry may differ only by an omitted bundle. */
		if (index < part.n && request->writes[index]->value == part.steps[index].step->after)
			part.steps[index].step->state = STEP_UNCHANGED;
	}
	for (size_t i = 0; i < result->n_problems; i++)
		if (result->problems[i]->index < part.n)
			TRY(note_problem(c, part, result->problems[i], err));
	return CODE_OK;
}

/* Finds the problems between steps of different parts. */
static void check_between_parts(const struct check *c)
{
	const struct ordered_step *end = c->order.steps + c->order.n;
	struct similar_index written = { 0 };

	for (const struct ordered_step *at = c->order.steps; at < end; at++)
		if (at->step->kind == PB__OBJECT_KIND__ENTRY && at->step->after != NULL)
			similar_add(&written, at->step->after->entry, at->step, c->arena);
	similar_sort(&written);
	for (const struct ordered_step *at = c->order.steps; at < end; at++) {
		struct plan_step *step = at->step, *first;

		if (step->state != STEP_PENDING)
			continue;
		if (step->kind == PB__OBJECT_KIND__BUNDLE && step->after == NULL) {
			for (const struct ordered_step *user = c->order.steps; user < at; user++)
				if (step->state == STEP_PENDING && federates_with(user->step->after, step->name))
					bundle_in_use(c, step, user->step->name);
		} else if (step->kind == PB__OBJECT_KIND__ENTRY && step->after != NULL) {
			first = similar_find(&written, step->after->entry, 0);
			if (first != step &&
			    (step->before == NULL || !entries_are_similar(step->before->entry, step->after->entry)))
				plan_set_problem(step, PB__WRITE_PROBLEM__CAUSE__SIMILAR, first->name,
						 arena_printf(c->plan->arena,
							      "entry '%s' has the same SPIFFE ID, parent and selectors",
							      first->name));
		}
	}
}

static enum code check_parts(struct check *c, struct err *err)
{
	struct part *parts;

	c->plan->parts = split(&c->order, c->arena, &parts);
	index_by_name(c);
	for (size_t i = 0; i < c->plan->parts; i++) {
		if (i > 0 && c->cli->call == NULL)
			terminal_progress("Checking part %zu of %zu", i + 1, c->plan->parts);
		TRY(check_part(c, parts[i], err));
	}
	if (c->plan->parts > 1)
		check_between_parts(c);
	return CODE_OK;
}

enum code plan_check(struct cli *cli, struct plan *plan, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct check c = { cli, plan, arena };

	plan_sort(plan);
	for (struct plan_step *step = plan->steps; step < plan->steps + plan->n; step++)
		if (step->state == STEP_PENDING && write_size(step) > PART_BYTES)
			plan_set_problem(step, PB__WRITE_PROBLEM__CAUSE__INVALID, "",
					 arena_printf(plan->arena, "it is larger than the limit of %d KiB for a write",
						      PART_BYTES >> 10));
	c.order = plan_order(plan, arena);
	return cli->call != NULL ? check_parts(&c, err) : BUSY("Checking the plan", check_parts(&c, err));
}

enum code plan_skip_problems(struct cli *cli, struct plan *plan, struct err *err)
{
	while (plan_count(plan, STEP_PROBLEM) > 0) {
		for (size_t i = 0; i < plan->n; i++)
			if (plan->steps[i].state == STEP_PROBLEM)
				plan->steps[i].state = STEP_SKIPPED;
		TRY(plan_check(cli, plan, err));
	}
	return CODE_OK;
}

/* --- writing --- */

/* After a lost attempt, the refusal of a later attempt does not prove that nothing was written. */
bool plan_outcome_unknown(const struct cli *cli, enum code rc)
{
	return cli->sent && (cli->lost || rc == CODE_DEADLINE_EXCEEDED || rc == CODE_CANCELLED || rc == CODE_UNKNOWN);
}

enum code plan_stopped(struct cli *cli, const struct plan *plan, size_t unknown, enum code rc, struct err *err)
{
	size_t written = plan_count(plan, STEP_WRITTEN);
	size_t all = written + plan_count(plan, STEP_PENDING) + plan_count(plan, STEP_PROBLEM);
	const char *reason = arena_strdup(plan->arena, cli_reason(err));

	if (unknown > 0) {
		cli->exit_code = EXIT_UNKNOWN_OUTCOME;
		return err_set(
			err, rc,
			"%s\n%zu of %zu steps were written, and %zu more may have been (outcome unknown). Run the "
			"same command again to write what is missing",
			reason, written, all, unknown);
	}
	if (written == 0 && (rc == CODE_ABORTED || rc == CODE_CANCELLED))
		return err_set(err, rc, "%s; nothing was changed", reason);
	if (written == 0) /* the server's text may already end in such a phrase */
		return err_set(err, rc, "no step was written: %s", reason);
	return err_set(err, rc, "%s\n%zu of %zu steps were written. Run the same command again to write the rest",
		       reason, written, all);
}

static enum code write_part(struct cli *cli, struct plan *plan, struct part part, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__CompareAndSetResult *result;
	enum code rc = cli_call(cli, RPC(CompareAndSet, request_of(plan, part, arena), &result), err);

	if (rc != CODE_OK)
		return plan_stopped(cli, plan, plan_outcome_unknown(cli, rc) ? part.n : 0, rc, err);
	if (result->set_changed) {
		rc = err_set(err, CODE_ABORTED, "another command has changed the set '%s' since this plan was made",
			     plan->set);
		return plan_stopped(cli, plan, 0, rc, err);
	}
	if (result->n_problems > 0) {
		for (size_t i = 0; i < result->n_problems; i++)
			if (result->problems[i]->index < part.n)
				take_problem(part.steps[result->problems[i]->index].step, result->problems[i],
					     plan->arena);
		plan_refuse_problems(plan, NULL);
		rc = err_set(err, CODE_ABORTED, "the server's state has changed since this plan was made");
		return plan_stopped(cli, plan, 0, rc, err);
	}
	for (size_t i = 0; i < part.n; i++) /* a concurrent command may have made the same writes */
		part.steps[i].step->state = result->written > 0 ? STEP_WRITTEN : STEP_UNCHANGED;
	plan->change = result->change != 0 ? result->change : plan->change;
	plan->revision = result->revision;
	return CODE_OK;
}

static enum code write_parts(struct cli *cli, struct plan *plan, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct plan_order order = plan_order(plan, arena);
	struct part *parts;

	plan->parts = split(&order, arena, &parts);
	for (size_t i = 0; i < plan->parts; i++) {
		if (interrupted())
			return plan_stopped(cli, plan, 0, err_set(err, CODE_CANCELLED, "interrupted"), err);
		if (plan->parts > 1 && terminal_width(stderr) == 0)
			terminal_say("Writing part %zu of %zu", i + 1, plan->parts);
		else if (plan->parts > 1)
			terminal_progress("Writing part %zu of %zu", i + 1, plan->parts);
		TRY(write_part(cli, plan, parts[i], err));
	}
	return CODE_OK;
}

enum code plan_write(struct cli *cli, struct plan *plan, struct err *err)
{
	interrupt_defer();
	return BUSY("Writing the plan", write_parts(cli, plan, err));
}
