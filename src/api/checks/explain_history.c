/* SPDX-License-Identifier: Apache-2.0 */
/* A remedy must be a command that works, so it follows the rules of cmd/changes/undo_plan.c. */
#include "api/changes/svc_history.h"
#include "api/checks/chain_steps.h"
#include "base/clock.h"
#include "store/entry_set.h"
#include "store/history_text.h"
#include "store/object.h"

#include <inttypes.h>
#include <string.h>

#define AGENT_PATH "/spire/agent/"

/* Each subject costs several searches. */
enum { SUBJECTS_MAX = 8 };
/* Commands can overlap, so the newest record is not always in the newest change. */
enum { CHANGES_COMPARED = 8 };

static const Pb__Entry *entry_of(const Pb__ObjectValue *value)
{
	return value != NULL ? value->entry : NULL;
}

static bool is_eviction(const Pb__HistoryRecord *record)
{
	return record->kind == PB__OBJECT_KIND__AGENT && record->action == PB__HISTORY_ACTION__DELETED;
}

static uint64_t count_deletions(const Pb__HistoryChange *change, Pb__ObjectKind kind)
{
	for (size_t i = 0; i < change->n_counts; i++)
		if (change->counts[i]->kind == kind && change->counts[i]->action == PB__HISTORY_ACTION__DELETED)
			return change->counts[i]->count;
	return 0;
}

/* --- reading the history. After a failure, the explanation only lacks the cause. --- */

/* Up to `limit` changes, the newest first. NULL: none matches. Without the recording, an old change need not be the
 * cause. */
static const Pb__HistoryChanges *find_changes(struct call *call, Pb__HistoryFilter *filter, uint32_t limit)
{
	Pb__HistoryChanges *all = pb_new(&pb__history_changes__descriptor, call->arena);
	Pb__HistoryChangesRequest request = PB__HISTORY_CHANGES_REQUEST__INIT;

	request.filter = filter;
	do {
		Pb__HistoryChanges page = PB__HISTORY_CHANGES__INIT;

		request.limit = limit - (uint32_t)all->n_changes;
		if (history_read_changes(call, &request, &page) != CODE_OK || !page.status->recording)
			return NULL;
		for (size_t i = 0; i < page.n_changes; i++)
			ARENA_PUSH(call->arena, all->changes, all->n_changes, page.changes[i]);
		request.before = page.next;
	} while (request.before != 0 && all->n_changes < limit);
	return all->n_changes > 0 ? all : NULL;
}

/* NULL: there is none. */
static const Pb__HistoryRecord *find_record_after(struct call *call, Pb__HistoryFilter *filter, uint64_t after)
{
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;

	request.filter = filter;
	request.after = after;
	request.limit = 1;
	do {
		Pb__HistoryRecords page = PB__HISTORY_RECORDS__INIT;

		if (history_read_records(call, &request, &page) != CODE_OK)
			return NULL;
		if (page.n_records > 0)
			return page.records[0];
		request.after = page.next;
	} while (request.after != 0);
	return NULL;
}

/* --- the event --- */

struct finding {
	struct checker *checker;
	const char *subject;
	const Pb__HistoryRecord *record; /* the subject's last one */
	Pb__HistoryChange *change;       /* of that record, with all its counts */
	const Pb__Entry *entry;          /* as it was before that record; NULL: the subject is an agent */
	uint64_t n_deleted;              /* the subject's entries that this change has deleted */
	bool has_other_deletions;        /* of the subject's entries, in other changes */
	bool is_orphaned_alias;          /* of a join token whose agent is not attested */
};

