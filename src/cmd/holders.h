/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_HOLDERS_H
#define CMD_HOLDERS_H

#include "cli/cli.h"
#include "holders.pb-c.h"

/* Reads and describes the holders of identities, for `holders`, deletions and the console. Results are in
 * cli->arena. */

/* Reads pages until there are `max` holders. Then `next_page` is not 0. */
enum code holders_fetch(struct cli *cli, const Pb__HoldersRequest *request, size_t max, Pb__Holders **out,
			struct err *err);

/* Sentences about what the answer may lack; empty if it lacks nothing. `holders` may be NULL. */
const char *holders_gaps(const Pb__Coverage *coverage, const Pb__Holders *holders, struct arena *arena);
/* "5m ago", "in 1h", or "" for 0. */
const char *holders_time(int64_t unix_s, const Pb__Coverage *coverage, struct arena *arena);

const char *holding_serial_text(const Pb__Holding *holding, struct arena *arena); /* hexadecimal; "": none */

/* The ID of the CA that has signed the X509-SVID; only its first digits if `all` lacks it. `all` may be NULL. */
struct Pb__Authorities;
const char *holding_authority(const Pb__Holding *holding, const struct Pb__Authorities *all, struct arena *arena);
const struct Pb__Authorities *holders_authorities(struct cli *cli); /* NULL if the caller may not list them */

/* These append JSON members. */
void holders_put_json(struct buf *out, const Pb__Holders *holders, const struct Pb__Authorities *all,
		      struct arena *arena);
void usage_put_json(struct buf *out, const Pb__Usage *usage);

#endif
