/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_WIDENING_H
#define CMD_EXPLAIN_WIDENING_H

#include "cmd/explain/default_identity.h"

/* An issuer's `path` gives a SPIFFE ID to every token that fits, unless that ID has an entry. So deleting the ID's last
 * entry, or giving that entry another ID, widens access. Each command that can do so asks first. */

void widening_warn(const char *path, const char *template); /* explains that, on standard error */

/* Lists the IDs that these writes would open on standard error. *question is NULL if there is none. Under SPIRE's
 * names, it does nothing. */
enum code widening_find(struct cli *cli, const struct entry_write *writes, size_t n, const char **question,
			struct err *err);
/* The same, and then asks unless `yes` is set. */
enum code widening_confirm(struct cli *cli, const struct entry_write *writes, size_t n, bool yes, struct err *err);
/* Whether any issuer has a `path`. If not, a caller need not collect its writes. */
enum code widening_is_possible(struct cli *cli, bool *out, struct err *err);

#define WIDENING_YES_HELP "Do not ask before opening a SPIFFE ID to all tokens that fit an issuer's path"

#endif
