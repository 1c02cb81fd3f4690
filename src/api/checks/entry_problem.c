/* SPDX-License-Identifier: Apache-2.0 */
/* The checks that `explain`, the warnings and the count of broken entries share, and the texts of steps. */
#include "api/checks/chain_steps.h"
#include "api/checks/explain_selectors.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "store/agent_name.h"

#include <ctype.h>
#include <inttypes.h>
#include <sys/param.h>

enum { TEXT_MAX = 8192 };

/* --- steps --- */

const char *explain_link_name(enum explain_link link)
{
	static const char *const names[] = {
		[LINK_OK] = "ok", [LINK_NOTE] = "note", [LINK_BROKEN] = "broken", [LINK_UNKNOWN] = "unknown"
	};

	return names[link];
}

static const char *copy_text(const char *text, struct arena *arena)
{
	size_t size = MIN(strlen(text ?: "") + 1, TEXT_MAX);
	char *copy = arena_alloc(arena, size);

	err_shorten(copy, size, text ?: "");
	return copy;
}

static const char *cause_text(const Pb__StepCause *cause, struct arena *arena)
{
	const char *note = cause->change->note;
	char time[GO_TIME_MAX];

	return arena_printf(arena, "%s at %s by %s (change %" PRIu64 "%s%s)", cause->event,
			    go_time_utc(cause->record->time_ms / 1000, time), cause->change->by, cause->change->number,
			    note[0] != '\0' ? ", note " : "", note[0] != '\0' ? go_quoted(arena, note) : "");
}

const char *step_text(const struct explain_step *step, struct arena *arena)
{
	const char *text = copy_text(step->finding, arena);

	if (step->cause != NULL)
		text = arena_printf(arena, "%s: %s", text, cause_text(step->cause, arena));
	if (step->remedy == NULL)
		return text;
	return arena_printf(arena, "%s%s %s", text, isupper((unsigned char)step->remedy[0]) ? "." : ";",
			    copy_text(step->remedy, arena));
}

Pb__CheckStep *step_message(const struct explain_step *step, struct arena *arena)
{
	static const char *const parts[] = {
		[EXPLAIN_ENTRY] = "entry",   [EXPLAIN_PARENT] = "parent",     [EXPLAIN_ALIAS] = "alias",
		[EXPLAIN_AGENT] = "agent",   [EXPLAIN_WORKLOAD] = "workload", [EXPLAIN_BUNDLE] = "bundle",
		[EXPLAIN_SERVER] = "server",
	};
	Pb__CheckStep *out = pb_new(&pb__check_step__descriptor, arena);

	out->link = explain_link_name(step->link);
	out->part = parts[step->part];
	out->subject = copy_text(step->subject, arena);
	out->entry_id = copy_text(step->entry_id, arena);
	out->is_attested = step->is_attested;
	out->finding = copy_text(step->finding, arena);
	out->remedy = copy_text(step->remedy, arena);
	out->label = step->label ?: "";
	out->refresh = step->refresh;
	out->cause = step->cause;
	return out;
}

struct explain_chain chain_copy_steps(const struct chain *chain, size_t from)
{
	size_t n = chain->n - from;

	return (struct explain_chain){ arena_memdup(chain->arena, chain->steps + from, n * sizeof *chain->steps), n };
}

/* --- the entry --- */

const char *chain_lacking(const struct chain *chain, struct selector_set wanted, struct selector_set have)
{
	OWN_STRUCT(arena) scratch = arena_new();
	struct selector_set missing = { 0 };

	for (size_t i = 0; i < wanted.n; i++)
		if (!selectors_have(have, wanted.items[i]))
			ARENA_PUSH(scratch, missing.items, missing.n, wanted.items[i]);
	return missing.n == 0 ? NULL : selectors_text(missing, chain->arena);
}

/* The limit leaves room for the steps that decide the outcome. */
static void check_selectors(struct chain *chain, const Pb__Entry *entry)
{
	for (size_t i = 0; i < chain->needs.n && chain->n < STEPS_MAX / 4 && !is_broken(chain); i++) {
		struct selector_verdict verdict = explain_selector(entry, i, chain->arena);

		if (verdict.state == SELECTOR_FINE)
			continue;
		add(chain, verdict.state == SELECTOR_IMPOSSIBLE ? LINK_BROKEN : LINK_NOTE, verdict.finding);
		LAST_STEP(chain)->is_about_selectors = true;
		if (explain_may_repeat(entry->selectors[i]))
			LAST_STEP(chain)->remedy = verdict.remedy;
		if (verdict.state != SELECTOR_CONDITIONAL)
			LABEL(chain, "invalid selector");
	}
}

enum code chain_check_entry(struct chain *chain, const Pb__Entry *entry)
{
	chain->needs = (struct selector_set){ entry->selectors, MIN(entry->n_selectors, SELECTORS_CHECKED) };
	if (entry->store_svid || entry_is_for_nodes(entry) || chain_issuer_of(entry) != NULL ||
	    (entry->n_selectors == 1 && strcmp(entry->selectors[0]->type, "spiffe_id") == 0))
		chain->needs.n = 0;
	check_selectors(chain, entry);
	return is_broken(chain) ? CODE_OK : chain_climb_from(chain, entry);
}

void chain_add_clashes(struct chain *chain, const struct checked_entry *checked)
{
	if (checked->dns_clash != NULL && !is_broken(chain))
		add_step(chain, checked->dns_clash);
	if (checked->hint_clash != NULL && !is_broken(chain))
		add_step(chain, checked->hint_clash);
}

static struct explain_step first_problem(const struct chain *chain)
{
	struct explain_step problem = { LINK_OK };

	for (size_t i = chain->n; i-- > 0;)
		if (chain->steps[i].label != NULL || (chain->steps[i].link == LINK_UNKNOWN && problem.label == NULL))
			problem = chain->steps[i];
	if (problem.label != NULL)
		problem.link = is_broken(chain) ? LINK_BROKEN : LINK_NOTE;
	else if (problem.link == LINK_UNKNOWN)
		problem.label = "not checked";
	return problem;
}

enum code find_problem(struct checker *checker, const struct checked_entry *checked, struct explain_step *problem)
{
	struct chain chain = { checker, checker->arena, .is_brief = true };
	const Pb__Entry *entry = checked->entry;
	bool is_parent = false;

	*problem = (struct explain_step){ LINK_OK };
	if (explain_certificate_cluster(entry) != NULL)
		return CODE_OK;
	chain.steps = checker->steps = checker->steps ?: arena_alloc(checker->arena, STEPS_MAX * sizeof *chain.steps);
	check_part(&chain, EXPLAIN_ENTRY, "", entry->id);
	TRY(chain_check_entry(&chain, entry));
	chain_add_clashes(&chain, checked);
	*problem = first_problem(&chain);
	if (problem->link == LINK_BROKEN || problem->link == LINK_NOTE)
		TRY(checker_is_parent(checker, entry, &is_parent));
	if (!is_parent)
		return CODE_OK;

	/* A parent passes on its children even if it matches no workload. If no agent receives it, another entry with
	 * its ID may still serve the children. */
	if (problem->is_about_selectors) {
		chain.n = chain.needs.n = 0;
		check_part(&chain, EXPLAIN_ENTRY, "", entry->id);
		TRY(chain_climb_from(&chain, entry));
		*problem = first_problem(&chain);
	}
	if (problem->link == LINK_BROKEN)
		problem->link = LINK_NOTE;
	return CODE_OK;
}