static bool find_last_change(struct finding *f)
{
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT, by_number = PB__HISTORY_FILTER__INIT;
	struct call *call = f->checker->call;
	const Pb__HistoryChanges *found, *whole;
	const struct known_agent *agent;
	const Pb__HistoryChange *last;

	filter.spiffe_id = f->subject;
	found = find_changes(call, &filter, CHANGES_COMPARED);
	if (found == NULL)
		return false;
	last = found->changes[0];
	for (size_t i = 1; i < found->n_changes; i++)
		if (found->changes[i]->last_record > last->last_record)
			last = found->changes[i];
	f->record = find_record_after(call, &filter, last->last_record - 1);
	if (f->record == NULL)
		return false;
	by_number.change = f->record->change;
	whole = find_changes(call, &by_number, 1);
	if (whole == NULL)
		return false;
	f->change = whole->changes[0];
	f->entry = entry_of(f->record->before);
	f->n_deleted = count_deletions(last, PB__OBJECT_KIND__ENTRY);
	for (size_t i = 0; i < found->n_changes; i++)
		f->has_other_deletions |= count_deletions(found->changes[i], PB__OBJECT_KIND__ENTRY) > 0 &&
					  found->changes[i] != last &&
					  strcmp(found->changes[i]->name, f->record->name) != 0;
	f->is_orphaned_alias =
		f->entry != NULL && entry_is_token_alias(f->entry) &&
		checker_agent(f->checker, spiffe_id_text(f->entry->parent_id, call->arena), &agent) == CODE_OK &&
		agent == NULL;
	return true;
}

/* NULL: the record does not explain why the subject is missing or banned. */
static const char *event_text(const struct finding *f, struct arena *arena)
{
	const Pb__Entry *after = entry_of(f->record->after);
	const char *name = f->record->name;

	if (f->record->action == PB__HISTORY_ACTION__BANNED)
		return "the ban was set";
	if (is_eviction(f->record))
		return "the agent was evicted";
	if (f->entry == NULL)
		return NULL;
	if (after != NULL && strcmp(spiffe_id_text(after->spiffe_id, arena), f->subject) == 0)
		return NULL;
	if (after != NULL)
		return arena_printf(arena, "entry %s was changed to the SPIFFE ID %s", name,
				    spiffe_id_text(after->spiffe_id, arena));
	if (entry_has_expired(f->entry, f->record->time_ms / 1000))
		return arena_printf(arena, "entry %s had expired, and was deleted", name);
	if (f->is_orphaned_alias && count_deletions(f->change, PB__OBJECT_KIND__AGENT) > 0)
		return "the agent with this alias was evicted";
	if (f->n_deleted > 1)
		return arena_printf(arena, "%" PRIu64 " entries with this SPIFFE ID were deleted", f->n_deleted);
	return arena_printf(arena, "entry %s was deleted", name);
}

/* --- the remedy --- */

static const char *eviction_remedy(const char *agent)
{
	if (strstr(agent, JOIN_TOKEN_PATH) == NULL)
		return "An eviction cannot be undone. The agent must attest again: check that it is running, and read "
		       "its log";
	return "Its join token is used up. Create a new one with `" NAME " agent token -name NAME`, and enroll the "
	       "agent again. The agent then has a new ID, so change the parent ID of its entries";
}

static bool was_written_later(const struct finding *f)
{
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;

	filter.name = f->record->name;
	return find_record_after(f->checker->call, &filter, f->record->number) != NULL;
}

static void put_undo(struct buf *out, const struct finding *f)
{
	const Pb__HistoryChange *change = f->change;
	const char *whole = history_change_text(change, f->checker->arena);
	bool has_only_subject = change->n_counts == 1 && change->counts[0]->count <= (f->n_deleted ?: 1);

	if (was_written_later(f)) {
		buf_printf(out,
			   "The entry was changed again later. To undo all of these changes, run `" NAME
			   " history undo -since %" PRIu64 " -entryID %s`",
			   change->number, f->record->name);
		return;
	}
	buf_printf(out, "To restore the %s, run `" NAME " history undo %" PRIu64,
		   f->n_deleted > 1 ? "entries" : "entry", change->number);
	if (has_only_subject)
		buf_puts(out, "`");
	else if (f->entry->n_federates_with > 0 && count_deletions(change, PB__OBJECT_KIND__BUNDLE) > 0)
		buf_printf(out, "`. The entry needs its bundles, so this undoes the whole change, which %s", whole);
	else
		buf_printf(out, " -spiffeID %s`. Omit -spiffeID to undo the whole change, which %s", f->subject, whole);
}

