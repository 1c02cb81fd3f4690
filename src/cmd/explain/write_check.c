/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/explain/write_check.h"

#include "base/clock.h"
#include "base/string_list.h"
#include "cli/terminal.h"

#include <stdlib.h>
#include <sys/param.h>

enum { PRINTED_MAX = 10, BUDGET_MS = 6000, BATCH_BYTES = 1 << 20, REPLACED_MAX = 5000 };

struct covered_write {
	const Pb__CoveredEntry *entry;
	const char *id;
};

/* --- plans that take several requests --- */

struct whole_plan {
	const Pb__Entry **entries; /* sorted by path */
	size_t *last_batch;        /* that has each of them among its parents */
	size_t n, n_writes, n_batches;
	struct strings replaced, parent_paths; /* the latter are sorted */
};

static bool has_ids(const Pb__Entry *entry)
{
	return entry != NULL && entry->spiffe_id != NULL && entry->parent_id != NULL;
}

static int by_path(const void *a, const void *b)
{
	return strcmp((*(const Pb__Entry *const *)a)->spiffe_id->path, (*(const Pb__Entry *const *)b)->spiffe_id->path);
}

static struct whole_plan index_plan(const struct entry_write *writes, size_t n, struct arena *arena)
{
	struct whole_plan plan = { arena_alloc(arena, n * sizeof *plan.entries),
				   arena_zalloc(arena, n * sizeof *plan.last_batch), .n_writes = n };

	for (const struct entry_write *write = writes; write < writes + n; write++) {
		if (has_ids(write->after)) {
			plan.entries[plan.n++] = write->after;
			ARENA_PUSH(arena, plan.parent_paths.items, plan.parent_paths.n, write->after->parent_id->path);
		}
		if (!write->is_creation && plan.replaced.n < REPLACED_MAX)
			ARENA_PUSH(arena, plan.replaced.items, plan.replaced.n, write->id);
	}
	qsort(plan.entries, plan.n, sizeof *plan.entries, by_path);
	plan.parent_paths.n = strings_sort_unique(plan.parent_paths.items, plan.parent_paths.n);
	return plan;
}

