/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_DRILL_INSIDE_H
#define CMD_DRILL_DRILL_INSIDE_H

/* Shared by the files that run `drill failover`. */

#include "api/status/cluster_decode.h"
#include "cli/cli.h"
#include "cmd/drill/drill.h"

#include "cluster.pb-c.h"

#include <sys/types.h>

enum { POLL_MS = 20, CALL_MS = 12 * 1000, RESTART_MS = 60 * 1000 };

struct drill {
	struct arena *arena;
	struct drill_target targets[DRILL_TARGETS_MAX];
	struct client *clients[DRILL_TARGETS_MAX];
	size_t n;
	size_t preferred;                 /* the target that answered last; a hung target then delays only one call */
	size_t n_unanswered;              /* calls whose outcome is unknown */
	const Pb__ClusterStatus *cluster; /* under test, as it was at the start */
	const char *cluster_address;      /* of the node that reported `cluster` */
	const char *socket;               /* of the local server */
	const char *local;                /* that server's name, if the drill signals it */
	pid_t signaled;                   /* the process that got the last signal */
	char run[9];                      /* the random part of the test entries' IDs */
	int64_t expiry_ms;                /* of those entries, by clock_wall_ms on this machine */
	struct drill_load *load;
	struct drill_endpoint *endpoint;
	const char *leader;              /* the last one seen */
	uint64_t term;                   /* of that leader */
	size_t turns[DRILL_TARGETS_MAX]; /* for each of report.nodes: the round of its last turn, or 0 */
	struct drill_report report;
};

/* drill_cluster.c: the members under test, and calls to them */
void drill_sleep_ms(int64_t ms);
enum code drill_call(struct drill *drill, size_t at, struct rpc rpc, struct arena *arena, struct err *err);
/* Calls one target after the other, until one is available. */
enum code drill_call_any(struct drill *drill, struct rpc rpc, struct err *err);
enum code drill_status_of(struct drill *drill, size_t at, Pb__ClusterStatus **out, struct err *err);
const Pb__ClusterMember *drill_find_member(const Pb__ClusterStatus *status, const char *name);
bool drill_is_member(const struct drill *drill, const Pb__ClusterStatus *status);
const char *drill_describe(const struct drill *drill, const char *address, const Pb__ClusterStatus *status);
enum code drill_find_socket(struct drill *drill, struct cli *cli, struct err *err);
/* Finds the targets, and checks that they belong to one cluster that can tolerate a failure. */
enum code drill_find_cluster(struct drill *drill, struct cli *cli, struct err *err);
/* Fills report.nodes, when the targets are final. */
void drill_list_nodes(struct drill *drill);

/* drill_local.c: the server on this machine */
bool drill_needs_local_server(const struct drill *drill);
enum code drill_local_pid(const struct drill *drill, pid_t *out, struct err *err);
enum code drill_local_status(struct drill *drill, Pb__ClusterStatus **out, struct err *err);
/* Finds the process that gets the signal, and checks that the drill may signal it. */
enum code drill_find_local_server(struct drill *drill, pid_t *pid, Pb__ClusterStatus **status, struct err *err);
enum code drill_await_permission(struct drill *drill, struct err *err);   /* to stop the local server */
enum code drill_check_local_server(struct drill *drill, struct err *err); /* once, before the drill changes anything */
enum code drill_await_restart(struct drill *drill, struct err *err);

/* drill_rounds.c */
int64_t drill_now_ms(const struct drill *drill);
void drill_see_leader(struct drill *drill, const char *name);
/* Adds the leader and the unreachable members to the timeline. Returns the status of a target that knows the current
 * leader, or NULL. */
const Pb__ClusterStatus *drill_survey(struct drill *drill);
void drill_begin_round(struct drill *drill, struct drill_round *round);
/* Adds the pauses of the current measurement to the report, except those of the member `excused`. */
void drill_note_pauses(struct drill *drill, const struct drill_load_result *load, const char *excused);
enum code drill_warm_up(struct drill *drill, struct err *err);
enum code drill_run_round(struct drill *drill, struct err *err);

/* drill_replace.c */
enum code drill_check_spare(const Pb__ClusterStatus *status, struct err *err);
enum code drill_drop_target(struct drill *drill, const char *name, struct err *err);
enum code drill_freeze_local(struct drill *drill, struct drill_round *round, struct err *err);
enum code drill_give_vote_back(struct drill *drill, const struct drill_round *round, struct err *err);

/* drill_isolate.c */
enum code drill_check_isolation(struct drill *drill, bool is_confirmed, struct err *err); /* also says what will fail */
enum code drill_isolate(struct drill *drill, struct drill_round *round, struct err *err);

/* drill_agents.c: the real agents during an isolation. `isolated` is the member that is cut off; "": all are. */
struct rotation_agents;
/* Lists the connected agents in `arena`. Fails if the isolation would let one of them expire. */
enum code drill_check_agents(struct drill *drill, const char *isolated, struct arena *arena,
			     struct rotation_agents *out, struct err *err);
/* After the recovery: adds those of them that have expired to the report. */
enum code drill_count_expired_agents(struct drill *drill, const char *isolated, const struct rotation_agents *before,
				     struct err *err);

/* drill_endpoint.c: these do nothing without a bundle endpoint */
void drill_watch_endpoint(struct drill *drill);
void drill_report_endpoint(struct drill *drill);

/* drill_verify.c: after the load has stopped */
void drill_verify_and_delete_entries(struct drill *drill);
void drill_delete_agents(struct drill *drill);

#endif
