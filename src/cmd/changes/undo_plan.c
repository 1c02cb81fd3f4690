/* SPDX-License-Identifier: Apache-2.0 */
/* The server only compares an object with its last record. A foreign write between two records is found here. */
#include "cmd/changes/undo_plan.h"

#include "base/string_list.h"
#include "cli/listing.h"
#include "cmd/find.h"
#include "cmd/history_client.h"
#include "cmd/history_net.h"
#include "cmd/history_point.h"
#include "store/codec.h"
#include "store/entry_set.h"
#include "store/store.h"

#include <inttypes.h>

struct undo {
	struct cli *cli;
	struct plan *plan;
	struct object_histories objects;
	const Pb__HistoryStatus *status;

	const char **agents; /* sorted paths, with those of the aliases' attested agents; read for the first alias */
	size_t n_agents;
	bool has_agents, agents_denied;
};

/* --- what is left out --- */

static bool is_token_alias(const Pb__ObjectValue *value)
{
	return value != NULL && value->entry != NULL && entry_is_token_alias(value->entry);
}

static enum code read_token_agents(const struct undo *u, Pb__ListAgentsResponse **out, struct err *err)
{
	Pb__FindAgentsRequest of_aliases = PB__FIND_AGENTS_REQUEST__INIT;
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsRequest__Filter filter = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	Pb__AgentMask only_id = PB__AGENT_MASK__INIT;

	for (size_t i = 0; i < u->objects.n; i++) {
		const Pb__ObjectValue *restored = u->objects.items[i].first->before;

		if (is_token_alias(restored))
			ARENA_PUSH(u->plan->arena, of_aliases.ids, of_aliases.n_ids,
				   restored->entry->selectors[0]->value);
	}
	if (of_aliases.n_ids <= FIND_MAX) {
		enum code rc = listing_read(u->cli, RPC(FindAgents, &of_aliases, out), err);

		if (!find_is_refused(rc))
			return rc;
	}
	filter.by_attestation_type = "join_token";
	request.filter = &filter;
	request.output_mask = &only_id;
	return listing_read(u->cli, RPC(ListAgents, &request, out), err);
}

static enum code fetch_token_agents(struct undo *u, struct err *err)
{
	Pb__ListAgentsResponse *all;
	enum code rc = read_token_agents(u, &all, err);

	u->has_agents = true;
	u->agents_denied = rc == CODE_PERMISSION_DENIED;
	if (rc != CODE_OK)
		return u->agents_denied ? CODE_OK : err_wrap(err, rc, "cannot list the agents");
	u->agents = arena_alloc(u->plan->arena, all->n_agents * sizeof *u->agents);
	for (size_t i = 0; i < all->n_agents; i++)
		u->agents[u->n_agents++] = all->agents[i]->id != NULL ? all->agents[i]->id->path : "";
	strings_sort(u->agents, u->n_agents);
	return CODE_OK;
}

/* An alias belongs to its token or agent. But the workloads of an attested agent need the alias to get their SVIDs. */
static enum code why_skip_alias(struct undo *u, const struct plan_step *step, const char **why, struct err *err)
{
	const Pb__Entry *alias = (step->after != NULL ? step->after : step->before)->entry;
	const char *name = spiffe_id_text(alias->spiffe_id, u->plan->arena);

	if (step->after == NULL) {
		*why = arena_printf(
			u->plan->arena,
			"it is the alias %s of a join token; to remove it, evict the agent or delete the entry", name);
		return CODE_OK;
	}
	if (!u->has_agents)
		TRY(fetch_token_agents(u, err));
	if (u->agents_denied)
		*why = arena_printf(u->plan->arena,
				    "it is the alias %s of a join token, and you may not check its agent; ask an "
				    "administrator to repeat this undo",
				    name);
	else if (!strings_sorted_have(u->agents, u->n_agents, alias->parent_id->path))
		*why = arena_printf(
			u->plan->arena,
			"it is the alias %s of a join token whose agent is not attested; create a new token "
			"with `" NAME " agent token`",
			name);
	return CODE_OK;
}

static enum code add_step(struct undo *u, const struct object_history *object, struct err *err)
{
	struct arena *arena = u->plan->arena;
	struct plan_step step = { object->kind, object->name, object->last->after, object->first->before,
				  object->last->after_digest };
	const Pb__Entry *entry = step.after != NULL ? step.after->entry : NULL;

