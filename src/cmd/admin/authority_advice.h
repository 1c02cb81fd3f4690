/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_AUTHORITY_ADVICE_H
#define CMD_ADMIN_AUTHORITY_ADVICE_H

#include "cli/cli.h"

/* For who changes authorities by hand: when the next step is safe. On standard error; it holds up no step, and what cannot be found
 * out is not said. */

/* From when on agents can know the authorities of this kind that wait: those of all members, or of the one that is asked. */
void advise_of_waiting(struct cli *cli, bool x509, bool all);
/* Before an authority is activated: a warning, if that time has not come. */
void advise_against_activating(struct cli *cli, const char *authority_id);

/* How many agents still have an SVID of an old X.509 authority. If it is `revocable`, also when to revoke it. */
void advise_of_old(struct cli *cli, const char *authority_id, bool revocable);
/* Before it is revoked: a warning, if any has. UNAVAILABLE: nor will the server do anything else now. */
enum code advise_against_revoking(struct cli *cli, const char *authority_id, struct err *err);

#endif
