/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_FEDERATION_PARTNER_H
#define CMD_FEDERATION_PARTNER_H

#include "cli/cli.h"
#include "cluster.pb-c.h"
#include "types.pb-c.h"

/* The states of all trust domains that the caller may see, and the members' bundle endpoints. Counting entries
 * takes time in proportion to their number. */
enum code partner_states(struct cli *cli, bool count_entries, Pb__ClusterFederation **out, struct err *err);

/* Warnings on standard error. */
void partner_warn_of_other_ca(const char *td, const char *other_td);
void partner_warn_of_no_entry(const char *td);

/* The content of a file of `federation export`. */
struct partner {
	const char *td, *url;
	const char *endpoint_id; /* NULL: https_web */
	const Pb__Bundle *bundle;
};

/* Begins the notes that `federation export` prints after the file, on standard error. */
#define PARTNER_FIRST_NOTE "Fingerprint: "

const char *partner_profile(const struct partner *partner);
/* People compare it across versions, so its definition never changes. */
const char *partner_fingerprint(const struct partner *partner, struct arena *arena);

#endif
