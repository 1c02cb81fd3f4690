/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_ENTRY_CHECKS_H
#define CMD_CONSOLE_ENTRY_CHECKS_H

#include "cmd/console/listing.h"

/* The server's findings for all entries. Entries with the same finding and remedy share one problem. */
struct entry_problem {
	const char *link; /* "broken", "note", or "unknown" if the entries could not be checked */
	const char *label, *finding, *remedy;
	const struct row *first;
	size_t count;
};

static inline bool problem_is(const struct entry_problem *problem, const char *link)
{
	return strcmp(problem->link, link) == 0;
}

enum { CAUSES_SHOWN = 5 };

struct entry_checks {
	const struct listing *entries;
	struct entry_problem **problems; /* for each row; NULL: none */
	size_t n_broken, n_doubtful, n_unchecked;
	const struct entry_problem *causes[CAUSES_SHOWN]; /* the worst problems first, and then NULL */
};

extern const struct feed_source entry_checks_source; /* the data is a struct entry_checks */

#endif
