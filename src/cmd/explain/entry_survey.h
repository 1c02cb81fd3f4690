/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_ENTRY_SURVEY_H
#define CMD_EXPLAIN_ENTRY_SURVEY_H

#include "cmd/explain/explain_chain.h"

/* Counts the entries that cannot work, for `status`. It runs explain_entry like the console, but on a bounded number of
 * entries and for a bounded time. The server audits the calls. */

enum { SURVEY_CAUSES_MAX = 3 };

struct survey_cause {
	const Pb__Entry *first; /* the oldest entry with this finding */
	size_t count;
	struct explain_step step;
};

struct entry_survey {
	size_t n_checked, n_broken;
	size_t n_hidden; /* of n_checked: the caller's roles hide their parents */
	struct survey_cause causes[SURVEY_CAUSES_MAX];
	size_t n_causes;
	const char *incomplete; /* why some of the caller's entries were not checked; NULL: all were */
};

/* `contacts` names the members that do not answer, and may be NULL. The result is in cli->arena. Shortens the timeout
 * of the command's later calls. */
const struct entry_survey *entry_survey_run(struct cli *cli, const Pb__ClusterStatus *status,
					    const Pb__AgentContacts *contacts);

#endif
