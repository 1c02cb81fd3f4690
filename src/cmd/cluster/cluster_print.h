/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_CLUSTER_PRINT_H
#define CMD_CLUSTER_CLUSTER_PRINT_H

#include "base/buf.h"
#include "cluster.pb-c.h"

#include <stdbool.h>
#include <stdio.h>

/* `cluster status`: one line of JSON with the fields of peers.md "Status as JSON"; for people the verdict, the
 * cluster's figures, a table of the members, and each problem with its remedy. */
void cluster_print_json(FILE *out, const Pb__ClusterStatus *status);
void cluster_print_pretty(FILE *out, const Pb__ClusterStatus *status);
/* The JSON members that a single server has too: its backups, its health and its problems. */
void cluster_put_health(struct buf *out, const Pb__ClusterStatus *status);
void cluster_print_problems(FILE *out, const Pb__ClusterStatus *status);
void cluster_print_removed(FILE *out, const Pb__ClusterRemoved *removed); /* JSON */
void cluster_print_stray(FILE *out, const Pb__StrayAuthority *stray); /* a warning, with what ends it */
void cluster_print_member(FILE *out, const Pb__ClusterMember *member, bool json); /* one of them alone */

#endif
