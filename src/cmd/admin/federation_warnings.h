/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_FEDERATION_WARNINGS_H
#define CMD_ADMIN_FEDERATION_WARNINGS_H

#include "cli/cli.h"
#include "cluster.pb-c.h"
#include "types.pb-c.h"

/* Warnings about likely mistakes. They change no result, and SPIRE's names and servers get none. */

/* The state of a trust domain; NULL: it is not known. A write needs the state from before the write. */
const Pb__ClusterFederation *federation_state_of(struct cli *cli, const char *td);
/* After `bundle` was stored. */
void warn_of_stored_bundle(struct cli *cli, const Pb__ClusterFederation *before, const Pb__Bundle *bundle);
void warn_of_relationship(struct cli *cli, const Pb__ClusterFederation *before,
			  const Pb__FederationRelationship *relationship);

#endif
