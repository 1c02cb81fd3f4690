/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_MEMBER_ROWS_H
#define CMD_CLUSTER_MEMBER_ROWS_H

#include "cluster.pb-c.h"

#include <stdio.h>

/* Prints the table of members. A terminal gets the columns that fit. A pipe gets all, at fixed positions. */
void member_rows_print(FILE *out, const Pb__ClusterMember *const *members, size_t n);

#endif
