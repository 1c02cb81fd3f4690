/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_DRILL_LOAD_H
#define CMD_DRILL_DRILL_LOAD_H

#include "cmd/drill/drill_waits.h"
#include "cmd/drill/probe_agent.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The test load of a drill. For each target, one thread creates entries, one mints X509-SVIDs, and one renews a test
 * agent. A write that fails is retried at the next target until it is acknowledged, because a client waits that long.
 * Entry n of writer w has the path `/drill/<run>/<w>/<n>`, and the parent `/drill/<run>`. */
enum { DRILL_TARGETS_MAX = 9, DRILL_CODES = 17 };
enum { DRILL_MINT_MS = 100, DRILL_RENEW_MS = 300 }; /* a client sleeps for this long between two requests */

struct reach;

struct drill_target {
	struct reach *reach; /* has the credentials for `address`; NULL: `address` is a socket */
	const char *address;
	const char *name;        /* of the member */
	const char *api_address; /* at which agents reach the member */
	struct probe_agent *agent;
};

/* The writes of all clients that this process labels form one change in the history. */
void drill_label_writes(struct client *client, const char *note);
enum code drill_target_connect(const struct drill_target *target, int64_t timeout_ms, struct client **out,
			       struct err *err);

struct drill_load;

struct drill_load_options {
	const struct drill_target *targets; /* all of this outlives the load */
	size_t n;
	struct probe_entries entries;
	int64_t rate; /* writes a second, of all together */
	bool node_leaves; /* a node goes out of service, so UNAVAILABLE is no refusal */
};
enum code drill_load_start(const struct drill_load_options *options, struct drill_load **out, struct err *err);
void drill_load_stop(struct drill_load *load);  /* waits until the pending writes are acknowledged or time out */
void drill_load_abort(struct drill_load *load); /* the same, but they time out after a second */
void drill_load_free(struct drill_load *load);  /* stops it first; NULL is fine */

/* Restarts the clock, and forgets the latencies so far. The first writes also wait for their connections. */
void drill_load_end_warm_up(struct drill_load *load);
int64_t drill_load_age_ms(const struct drill_load *load);

/* Starts a measurement of the writes that are pending now or begin later, and of the pauses. */
void drill_load_measure(struct drill_load *load);
/* The drill has cut this target off. Until the next measurement, the time that a write waits there is no stall. */
void drill_load_excuse(struct drill_load *load, size_t target);

struct drill_load_progress {
	uint64_t acknowledged; /* since the start of the load */
	int64_t slowest_ms;    /* of the measurement, including the writes that are pending */
	int64_t pending_ms;    /* the age of the oldest pending write; 0: there is none */
	struct err rejection;  /* the last failure of a write that a retry cannot fix */
};
void drill_load_progress(struct drill_load *load, struct drill_load_progress *out);

struct drill_load_result {
	uint64_t writes;              /* acknowledged */
	uint64_t given_up;            /* never acknowledged within the time of a call */
	uint64_t failed[DRILL_CODES]; /* attempts, by gRPC code */
	uint64_t lost;                /* attempts whose connection ended */
	uint64_t svids, svids_refused;
	uint64_t renewals, renewals_refused; /* errors that agents retry are in `failed` */
	uint64_t workload_svids;             /* for test agents that have an entry */
	/* For each target, the longest time of the measurement without a minted SVID, and without one for its agent. */
	int64_t signing_pause_ms[DRILL_TARGETS_MAX], agent_pause_ms[DRILL_TARGETS_MAX];
	char refusal[256]; /* the last one's text */
};
void drill_load_result(struct drill_load *load, struct drill_load_result *out);
bool drill_load_acknowledged(struct drill_load *load, unsigned writer, uint64_t n); /* after the stop */
/* The latencies of the writes that waited longest at the target. Valid after the stop, until the load is freed. */
const struct drill_waits *drill_load_waits(const struct drill_load *load, unsigned target);

#endif
