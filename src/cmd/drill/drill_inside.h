/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_DRILL_INSIDE_H
#define CMD_DRILL_DRILL_INSIDE_H

/* Shared by drill.c and drill_replace.c. */

#include "cli/cli.h"
#include "cmd/drill/drill.h"

#include "cluster.pb-c.h"

#include <sys/types.h>

enum { POLL_MS = 20, RESTART_MS = 60 * 1000 };

#define SERVICE "/" NAME ".cluster.v1.Cluster/"

struct failover_options {
	struct cli_flags cli;
	int64_t rounds, rate;
	const char *kind, *report;
	bool yes;
};

struct drill {
	struct arena *arena;
	const struct failover_options *options;
	struct drill_target targets[DRILL_TARGETS_MAX];
	struct client *clients[DRILL_TARGETS_MAX];
	size_t n;
	const Pb__ClusterStatus *cluster; /* under test, as the first target reported it at the start */
	const char *socket;               /* of the local server */
	pid_t ended;                      /* the process that was signalled last */
	char run[9];
	const char *td;
	struct drill_load *load;
	struct drill_report report;
};

/* drill.c */
void drill_sleep_ms(int64_t ms);
enum code drill_call_any(struct drill *drill, const char *method, const void *request,
			 const ProtobufCMessageDescriptor *type, void **out, struct err *err);
enum code drill_status_of(struct drill *drill, size_t at, Pb__ClusterStatus **out, struct err *err);
enum code drill_own_status(struct drill *drill, Pb__ClusterStatus **out, struct err *err);
const Pb__ClusterMember *drill_find_member(const Pb__ClusterStatus *status, const char *name);
enum code drill_find_local_server(struct drill *drill, pid_t *pid, Pb__ClusterStatus **status, struct err *err);
void drill_begin_round(struct drill *drill, struct drill_round *round);

/* drill_replace.c */
enum code drill_check_spare(const Pb__ClusterStatus *status, struct err *err);
enum code drill_drop_target(struct drill *drill, const char *name, struct err *err);
enum code drill_freeze_own(struct drill *drill, struct drill_round *round, struct err *err);
enum code drill_give_vote_back(struct drill *drill, const struct drill_round *round, struct err *err);

#endif
