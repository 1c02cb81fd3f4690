/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/explain_history.h"

#include "base/clock.h"
#include "cmd/history_client.h"
#include "store/codec.h"

#include <inttypes.h>
#include <string.h>

#define JOIN_TOKEN_PATH "/spire/agent/join_token/"

/* The server scans its history for each subject. */
enum { SUBJECTS_MAX = 8 };
/* Commands can overlap, so the newest record is not always in the newest change. */
enum { CHANGES_COMPARED = 8 };

static const Pb__Entry *entry_of(const Pb__ObjectValue *value)
{
	return value != NULL ? value->entry : NULL;
}

/* NULL: there is none. */
static const Pb__HistoryRecord *find_last_record(struct cli *cli, const char *spiffe_id)
{
	Pb__HistoryChangesRequest changes_request = PB__HISTORY_CHANGES_REQUEST__INIT;
	Pb__HistoryRecordsRequest request = PB__HISTORY_RECORDS_REQUEST__INIT;
	Pb__HistoryFilter filter = PB__HISTORY_FILTER__INIT;
	struct err ignored = { 0 };
	Pb__HistoryChanges *changes;
	Pb__HistoryRecords *records;
	uint64_t last = 0;

	filter.spiffe_id = spiffe_id;
	changes_request.filter = request.filter = &filter;
	changes_request.limit = CHANGES_COMPARED;
	/* Without the recording, an old record need not be the cause. */
	if (history_fetch_changes(cli, &changes_request, &changes, &ignored) != CODE_OK || !changes->status->recording)
		return NULL;
	for (size_t i = 0; i < changes->n_changes; i++)
		if (changes->changes[i]->last_record > last)
			last = changes->changes[i]->last_record;
	request.after = last - 1;
	request.limit = 1;
	if (last == 0 || history_fetch_records(cli, &request, &records, &ignored) != CODE_OK || records->n_records == 0)
		return NULL;
	return records->records[0];
}

/* NULL: the record does not explain why the subject is missing or banned. */
static const char *event_text(const Pb__HistoryRecord *record, const char *subject, struct arena *arena)
{
	const Pb__Entry *before = entry_of(record->before), *after = entry_of(record->after);

	if (record->kind == PB__OBJECT_KIND__AGENT && record->action == PB__HISTORY_ACTION__BANNED)
		return "the ban was set";
	if (record->kind == PB__OBJECT_KIND__AGENT)
		return record->action == PB__HISTORY_ACTION__DELETED ? "the agent was evicted" : NULL;
	if (before == NULL)
		return NULL;
	if (after == NULL && before->expires_at != 0 && before->expires_at <= record->time_ms / 1000)
		return arena_printf(arena, "entry %s had expired, and was deleted", record->name);
	if (after == NULL)
		return arena_printf(arena, "entry %s was deleted", record->name);
	if (strcmp(spiffe_id_text(after->spiffe_id, arena), subject) == 0)
		return NULL;
	return arena_printf(arena, "entry %s was changed to the SPIFFE ID %s", record->name,
			    spiffe_id_text(after->spiffe_id, arena));
}

/* An undo restores the alias of a join token only if its agent is still attested. */
static bool is_orphaned_alias(struct lookups *lookups, const Pb__Entry *entry)
{
	struct err ignored = { 0 };
	const Pb__Agent *agent;

	return entry->parent_id != NULL && strstr(entry->parent_id->path, JOIN_TOKEN_PATH) != NULL &&
	       entry->n_selectors == 1 && strcmp(entry->selectors[0]->type, "spiffe_id") == 0 &&
	       lookup_agent(lookups, entry->parent_id, &agent, &ignored) == CODE_OK && agent == NULL;
}

/* NULL: the step's own remedy is the best. */
static const char *remedy_text(struct lookups *lookups, const struct explain_cause *cause, const char *subject)
{
	const Pb__Entry *before = entry_of(cause->record->before);
	const Pb__HistoryChange *change = cause->change;
	struct arena *arena = lookups->cli->arena;

	if (before == NULL && cause->record->action == PB__HISTORY_ACTION__DELETED &&
	    strstr(subject, JOIN_TOKEN_PATH) != NULL)
		return "Its join token is used up. Create a new one with `" NAME " agent token -name NAME`, and enroll "
		       "the agent again";
	if (before == NULL || change->incomplete || (before->expires_at != 0 && before->expires_at <= clock_wall_s()))
		return NULL;
	if (is_orphaned_alias(lookups, before))
		return arena_printf(arena,
				    "It was the alias of an agent that is not attested. Create a new token with `" NAME
				    " agent token -spiffeID %s`, and enroll the agent again",
				    subject);
	if (change->n_counts == 1 && change->counts[0]->count == 1)
		return arena_printf(arena, "To restore the entry, run `" NAME " history undo %" PRIu64 "`",
				    change->number);
	return arena_printf(arena,
			    "To restore the entry, run `" NAME " history undo %" PRIu64
			    " -entryID %s`. Omit -entryID to "
			    "undo the whole change, which %s",
			    change->number, cause->record->name, history_change_text(change, arena));
}

static const struct explain_cause *find_cause(struct lookups *lookups, const char *subject)
{
	struct cli *cli = lookups->cli;
	struct explain_cause cause = { .record = find_last_record(cli, subject) };
	struct err ignored = { 0 };

	if (cause.record == NULL)
		return NULL;
	cause.event = event_text(cause.record, subject, cli->arena);
	if (cause.event == NULL || history_fetch_change(cli, cause.record->change, &cause.change, &ignored) != CODE_OK)
		return NULL;
	cause.remedy = remedy_text(lookups, &cause, subject);
	return arena_memdup(cli->arena, &cause, sizeof cause);
}

void explain_add_causes(struct lookups *lookups, struct explanation *explanation)
{
	const struct explain_cause *causes[SUBJECTS_MAX];
	const char *subjects[SUBJECTS_MAX];
	size_t n = 0;

	for (size_t i = 0; i < explanation->n_chains; i++) {
		struct explain_step *step = &explanation->chains[i].steps[explanation->chains[i].n_steps - 1];
		size_t at = 0;

		if (step->absence == ABSENCE_NONE)
			continue;
		while (at < n && strcmp(subjects[at], step->subject) != 0)
			at++;
		if (at == SUBJECTS_MAX)
			continue;
		if (at == n) {
			subjects[n] = step->subject;
			causes[n++] = find_cause(lookups, step->subject);
		}
		/* The history can lack the latest event, for example if the recording was off. */
		if (causes[at] == NULL ||
		    (step->absence == ABSENCE_BANNED) != (causes[at]->record->action == PB__HISTORY_ACTION__BANNED))
			continue;
		step->cause = causes[at];
		if (step->cause->remedy != NULL)
			step->remedy = step->cause->remedy;
	}
}
