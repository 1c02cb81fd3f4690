/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_FEDERATION_WARNINGS_H
#define CMD_EXPLAIN_FEDERATION_WARNINGS_H

#include "cli/cli.h"
#include "cluster.pb-c.h"
#include "types.pb-c.h"

/* Warnings about likely mistakes. SPIRE's names get none. */

/* The state of a trust domain; NULL: it is not known. A write needs the state from before the write. */
const Pb__ClusterFederation *federation_state_of(struct cli *cli, const char *td);
/* Says that the bundle has a CA of another trust domain; NULL: it has none. */
const char *foreign_ca_risk(const char *td, const Pb__Bundle *bundle, struct arena *arena);
/* Asks before such a bundle is stored, unless `yes` is set. `bundle` may be NULL. */
enum code confirm_foreign_ca(struct cli *cli, const char *td, const Pb__Bundle *bundle, bool yes, struct err *err);
#define FOREIGN_CA_YES_HELP "Do not ask before storing a bundle that has a CA of another trust domain"

/* After `bundle` was stored. */
void warn_of_stored_bundle(struct cli *cli, const Pb__ClusterFederation *before, const Pb__Bundle *bundle);
void warn_of_relationship(struct cli *cli, const Pb__ClusterFederation *before,
			  const Pb__FederationRelationship *relationship);

#endif
