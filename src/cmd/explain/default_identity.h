/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_DEFAULT_IDENTITY_H
#define CMD_EXPLAIN_DEFAULT_IDENTITY_H

#include "cli/cli.h"

#include "types.pb-c.h"

/* The SPIFFE libraries use a workload's first SVID (proto/entry_age.h has the order). An edit or a deletion can change
 * that default identity, and so can a creation at SPIRE's agent. Each command that writes entries warns of that:
 *
 *   struct identity_check check = { cli };
 *   identity_check_run(&check, writes, n);
 *   ... the command writes ...
 *   identity_check_report(&check, &writes[i]);   for each write that has succeeded, or is planned
 *   identity_check_end(&check);
 *
 * The check never fails a command. Under SPIRE's names, it does nothing. */

struct entry_write {
	const char *id;          /* empty: the server generates it */
	const Pb__Entry *before; /* NULL: there is no such entry, or the command has not read it */
	const Pb__Entry *after;  /* NULL: a deletion */
	bool is_creation;        /* the write fails if an entry has the ID */
	struct strings warnings; /* set by identity_check_run, in cli->arena */
};

struct identity_check {
	struct cli *cli;
	int64_t spent_ms;
	size_t n_warnings;
	bool is_partial, is_unavailable;
};

/* Call it before the writes, because it compares them with the stored entries. It may be repeated for each batch. */
void identity_check_run(struct identity_check *check, struct entry_write *writes, size_t n);
void identity_check_report(struct identity_check *check, const struct entry_write *write); /* on standard error */
void identity_check_end(const struct identity_check *check); /* says what was not printed or not checked */

#endif
