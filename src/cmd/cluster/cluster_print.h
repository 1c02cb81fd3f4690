/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_CLUSTER_PRINT_H
#define CMD_CLUSTER_CLUSTER_PRINT_H

#include "cmd/cluster/status_report.h"

#include <stdbool.h>
#include <stdio.h>

enum status_detail {
	STATUS_USUAL,
	STATUS_ALL,   /* with every removed member and every orphaned authority */
	STATUS_BRIEF, /* for a small screen: without the lines that show nothing unusual */
};

/* The status for people: the verdict, the figures, the members, and each problem with its remedy. */
void cluster_print_status(FILE *out, const struct status_report *report, enum status_detail detail);

void cluster_print_strays_note(FILE *out, Pb__StrayAuthority *const *strays, size_t n); /* one line, unless n is 0 */
/* One orphaned authority, with the commands that revoke it if the server would accept them. */
void cluster_print_stray(FILE *out, const Pb__StrayAuthority *stray, bool has_quorum);
void cluster_put_orphan(struct buf *out, const Pb__StrayAuthority *orphan); /* as a JSON object */
void cluster_print_member(FILE *out, const Pb__ClusterMember *member, bool json);

/* status_json.c */
void cluster_print_member_json(FILE *out, const Pb__ClusterMember *member);
void cluster_print_removed(FILE *out, const Pb__ClusterRemoved *removed, size_t n_revoked);

#endif
