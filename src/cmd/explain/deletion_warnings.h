/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_DELETION_WARNINGS_H
#define CMD_EXPLAIN_DELETION_WARNINGS_H

#include "cli/cli.h"
#include "types.pb-c.h"

/* Before a deletion or a ban: says on standard error which workloads lose their identities, and until when the issued
 * SVIDs stay valid. It never fails or asks. Under SPIRE's names, it does nothing. */

void deletion_warn_entries(struct cli *cli, const char **entry_ids, size_t n);
void deletion_warn_agent(struct cli *cli, const char *agent_id);
/* Before an eviction: a sentence that names the agent's own entries, which will remain. NULL: none is known. */
const char *deletion_remaining_entries(struct cli *cli, Pb__SPIFFEID *agent);

#endif
