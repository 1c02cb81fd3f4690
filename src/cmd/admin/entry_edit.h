/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_ENTRY_EDIT_H
#define CMD_ADMIN_ENTRY_EDIT_H

#include "cli/cli.h"
#include "types.pb-c.h"

/* Finds the entry to edit or delete. Exactly one of the two IDs must be given, and exactly one entry must match.
 * Refuses an entry of the registrar, and warns about an entry of a set. */
enum code entry_choose(struct cli *cli, const char *entry_id, const char *spiffe_id, Pb__Entry **out, struct err *err);

/* Writes those fields of `values` that are in the mask, and prints the result. *entry is the stored entry, before and
 * after the call. */
enum code entry_edit(struct cli *cli, Pb__Entry **entry, const Pb__Entry *values, Pb__EntryMask *mask, bool yes,
		     struct err *err);

#endif
