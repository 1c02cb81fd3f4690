/* SPDX-License-Identifier: Apache-2.0 */
/* A small trust domain costs one listing of the entries and one of the agents. If a list is incomplete, the oldest
 * entries are checked, with calls for their parents, until the budget of calls or time is spent. */
#include "cmd/explain/entry_survey.h"

#include "base/clock.h"
#include "cli/reach.h"
#include "cmd/input/entry_set.h"

#include <string.h>
#include <sys/param.h>

enum { LISTED_MAX = 10000, CALLS_MAX = 100, SURVEY_MS = 2000 };

static void count_broken(struct entry_survey *survey, const Pb__Entry *entry, struct explain_step step)
{
	size_t i = 0;

	/* People paste the status into tickets, so it must not show an unused join token. */
	if (step.absence == ABSENCE_MISSING && strstr(step.finding, JOIN_TOKEN_PATH) != NULL)
		step.finding = "no agent is attested with the join token in the parent ID";
	survey->n_broken++;
	while (i < survey->n_causes && strcmp(survey->causes[i].step.finding, step.finding) != 0)
		i++;
	if (i == SURVEY_CAUSES_MAX)
		return;
	if (i == survey->n_causes)
		survey->causes[survey->n_causes++] = (struct survey_cause){ entry, 0, step };
	survey->causes[i].count++;
}

static enum code check_entries(struct lookups *lookups, const Pb__StateTotals *totals, struct entry_survey *survey,
			       struct err *err)
{
	size_t max_agents = LISTED_MAX;
	Pb__ListEntriesResponse listed;

	TRY(caller_roles_fetch(lookups->cli, &lookups->roles, err));
	if (!caller_may(lookups->roles, PERMIT_ENTRIES_READ))
		return err_set(err, CODE_PERMISSION_DENIED, "your roles cannot read entries");
	if (totals != NULL && roles_see_all(lookups->roles)) {
		if (totals->entries > LISTED_MAX) /* a sample of the oldest entries is not worth the server's time */
			return err_set(err, CODE_ABORTED, LOOKUP_OVER_BUDGET);
		if (totals->agents >= LISTED_MAX) /* an incomplete list of agents is of no use */
			max_agents = 0;
	}
	TRY(lookups_preload(lookups, LISTED_MAX, max_agents, &listed, err));
	explain_prepare_clashes(lookups, listed.entries, listed.n_entries);
	for (size_t i = 0; i < listed.n_entries; i++) {
		const struct explain_step *problem = NULL;

		TRY(lookups_check_budget(lookups, err));
		if (!entry_is_token_alias(listed.entries[i])) /* an unused token is no mistake */
			TRY(explain_entry(lookups, listed.entries[i], &problem, err));
		survey->n_checked++;
		survey->n_hidden += problem != NULL && problem->link == LINK_UNKNOWN;
		if (problem != NULL && problem->link == LINK_BROKEN)
			count_broken(survey, listed.entries[i], *problem);
	}
	if (listed.next_page_token[0] != '\0')
		return err_set(err, CODE_ABORTED, LOOKUP_OVER_BUDGET);
	return CODE_OK;
}

const struct entry_survey *entry_survey_run(struct cli *cli, const Pb__ClusterStatus *status,
					    const Pb__AgentContacts *contacts)
{
	struct entry_survey *survey = arena_zalloc(cli->arena, sizeof *survey);
	OWN_LOOKUPS lookups = { cli, .td = status->trust_domain, .deadline_ms = clock_mono_ms() + SURVEY_MS,
				.calls_left = CALLS_MAX };
	struct err why = { 0 };

	if (status->totals != NULL && status->totals->entries == 0)
		return survey;
	if (!status->quorum) { /* a listing would wait for a leader */
		survey->incomplete = "there is no quorum";
		return survey;
	}
	if (contacts != NULL)
		lookups.silent = (struct strings){ contacts->silent, contacts->n_silent };
	reach_set_timeout(cli->reach, MIN(cli->flags->timeout_ns / 1000000, SURVEY_MS));
	if (check_entries(&lookups, status->totals, survey, &why) != CODE_OK)
		survey->incomplete = arena_strdup(cli->arena, plain_error(why.text));
	return survey;
}
