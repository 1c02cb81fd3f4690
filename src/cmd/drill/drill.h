/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_DRILL_H
#define CMD_DRILL_DRILL_H

#include "cmd/drill/drill_load.h"

#include <stdio.h>

/* The result of `drill failover`. Times with the suffix _ms count from the end of the warm-up. */
enum { DRILL_ROUNDS_MAX = 1000, DRILL_CRITERIA_MAX = 11, DRILL_NOTES_MAX = 9 };

enum drill_kind {
	DRILL_TRANSFER,
	DRILL_STEP_DOWN,
	DRILL_STOP,
	DRILL_KILL,
	DRILL_REPLACE,
	DRILL_ISOLATE,
	DRILL_NO_QUORUM,
	DRILL_KINDS,
};

static inline bool drill_kind_isolates(enum drill_kind kind)
{
	return kind == DRILL_ISOLATE || kind == DRILL_NO_QUORUM;
}

struct drill_round {
	const char *from, *to; /* the leaders before and after */
	uint64_t term;
	bool begun;
	int64_t begin_ms, elected_ms; /* of the failure, and of the first sign of the new leader */
	int64_t stalled_ms;           /* the latency of the slowest write from begin_ms until writes resumed */
	/* -kind replace: the frozen voter, the member that got its vote, and the time until `survives` was restored */
	const char *replaced, *successor;
	int64_t repaired_ms;
	/* The kinds that isolate: the end of the isolation, and the time from then until all members were up */
	int64_t healed_ms, recovered_ms;
};

/* A member that is a voter, or that gets test load, or both. */
struct drill_node {
	const char *name;
	const char *address;             /* at which it got test load; NULL: it got none */
	const struct drill_waits *waits; /* of the writes that waited longest at this node; NULL without load */
	bool voter;
	bool absent; /* a voter that was not up at the start; the drill does not try to make it the leader */
	bool led;    /* writes were acknowledged while it was the leader */
	/* The longest time without an SVID in the rounds in which it should have served, for an administrator and for
	 * the test agent. */
	int64_t signing_pause_ms, agent_pause_ms;
	bool is_measured; /* there was such a round */
};

/* The drill's own signal makes a node down or frozen. A node is unreachable if another member reports that. */
enum drill_state { DRILL_LEADER, DRILL_DOWN, DRILL_FROZEN, DRILL_UNREACHABLE, DRILL_ISOLATED, DRILL_STATES };

struct drill_period {
	const char *node;
	enum drill_state state;
	int64_t begin_ms, end_ms; /* end_ms is -1 while the period is open */
};

/* What has happened while the members were apart, in all rounds. */
struct drill_isolation {
	int64_t seconds; /* of each round */
	uint64_t svids, workload_svids, renewals, writes;
	uint64_t watched_agents, expired_agents; /* real ones */
	/* Only without a quorum: */
	uint64_t unclean_writes; /* were acknowledged, or failed with another code than UNAVAILABLE */
	int64_t budget_s;        /* that was left at the end */
	uint64_t reattesting_agents;
	int64_t reattesting_end_s; /* when the first of their SVIDs expires */
};

struct drill_report {
	struct arena *arena;
	enum drill_kind kind;
	const char *td;
	int64_t wanted;         /* rounds */
	int64_t stall_limit_ms; /* 0: none */

	struct drill_round *rounds;     /* `wanted` of them; the one after the first `n` may have begun */
	size_t n;                       /* rounds whose stall was measured */
	size_t completed;               /* rounds after which the cluster was restored, too */
	int64_t final_stall_ms;         /* if the drill ended early: of the writes since the last round began */
	int64_t p50_ms, p99_ms, max_ms; /* of the rounds' stalls; max_ms includes final_stall_ms */

	struct drill_node nodes[DRILL_TARGETS_MAX];
	size_t n_nodes;
	struct drill_period *periods; /* in the order in which the drill noticed them */
	size_t n_periods;
	int64_t length_ms;

	struct drill_load_result load;
	struct drill_isolation isolation;
	const char *endpoint; /* the result for the bundle endpoint; NULL: there is none */
	uint64_t bundles_fetched, bundles_failed;
	uint64_t missing;
	size_t n_checked, n_unchecked;      /* nodes */
	const char *unchecked;              /* the nodes that could not be read at the end, with the errors; "": none */
	const char *ended;                  /* why the drill ended early; "": it did not */
	const char *failed_voter;           /* that could not take over leadership; NULL: none */
	const char *notes[DRILL_NOTES_MAX]; /* what the drill did not test */
	size_t n_notes;
};

/* A condition for passing. The drill passes if it meets all of them. */
struct drill_criterion {
	const char *key;   /* for JSON */
	const char *label; /* for people */
	const char *unit;  /* "" or " ms" */
	int64_t measured;
	int64_t limit; /* -1: none */
	bool is_tested; /* otherwise it is met only because nothing was measured */
	bool is_minimum;
	bool met;
};

/* drill_report.c */
const char *drill_kind_name(enum drill_kind kind);
const char *drill_state_name(enum drill_state state);
struct drill_node *drill_node_named(struct drill_report *report, const char *name); /* NULL: there is none */
const struct drill_node *drill_next_to_lead(const struct drill_report *report);     /* NULL: no voter is left */
void drill_add_note(struct drill_report *report, const char *text);
/* Does nothing if the node is in that state already. A new leader closes the period of the previous one. */
void drill_period_begin(struct drill_report *report, const char *node, enum drill_state state, int64_t at_ms);
/* With `node` NULL, closes the period of whichever node is in that state. */
void drill_period_end(struct drill_report *report, const char *node, enum drill_state state, int64_t at_ms);
/* If the voters that are not in an outage now are too few for a quorum, returns the others' names. Otherwise NULL. */
const char *drill_lost_voters(const struct drill_report *report);
int64_t drill_time_in(const struct drill_report *report, const char *node, enum drill_state state);
void drill_sum_up(struct drill_report *report); /* computes the percentiles, and closes all periods at length_ms */
size_t drill_criteria(const struct drill_report *report, struct drill_criterion out[DRILL_CRITERIA_MAX]);
bool drill_passed(const struct drill_report *report);
/* These return text in the report's arena. */
const char *drill_voter_names(const struct drill_report *report, bool led); /* "n1, n2" */
const char *drill_limit_text(const struct drill_report *report, const struct drill_criterion *criterion);
const char *drill_failed_calls_text(const struct drill_report *report); /* "Unavailable 3, connection lost 1" */

/* The longest time for which a node that should have served did not. */
struct drill_outage {
	int64_t ms;          /* -1: no such node was tested */
	const char *service; /* "writes", "signing" or "agents" */
	const char *node;    /* NULL for writes, which any node may take */
};
struct drill_outage drill_longest_outage(const struct drill_report *report);
const struct drill_round *drill_unfinished_round(const struct drill_report *report); /* NULL: there is none */

/* The operator's questions, with their answers: the longest outage, and more for an isolation. */
struct drill_answer {
	const char *label, *text;
};
enum { DRILL_ANSWERS_MAX = 6 };
size_t drill_answers(const struct drill_report *report, struct drill_answer out[DRILL_ANSWERS_MAX]);

/* drill_print.c, drill_page.c */
void drill_print_json(FILE *out, const struct drill_report *report);
void drill_print_pretty(FILE *out, const struct drill_report *report);
void drill_print_html(FILE *out, const struct drill_report *report);

#endif
