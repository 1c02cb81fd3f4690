/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/explain/entry_warnings.h"

#include "base/clock.h"
#include "cli/terminal.h"
#include "cmd/explain/explain_chain.h"
#include "cmd/explain/widening.h"

enum { PRINTED_MAX = 10, CHECKED_MAX = 100000, CHECK_MS = 5000 };

/* Warns, once for each issuer, that the removal or expiry of the entry would open this path to more tokens. */
static void warn_of_template(struct lookups *lookups, const char *path)
{
	const char *template = explain_template_of(lookups, path);
	void **printed = template != NULL ? lookup_slot(lookups, template) : NULL;

	if (printed == NULL || *printed != NULL)
		return;
	*printed = lookups;
	widening_warn(path, template);
}

static const char *effect_of(const struct explain_step *problem)
{
	if (problem->link == LINK_BROKEN)
		return "cannot be issued";
	return problem->part == EXPLAIN_WORKLOAD ? "clashes" : "may not be issued";
}

static void print_problem(struct entry_warnings *warnings, const Pb__Entry *entry, const struct explain_step *problem,
			  const char *effect)
{
	struct cli *cli = warnings->lookups.cli;
	void **printed;

	if (warnings->n_printed == PRINTED_MAX ||
	    *(printed = lookup_slot(&warnings->lookups, problem->finding)) != NULL) {
		warnings->n_more++;
		return;
	}
	*printed = warnings;
	warnings->n_printed++;
	fflush(stdout);
	terminal_say("Warning: %s %s: %s", printable(entry->spiffe_id->path), effect,
		     printable(explain_step_text(problem, cli->arena)));
}

void entry_warnings_check(struct entry_warnings *warnings, const Pb__Entry *entry)
{
	struct cli *cli = warnings->lookups.cli;
	const struct explain_step *problem;
	struct err ignored;
	const struct explain_chain *clashes;
	const char *lifetime;

	if (flags_are_spires() || entry == NULL || entry->parent_id == NULL || entry->spiffe_id == NULL)
		return;
	if (warnings->n_seen++ == 0)
		warnings->deadline_ms = clock_mono_ms() + CHECK_MS;
	if (warnings->n_seen > CHECKED_MAX || clock_mono_ms() > warnings->deadline_ms ||
	    explain_entry(&warnings->lookups, entry, &problem, &ignored) != CODE_OK) {
		warnings->n_unchecked++;
		cli->lost = false; /* the calls were reads */
		return;
	}
	warn_of_template(&warnings->lookups, entry->spiffe_id->path);
	if (problem != NULL && problem->link != LINK_UNKNOWN && problem->part != EXPLAIN_WORKLOAD)
		print_problem(warnings, entry, problem, effect_of(problem));
	clashes = explain_clashes(&warnings->lookups, entry);
	for (size_t i = 0; i < clashes->n_steps; i++)
		print_problem(warnings, entry, &clashes->steps[i], effect_of(&clashes->steps[i]));
	if ((lifetime = explain_lifetime(&warnings->lookups, entry)) != NULL)
		print_problem(warnings, entry, &(struct explain_step){ LINK_NOTE, EXPLAIN_ENTRY, .finding = lifetime },
			      "gets shorter SVIDs");
}

void entry_warnings_end(struct entry_warnings *warnings)
{
	if (warnings->n_more > 0)
		terminal_say("Warning: %zu more %s such a problem; `" NAME " console` lists all", warnings->n_more,
			     cli_plural(warnings->n_more, "entry has", "entries have"));
	if (warnings->n_unchecked > 0)
		terminal_say("Note: %zu %s not checked for mistakes; `" NAME " console` checks all",
			     warnings->n_unchecked, cli_plural(warnings->n_unchecked, "entry was", "entries were"));
	lookups_done(&warnings->lookups);
}
