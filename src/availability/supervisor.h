/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AVAILABILITY_SUPERVISOR_H
#define AVAILABILITY_SUPERVISOR_H

#include "base/loop.h"
#include "server/server.h"

/* What systemd hears of this node (sd_notify(3)): that it has started, how it is, that it does not hang. Without NOTIFY_SOCKET
 * nothing is said. */

/* Once the socket answers. "Started" is said when agents get answers, too; or when that takes long, for the next line of a
 * script may be what starts the node that this one waits for. */
void supervisor_run(struct server *server, struct loop *loop);

#endif
