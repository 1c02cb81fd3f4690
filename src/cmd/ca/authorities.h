/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CA_AUTHORITIES_H
#define CMD_CA_AUTHORITIES_H

#include "authorities.pb-c.h"
#include "cli/cli.h"

/* The authorities of all members, or of a single server (proto/authorities.proto).
 *
 * authorities_collect makes one call, which needs no quorum. The list includes the authorities of members that are
 * down, and `nodes` has an error for each such member. The function uses only cli_call, and prints nothing. The list
 * lives in cli->replies if that is set, and otherwise in cli->arena. */
enum code authorities_collect(struct cli *cli, const Pb__Authorities **out, struct err *err);

/* What `status` reports about unhealthy members and a lost quorum: a line for each problem, with its remedy. Only the
 * server knows which change of membership is safe, so `ca rotate` has no such advice of its own. Returns the number of
 * lines, which is 0 if the server does not answer. The lines live in cli->replies. */
size_t authorities_member_problems(struct cli *cli, const char ***lines);

const char *authority_kind_name(const Pb__Authority *authority);  /* "x509" or "jwt" */
const char *authority_state_name(const Pb__Authority *authority); /* "active", "prepared", "old", "orphaned", ... */

/* The node's active or prepared authority of one kind. NULL: it has none. */
const Pb__Authority *authorities_find(const Pb__Authorities *all, const char *node, bool jwt,
				      Pb__Authority__State state);

/* Append JSON objects: the document of `ca list -output json`, and one element of its list. */
void authorities_put_json(struct buf *out, const Pb__Authorities *all);
void authority_put_json(struct buf *out, const Pb__Authority *authority);

/* Prints the table of `ca list` on standard output, and its notes on standard error. `kind` is "x509", "jwt", or NULL
 * for both. `node` selects one node, and NULL selects all. */
void authorities_print_table(const Pb__Authorities *all, const char *kind, const char *node);

#endif