static void put_entry_remedy(struct buf *out, const struct finding *f)
{
	const char *set = set_of_id(f->record->name, f->checker->arena);
	bool is_expired = entry_has_expired(f->entry, clock_wall_s());

	if (f->is_orphaned_alias) {
		buf_printf(out,
			   "The alias cannot be restored, because its agent is not attested. Create a new token with "
			   "`" NAME " agent token -spiffeID %s`, and enroll the agent again",
			   f->subject);
		return;
	}
	if (is_expired || f->change->incomplete)
		buf_printf(out,
			   "%s. Create the entry again%s: `" NAME " history show %" PRIu64
			   " -entryID %s` prints its values",
			   is_expired ? "An undo cannot restore an expired entry"
				      : "The change cannot be undone, because some of its records were pruned",
			   is_expired ? " with a later expiry" : "", f->change->number, f->record->name);
	else
		put_undo(out, f);
	if (set != NULL)
		buf_printf(out, ". Also correct the files of the set '%s', or `" NAME " apply` repeats the change",
			   set);
	if (f->has_other_deletions)
		buf_printf(out, ". `" NAME " history -deleted -spiffeID %s` lists earlier deletions", f->subject);
}

struct cause {
	Pb__StepCause *message; /* NULL: the history shows no cause */
	const char *remedy;     /* NULL: the step keeps its own */
};

static struct cause find_cause(struct checker *checker, const char *subject)
{
	struct arena *arena = checker->arena;
	struct finding f = { checker, subject };
	const char *event = find_last_change(&f) ? event_text(&f, arena) : NULL;
	struct cause cause = { 0 };
	OWN_BUF remedy = { 0 };

	if (event == NULL)
		return cause;
	cause.message = pb_new(&pb__step_cause__descriptor, arena);
	cause.message->event = event;
	cause.message->change = f.change;
	cause.message->record = arena_memdup(arena, f.record, sizeof *f.record);
	cause.message->record->before = cause.message->record->after = NULL;
	if (f.entry != NULL) {
		put_entry_remedy(&remedy, &f);
		cause.remedy = arena_strdup(arena, buf_text(&remedy));
	} else if (is_eviction(f.record)) {
		cause.remedy = eviction_remedy(subject);
	}
	return cause;
}

/* --- the step --- */

/* The history has no selectors of agents, so an eviction is only a possible cause. */
static void mention_evictions(struct checker *checker, struct explain_step *step)
{
	void **evictions = checker_slot(checker, "evictions");
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	static char none;

	filter.path = AGENT_PATH;
	filter.only_deletions = true;
	if (*evictions == NULL)
		*evictions = (void *)find_changes(checker->call, &filter, 1) ?: &none;
	if (*evictions != &none)
		step->remedy = arena_printf(checker->arena,
					    "%s, and `" NAME " history -deleted -path " AGENT_PATH
					    "` lists the evicted agents",
					    step->remedy);
}

void explain_add_cause(struct checker *checker, struct explain_step *step)
{
	const struct cause *cause;
	void **known;

	if (step->link == LINK_BROKEN && step->absence == ABSENCE_UNMATCHED)
		mention_evictions(checker, step);
	if (step->link != LINK_BROKEN || (step->absence != ABSENCE_MISSING && step->absence != ABSENCE_BANNED))
		return;
	known = checker_slot(checker, "cause %s", step->subject);
	if (*known == NULL && checker->n_causes++ < SUBJECTS_MAX) {
		struct cause found = find_cause(checker, step->subject);

		*known = arena_memdup(checker->arena, &found, sizeof found);
	}
	cause = *known;
	/* The history can lack the latest event, for example if the recording was off. */
	if (cause == NULL || cause->message == NULL ||
	    (step->absence == ABSENCE_BANNED) != (cause->message->record->action == PB__HISTORY_ACTION__BANNED))
		return;
	step->cause = cause->message;
	step->remedy = cause->remedy ?: step->remedy;
}
