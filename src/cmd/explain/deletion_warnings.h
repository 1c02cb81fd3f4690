/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_DELETION_WARNINGS_H
#define CMD_EXPLAIN_DELETION_WARNINGS_H

#include "cli/cli.h"

/* Before a deletion or a ban: says on standard error which workloads lose their identities, and until when the issued
 * SVIDs stay valid. It never fails or asks. Under SPIRE's names, it does nothing. */

void deletion_warn_entries(struct cli *cli, const char **entry_ids, size_t n);
void deletion_warn_agent(struct cli *cli, const char *agent_id);

#endif
