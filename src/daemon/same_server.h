/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_SAME_SERVER_H
#define DAEMON_SAME_SERVER_H

#include "preflight/next_start.h"
#include "server/server.h"

/* Would a start with another configuration lead to the server that runs now, with its data and its CA? */

/* In the server. Blocks. */
enum code same_server_describe(const struct server *server, struct arena *arena, struct running *out, struct err *err);

/* In the process that checks the next start, before its confinement, which would create a new data_dir. */
enum code same_server_check(const struct running *running, const struct config *next, struct arena *arena,
			    struct err *err);

#endif
