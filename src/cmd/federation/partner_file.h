/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_FEDERATION_PARTNER_FILE_H
#define CMD_FEDERATION_PARTNER_FILE_H

#include "cmd/federation/partner.h"

/* Reads a file of `federation export`, and checks that it is for the trust domain `name`. The path may be "-". The
 * results are in cli->arena. INVALID_ARGUMENT says what kind of file it is instead, and what to do. */
enum code partner_file_read(struct cli *cli, const char *name, const char *path, struct partner *partner,
			    const Pb__FederationRelationship **relationship, struct err *err);

#endif