static size_t first_with_path(const struct whole_plan *plan, const char *path)
{
	size_t low = 0;

	for (size_t high = plan->n; low < high;) {
		size_t middle = (low + high) / 2;

		if (strcmp(plan->entries[middle]->spiffe_id->path, path) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* Adds what the rest of the plan means for the request's writes. Returns false if their parents do not fit. */
static bool add_parents(struct whole_plan *plan, Pb__CheckEntriesRequest *request, struct arena *arena)
{
	size_t bytes = 0;

	plan->n_batches++;
	request->replaced = plan->replaced.items;
	request->n_replaced = plan->replaced.n;
	for (Pb__EntryWrite **write = request->writes; write < request->writes + request->n_writes; write++)
		(*write)->is_parent =
			has_ids((*write)->entry) && strings_sorted_have(plan->parent_paths.items, plan->parent_paths.n,
									(*write)->entry->spiffe_id->path);
	for (size_t i = 0; i < request->n_writes + request->n_parents; i++) { /* the list grows meanwhile */
		const Pb__Entry *child =
			i < request->n_writes ? request->writes[i]->entry : request->parents[i - request->n_writes];

		for (size_t k = has_ids(child) ? first_with_path(plan, child->parent_id->path) : plan->n;
		     k < plan->n && plan->last_batch[k] != plan->n_batches &&
		     strcmp(plan->entries[k]->spiffe_id->path, child->parent_id->path) == 0;
		     k++) {
			bytes += protobuf_c_message_get_packed_size(&plan->entries[k]->base);
			if (bytes > BATCH_BYTES)
				return false;
			plan->last_batch[k] = plan->n_batches;
			ARENA_PUSH(arena, request->parents, request->n_parents, (Pb__Entry *)plan->entries[k]);
		}
	}
	return true;
}

/* --- asking --- */

static void add_writes(Pb__CheckEntriesRequest *request, const struct entry_write *writes, size_t n,
		       struct arena *arena)
{
	size_t bytes = 0;

	for (size_t i = 0; i < MIN(n, PB__CHECK_LIMIT__WRITES_MAX); i++) {
		Pb__EntryWrite write = PB__ENTRY_WRITE__INIT;

		write.id = writes[i].id;
		write.entry = (Pb__Entry *)writes[i].after;
		write.is_creation = writes[i].is_creation;
		bytes += protobuf_c_message_get_packed_size(&write.base);
		if (i > 0 && bytes > BATCH_BYTES)
			return;
		ARENA_PUSH(arena, request->writes, request->n_writes, arena_memdup(arena, &write, sizeof write));
	}
}

static void take_findings(struct write_check *check, const Pb__EntryFindings *found, struct entry_write *writes,
			  size_t n, unsigned topics)
{
	struct arena *arena = check->cli->arena;

	check->lacks_templates = !found->has_templates;
	check->is_partial |= found->is_partial;
	check->n_unchecked += found->n_unchecked;
	for (size_t i = 0; i < found->n_warnings && found->warnings[i]->index < n; i++) {
		struct entry_write *write = &writes[found->warnings[i]->index];

		ARENA_PUSH(arena, write->warnings, write->n_warnings, found->warnings[i]);
	}
	if (!(topics & CHECK_ACCESS) || check->lacks_templates)
		return;
	for (size_t i = 0; i < found->n_covered && found->covered[i]->index < n; i++)
		ARENA_PUSH(arena, check->covered, check->n_covered,
			   ((struct covered_write){ found->covered[i],
						    arena_strdup(arena, writes[found->covered[i]->index].id) }));
	for (size_t i = 0; i < n; i++)
		if (has_ids(writes[i].after))
			ARENA_PUSH(arena, check->kept_paths.items, check->kept_paths.n,
				   arena_strdup(arena, writes[i].after->spiffe_id->path));
}

/* Checks as many writes as fit into one request, and sets *n to their number. */
static enum code check_batch(struct write_check *check, struct whole_plan *plan, struct entry_write *writes, size_t *n,
			     unsigned topics, struct err *err)
{
	Pb__CheckEntriesRequest request = PB__CHECK_ENTRIES_REQUEST__INIT;
	bool has_time = check->spent_ms < BUDGET_MS;
	OWN_STRUCT(arena) arena = arena_new();
	int64_t began_ms = clock_mono_ms();
	const Pb__EntryFindings *found;
	enum code rc;

	add_writes(&request, writes, *n, arena);
	request.find_default_changes = has_time && (topics & CHECK_DEFAULTS);
	request.find_problems = has_time && (topics & CHECK_PROBLEMS) &&
				(plan->n_writes == request.n_writes || add_parents(plan, &request, arena));
	*n = request.n_writes;
	check->is_partial |= (topics & CHECK_DEFAULTS) && !has_time;
	for (size_t i = 0; i < *n && (topics & CHECK_PROBLEMS) && !request.find_problems; i++)
		check->n_unchecked += writes[i].after != NULL;
	if (!request.find_default_changes && !request.find_problems &&
	    (!(topics & CHECK_ACCESS) || check->lacks_templates))
		return CODE_OK;
	rc = cli_call_in(check->cli, check->cli->arena, RPC(CheckEntries, &request, &found), err);
	check->spent_ms += clock_mono_ms() - began_ms;
	check->cli->lost = false; /* the call was a read */
	if (rc == CODE_OK)
		take_findings(check, found, writes, *n, topics);
	return rc;
}

static bool only_creates(const struct entry_write *writes, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (!writes[i].is_creation)
			return false;
	return true;
}

enum code write_check_run(struct write_check *check, struct entry_write *writes, size_t n, unsigned topics,
			  struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct whole_plan plan = index_plan(writes, topics & CHECK_PROBLEMS ? n : 0, arena);

	if (only_creates(writes, n))
		topics &= ~(unsigned)CHECK_ACCESS;
	for (size_t from = 0, count; from < n && !flags_are_spires() && !check->is_unavailable; from += count) {
		struct err why = { 0 };
		enum code rc;

		count = n - from;
		rc = check_batch(check, &plan, writes + from, &count, topics, &why);
		/* A caller who may not read entries may not write them either. */
		check->is_unavailable = rc == CODE_UNIMPLEMENTED || rc == CODE_PERMISSION_DENIED;
		if (rc == CODE_OK || check->is_unavailable)
			continue;
		if (topics & CHECK_ACCESS) {
			*err = why;
			return rc;
		}
		check->spent_ms = BUDGET_MS;
		count = 0; /* the next round counts these writes as not checked */
	}
	return CODE_OK;
}

/* --- writes that widen access --- */

static int by_path_and_id(const void *left, const void *right)
{
	const struct covered_write *a = left, *b = right;

	return strcmp(a->entry->path, b->entry->path) ?: strcmp(a->id, b->id);
}

const char *write_check_risk(struct write_check *check)
{
	const struct covered_write *covered = check->covered;
	size_t n = check->n_covered, n_opened = 0, n_leaving = 0;

	if (covered == NULL)
		return NULL;
	qsort(check->covered, n, sizeof *covered, by_path_and_id);
	check->kept_paths.n = strings_sort_unique(check->kept_paths.items, check->kept_paths.n);
	for (size_t i = 0; i < n; i++) {
		const Pb__CoveredEntry *entry = covered[i].entry;

		n_leaving += i == 0 || by_path_and_id(&covered[i - 1], &covered[i]) != 0;
		if (i + 1 < n && strcmp(covered[i + 1].entry->path, entry->path) == 0)
			continue;
		if (n_leaving >= entry->n_entries &&
		    !strings_sorted_have(check->kept_paths.items, check->kept_paths.n, entry->path) &&
		    n_opened++ < PRINTED_MAX)
			terminal_say("Warning: %s", printable(entry->warning));
		n_leaving = 0;
	}
	check->covered = NULL;
	check->n_covered = 0;
	check->kept_paths = (struct strings){ 0 };
	if (n_opened == 0)
		return NULL;
	return arena_printf(check->cli->arena, "This opens %zu SPIFFE %s to more tokens.", n_opened,
			    cli_plural(n_opened, "ID", "IDs"));
}

enum code write_check_confirm(struct write_check *check, bool yes, struct err *err)
{
	const char *question = write_check_risk(check);

	return question == NULL || yes ? CODE_OK : cli_confirm(check->cli, question, err);
}

/* --- printing --- */

static void print_warning(const Pb__EntryWarning *warning)
{
	fflush(stdout);
	terminal_say("Warning: %s", printable(warning->text));
}

static void queue_warning(struct write_check *check, const Pb__EntryWarning *warning)
{
	bool is_problem = warning->kind == PB__ENTRY_WARNING__KIND__PROBLEM;
	bool is_shown = warning->text[0] != '\0' && (!is_problem || check->n_problems < PRINTED_MAX);

	for (size_t i = 0; i < check->n_queued; i++)
		is_shown &= check->queued[i]->cause != warning->cause;
	if (is_shown)
		ARENA_PUSH(check->cli->arena, check->queued, check->n_queued, warning);
	check->n_problems += is_problem && is_shown;
	check->n_more += is_problem && !is_shown;
}

void write_check_report(struct write_check *check, const struct entry_write *write)
{
	for (size_t i = 0; i < write->n_warnings; i++)
		if (write->warnings[i]->kind != PB__ENTRY_WARNING__KIND__DEFAULT_CHANGE)
			queue_warning(check, write->warnings[i]);
		else if (check->n_defaults++ < PRINTED_MAX)
			print_warning(write->warnings[i]);
	check->has_reported = true;
}

void write_check_end(struct write_check *check)
{
	if (!check->has_reported)
		return;
	if (check->n_defaults > PRINTED_MAX)
		terminal_say("Warning: further workloads get another default identity too");
	if (check->is_partial)
		terminal_say("Note: the affected workloads are not all known. There were too many entries or slow "
			     "members to check every default identity");
	for (size_t i = 0; i < check->n_queued; i++)
		print_warning(check->queued[i]);
	if (check->n_more > 0)
		terminal_say("Warning: %zu more %s such a problem; `" NAME " console` lists all", check->n_more,
			     cli_plural(check->n_more, "entry has", "entries have"));
	if (check->n_unchecked > 0)
		terminal_say("Note: %zu %s not checked for mistakes; `" NAME " console` checks all", check->n_unchecked,
			     cli_plural(check->n_unchecked, "entry was", "entries were"));
}
