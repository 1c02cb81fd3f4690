/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_WRITE_CHECK_H
#define CMD_EXPLAIN_WRITE_CHECK_H

#include "cli/cli.h"
#include "entry_checks.pb-c.h"

#include <stdbool.h>

/* Asks the server about writes of entries (Cluster.CheckEntries), and prints its findings on standard error:
 *
 *   OWN_WRITE_CHECK check = { cli };
 *   TRY(write_check_run(&check, writes, n, CHECK_ALL, err));
 *   TRY(write_check_confirm(&check, yes, err));
 *   ... the command writes ...
 *   write_check_report(&check, &writes[i]);   for each write that has succeeded, or is planned
 *
 * Under SPIRE's names, and at SPIRE or release 0.6.0, nothing is checked. */

enum {
	CHECK_PROBLEMS =
		1 << 0, /* entries that cannot work; only a warning, because entries often precede their agents */
	CHECK_DEFAULTS = 1 << 1, /* running workloads that get another first SVID */
	/* An issuer's `path` gives a SPIFFE ID to every token that fits, unless that ID has an entry. So deleting the
	 * ID's last entry, or giving that entry another ID, widens access. */
	CHECK_ACCESS = 1 << 2,
	CHECK_ALL = CHECK_PROBLEMS | CHECK_DEFAULTS | CHECK_ACCESS,
};

#define WIDENING_YES_HELP "Do not ask before opening a SPIFFE ID to all tokens that fit an issuer's path"

struct entry_write {
	const char *id;         /* empty: the server generates it */
	const Pb__Entry *after; /* NULL: a deletion */
	bool is_creation;       /* the write fails if an entry has the ID */

	const Pb__EntryWarning **warnings; /* set by write_check_run, in cli->arena */
	size_t n_warnings;
};

struct write_check {
	struct cli *cli;

	/* Private. */
	int64_t spent_ms;
	bool is_unavailable, lacks_templates, is_partial, has_reported;
	size_t n_defaults, n_problems, n_more, n_unchecked;
	const Pb__EntryWarning **queued;
	size_t n_queued;
	struct covered_write *covered;
	size_t n_covered;
	struct strings kept_paths;
};

/* Call it before the writes. It may be repeated for the parts of a file. Only CHECK_ACCESS can make it fail. */
enum code write_check_run(struct write_check *check, struct entry_write *writes, size_t n, unsigned topics,
			  struct err *err);
/* Lists the SPIFFE IDs that the checked writes would open. Returns a question about them, or NULL if there is none. */
const char *write_check_risk(struct write_check *check);
enum code write_check_confirm(struct write_check *check, bool yes, struct err *err); /* asks it, unless `yes` is set */

void write_check_report(struct write_check *check, const struct entry_write *write);
void write_check_end(struct write_check *check); /* prints the problems, and what was not checked */
#define OWN_WRITE_CHECK __attribute__((cleanup(write_check_end))) struct write_check

#endif
