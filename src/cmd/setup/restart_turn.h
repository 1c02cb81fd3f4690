/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETUP_RESTART_TURN_H
#define CMD_SETUP_RESTART_TURN_H

#include "cluster.pb-c.h"
#include "setup/unit.h"

/* Decides when the cluster can tolerate a restart of the service on this machine. The running server can be of any
 * release. All functions block. */

struct restart_turn {
	const struct unit *unit;
	const char *version; /* of the installed binary */
	const char *socket;  /* in the configuration; NULL: unknown */
	int64_t timeout_ms;
};

/* Returns when this node may restart. Restart it at once, or call restart_give_up_turn. */
enum code restart_await_turn(const struct restart_turn *turn, struct err *err);
void restart_give_up_turn(struct arena *arena);

/* FAILED_PRECONDITION if the restart would change this node to version `installed` while a member, up or down, is too
 * old to run beside it. The other members would then refuse this node. */
enum code restart_check_versions(const Pb__ClusterStatus *status, const char *installed, struct err *err);

/* The rule for members that are not up. No member's state has changed for `unchanged_ms`. *wait is the reason to wait,
 * or NULL. FAILED_PRECONDITION: the restart is unsafe, and waiting is useless. */
enum code restart_check_members(const Pb__ClusterStatus *status, int64_t unchanged_ms, struct arena *arena,
				const char **wait, struct err *err);

/* Returns why the server with this process ID is not back in the cluster yet, or NULL. */
const char *restart_why_not_up(const struct restart_turn *turn, pid_t pid, struct arena *arena);

#endif
