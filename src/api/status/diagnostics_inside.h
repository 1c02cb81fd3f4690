/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_DIAGNOSTICS_INSIDE_H
#define API_STATUS_DIAGNOSTICS_INSIDE_H

#include "api/call/call.h"
#include "config/config.h"
#include "diagnostics.pb-c.h"

/* Shared by the files of Cluster.Diagnostics. Each function runs in a task, and waits only for a bounded time. */

/* diagnostics_facts.c. The facts are not redacted yet. */
Pb__NodeFacts *diagnostics_facts(struct call *call);

/* diagnostics_disk.c. NULL: the file system did not respond in time. */
Pb__NodeDiskFacts *diagnostics_disk(struct call *call);

/* diagnostics_report.c. This node's answer, without secrets and without its name. */
Pb__MemberDiagnostics *diagnostics_report(struct call *call, bool with_files);

#endif
