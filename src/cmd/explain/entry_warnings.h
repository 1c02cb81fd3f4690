/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_ENTRY_WARNINGS_H
#define CMD_EXPLAIN_ENTRY_WARNINGS_H

#include "cmd/explain/explain_lookup.h"

/* Prints what explain_entry finds on standard error, for the commands that write entries. A check never fails the
 * command, because entries often come before their agents. Under SPIRE's names, nothing is checked. */
struct entry_warnings { /* { { cli } } */
	struct lookups lookups;
	int64_t deadline_ms;
	size_t n_seen, n_printed, n_more, n_unchecked;
};

void entry_warnings_check(struct entry_warnings *warnings, const Pb__Entry *entry); /* ignores NULL */
void entry_warnings_end(struct entry_warnings *warnings); /* prints the counts, and frees the lookups */
#define OWN_WARNINGS __attribute__((cleanup(entry_warnings_end))) struct entry_warnings

#endif