	if (step.after != NULL)
		step.record = object->first->number;
	if (entry != NULL && history_has_expired(step.after, u->status))
		step.problem =
			arena_printf(arena, "it expired at %s",
				     history_time_local(entry->expires_at > 0 ? entry->expires_at * 1000 : 0, arena));
	else if (is_token_alias(step.after != NULL ? step.after : step.before))
		TRY(why_skip_alias(u, &step, &step.problem, err));
	step.state = step.problem != NULL ? STEP_SKIPPED : STEP_PENDING;
	plan_add(u->plan, step);
	return CODE_OK;
}

/* --- conflicts --- */

static bool is_changed(const struct plan_step *step)
{
	return step->state == STEP_PROBLEM && step->cause == PB__WRITE_PROBLEM__CAUSE__CHANGED;
}

/* Returns whether a step was skipped, which can affect the other steps. */
static bool classify(struct undo *u)
{
	bool skipped = false;

	for (struct plan_step *step = u->plan->steps; step < u->plan->steps + u->plan->n; step++) {
		if (step->state == STEP_PENDING &&
		    history_has_gap(history_of_object(&u->objects, step->kind, step->name)))
			plan_set_problem(step, PB__WRITE_PROBLEM__CAUSE__CHANGED, "", "it was also changed by others");
		if (is_changed(step) && step->kind == PB__OBJECT_KIND__ENTRY && is_registrar_entry(step->name))
			step->problem = "the Kubernetes registrar manages it";
		else if (step->state != STEP_PROBLEM || step->cause != PB__WRITE_PROBLEM__CAUSE__SIMILAR)
			continue;
		step->state = STEP_SKIPPED;
		skipped = true;
	}
	return skipped;
}

/* The newest of the records in `all` that is not one of `own`, and comes after the first of those. */
static const Pb__HistoryRecord *newest_foreign(const struct object_history *own, const struct object_history *all)
{
	size_t n_own = own->n_records;

	for (size_t i = all != NULL ? all->n_records : 0; i-- > 0 && all->records[i]->number > own->first->number;) {
		while (own->records[n_own - 1]->number > all->records[i]->number)
			n_own--;
		if (own->records[n_own - 1]->number != all->records[i]->number)
			return all->records[i];
	}
	return NULL;
}

static const char *conflict_text(const struct object_history *own, const struct object_history *all,
				 const Pb__HistoryRecords *later, struct arena *arena)
{
	const Pb__HistoryRecord *foreign = newest_foreign(own, all);

	if (foreign != NULL)
		return arena_printf(arena, "it was %s %s in change %" PRIu64 " by %s",
				    history_action_name(foreign->kind, foreign->action),
				    foreign->number > own->last->number ? "later" : "in between", foreign->change,
				    history_change_of(later, foreign)->by);
	if (own->kind == PB__OBJECT_KIND__BUNDLE)
		return "it has changed since, probably by a refresh from its bundle endpoint";
	return "it has changed since, and the history does not show by whom";
}

static enum code explain_conflicts(struct undo *u, struct err *err)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	struct plan_step *end = u->plan->steps + u->plan->n;
	struct object_histories all;
	Pb__HistoryRecords *later;
	size_t n = 0;

	for (const struct plan_step *step = u->plan->steps; step < end; step++) {
		uint64_t first = history_of_object(&u->objects, step->kind, step->name)->first->number;

		if (!is_changed(step))
			continue;
		request.after = n == 0 || first < request.after ? first : request.after;
		filter.name = n++ == 0 ? step->name : "";
	}
	if (n == 0)
		return CODE_OK;
	request.filter = &filter;
	TRY(history_fetch_records(u->cli, &request, &later, err));
	all = history_by_object(later, u->plan->arena);
	for (struct plan_step *step = u->plan->steps; step < end; step++)
		if (is_changed(step))
			step->problem =
				conflict_text(history_of_object(&u->objects, step->kind, step->name),
					      history_of_object(&all, step->kind, step->name), later, u->plan->arena);
	return CODE_OK;
}

enum code undo_plan(struct cli *cli, const Pb__HistoryRecords *records, struct plan *plan, struct err *err)
{
	struct undo u = { cli, plan, history_by_object(records, plan->arena), records->status };

	for (const struct object_history *object = u.objects.items; object < u.objects.items + u.objects.n; object++) {
		if (!history_can_undo(object->kind))
			continue;
		if (history_cancels_out(object))
			plan->unchanged++;
		else
			TRY(add_step(&u, object, err));
	}
	if (plan->n == 0)
		return CODE_OK;
	do
		TRY(plan_check(cli, plan, err));
	while (classify(&u));
	return explain_conflicts(&u, err);
}
