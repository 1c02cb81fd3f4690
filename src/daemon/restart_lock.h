/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_RESTART_LOCK_H
#define DAEMON_RESTART_LOCK_H

#include "server/server.h"

/* Lets `restart` run on several nodes at once, and stop only one of them at a time. The lock ends with the process, so
 * it covers the time until the other members see this node as down. */
struct restart_lock {
	struct server *server;
};

/* From now on the node answers the other members. `lock` must outlive the replica. */
void restart_lock_serve(struct restart_lock *lock, struct server *server);

/* In a task. Takes the lock for a minute, or until departure_cancel; a node that is stopping keeps it. Members that are
 * down are not asked. UNAVAILABLE: try again. UNIMPLEMENTED: a member restarts without the lock. */
enum code restart_lock_take(struct restart_lock *lock, struct err *err);

#endif
