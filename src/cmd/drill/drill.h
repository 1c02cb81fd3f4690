/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_DRILL_H
#define CMD_DRILL_DRILL_H

#include "cmd/drill/drill_load.h"

#include <stdio.h>

/* What a drill has found: `drill failover` prints it. */
enum { DRILL_ROUNDS_MAX = 1000 };

struct drill_round {
	char from[64], to[64]; /* who led before and after */
	uint64_t term;
	int64_t stalled_ms;       /* the slowest write of the round */
	/* since the load began: `from` leads; the leadership is taken away; `to` leads */
	int64_t from_ms, taken_ms, to_ms;
	/* -kind replace: the frozen voter, the member that got its vote, and the time until `survives` was restored */
	char replaced[64], successor[64];
	int64_t repaired_ms;
};

struct drill_node {
	const char *name, *label; /* of the member; where it was asked */
	const struct drill_waits *waits;
};

struct drill_report {
	const char *kind;           /* "transfer", "step-down", "stop", "kill", "replace" */
	int64_t wanted;             /* rounds */
	struct drill_round *rounds; /* room for all: one that was not finished stands after the last of the `n` */
	size_t n;
	int64_t p50_ms, p99_ms, max_ms; /* of the rounds' stalls */
	struct drill_load_result load;
	uint64_t missing;
	const char *unchecked; /* nodes that could not be asked at the end; "" : none */
	const char *ended;     /* why it ended before all rounds were done; "": it did not */
	const char *td, *first; /* who led before all */
	struct drill_node nodes[DRILL_TARGETS_MAX];
	size_t n_nodes;
	int64_t length_ms; /* of the load */
};

void drill_sum_up(struct drill_report *report); /* the percentiles */
bool drill_passed(const struct drill_report *report);
void drill_print_json(FILE *out, const struct drill_report *report);
void drill_print_pretty(FILE *out, const struct drill_report *report);
void drill_print_failures(FILE *out, const struct drill_report *report); /* "UNAVAILABLE 3, connection lost 1" */
void drill_print_html(FILE *out, const struct drill_report *report);

#endif
