/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_STATUS_WATCH_H
#define CMD_CLUSTER_STATUS_WATCH_H

#include "cmd/cluster/cluster_print.h"

typedef enum code status_collect_fn(struct cli *cli, struct status_report *out, struct err *err);

/* `status -watch`: prints the status again and again, until a signal terminates the process. Returns only an error: the
 * output cannot be written, or the first answer of a server is a refusal. */
enum code status_watch(struct cli *cli, status_collect_fn *collect, enum status_detail detail, int64_t interval_ms,
		       struct err *err);

#endif
