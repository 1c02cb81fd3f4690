/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_DRILL_SIGNING_H
#define CMD_DRILL_DRILL_SIGNING_H

#include "cmd/cluster/snapshot_assess.h"

/* The part of `drill restore` that proves that agents would trust what a restored server signs. */

struct drill_signing {
	bool x509, jwt;      /* an SVID of that kind was signed and verified */
	const char *summary; /* what was tested, or why nothing was */
};

/* Whether the backup's keys can still sign without an upstream CA. */
bool drill_signing_is_possible(const struct assessment *assessment);

/* If the server at `socket` has the keys, mints an X509-SVID and a JWT-SVID there, and verifies them against the
 * backup's trust bundle. Otherwise, with an upstream CA, verifies the chain of the backup's CA. */
enum code drill_signing_check(const struct assessment *assessment, const char *socket, bool has_keys,
			      struct drill_signing *out, struct err *err);

#endif
