/* SPDX-License-Identifier: Apache-2.0 */
/* The server finds the changes (api/agents/default_changes.c). SPIRE and version 0.6.0 report none. */
#include "cmd/explain/default_identity.h"

#include "base/clock.h"
#include "cli/terminal.h"
#include "cmd/explain/chain_steps.h"
#include "entry_checks.pb-c.h"

#include <sys/param.h>

enum { PRINTED_MAX = 10, BUDGET_MS = 3000 };

static const char *describe(struct cli *cli, const Pb__DefaultChange *change)
{
	const char *remedy = "leave that entry unchanged, or revert the change with `" NAME " history undo`";
	const char *order = arena_printf(cli->arena, " whose ID sorts after \"%s\"", change->before_id);

	if (change->is_displaced)
		remedy = arena_printf(cli->arena,
				      "add a selector that those workloads lack to %s, or replace its entry with a new "
				      "one%s",
				      change->after_path, change->orders_by_id ? order : "");
	return arena_printf(
		cli->arena,
		"%s replaces %s (entry %s) as the default identity of running workloads with %s, such as on "
		"%s. %sTo keep %s, %s",
		change->after_path, change->before_path, change->before_id,
		selectors_text(&(struct chain){ cli }, change->selectors, change->n_selectors), change->agent,
		change->orders_by_id ? "That agent serves the lowest entry ID first. " : "", change->before_path,
		remedy);
}

static void check_batch(struct identity_check *check, struct entry_write *writes, size_t n)
{
	Pb__FindClashesRequest request = PB__FIND_CLASHES_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	struct entry_write **sent = arena_alloc(arena, n * sizeof *sent); /* by the index in the response */
	const Pb__Clashes *found;

	request.default_identities = request.only_creates = true;
	for (struct entry_write *write = writes; write < writes + n; write++) {
		request.only_creates &= write->is_creation;
		if (write->after == NULL)
			continue;
		sent[request.n_entries] = write;
		ARENA_PUSH(arena, request.entries, request.n_entries,
			   arena_memdup(arena, write->after, sizeof *write->after));
		request.entries[request.n_entries - 1]->id = write->id;
	}
	for (struct entry_write *write = writes; write < writes + n; write++)
		if (write->after == NULL) {
			sent[request.n_entries + request.n_removed] = write;
			ARENA_PUSH(arena, request.removed, request.n_removed, write->id);
		}
	if (cli_call_in(check->cli, arena, RPC(FindClashes, &request, &found), &(struct err){ 0 }) != CODE_OK) {
		check->is_unavailable = true;
		return;
	}
	check->is_partial |= found->is_partial;
	for (size_t i = 0; i < found->n_default_changes && found->default_changes[i]->index < n; i++) {
		struct strings *warnings = &sent[found->default_changes[i]->index]->warnings;

		ARENA_PUSH(check->cli->arena, warnings->items, warnings->n,
			   describe(check->cli, found->default_changes[i]));
	}
}

void identity_check_run(struct identity_check *check, struct entry_write *writes, size_t n)
{
	for (size_t from = 0; from < n && !flags_are_spires() && !check->is_unavailable;
	     from += PB__CLASH_LIMIT__ENTRIES_MAX) {
		int64_t began_ms = clock_mono_ms();

		check->is_partial |= check->spent_ms > BUDGET_MS;
		if (check->spent_ms > BUDGET_MS)
			return;
		check_batch(check, writes + from, MIN(n - from, PB__CLASH_LIMIT__ENTRIES_MAX));
		check->spent_ms += clock_mono_ms() - began_ms;
		check->cli->lost = false; /* the call was a read */
	}
}

void identity_check_report(struct identity_check *check, const struct entry_write *write)
{
	for (size_t i = 0; i < write->warnings.n; i++)
		if (check->n_warnings++ < PRINTED_MAX) {
			fflush(stdout);
			terminal_say("Warning: %s", printable(write->warnings.items[i]));
		}
}

void identity_check_end(const struct identity_check *check)
{
	if (check->n_warnings > PRINTED_MAX)
		terminal_say("Warning: further workloads get another default identity too");
	if (check->is_partial)
		terminal_say("Note: the affected workloads are not all known. There were too many entries or slow "
			     "members to check every default identity");
}
