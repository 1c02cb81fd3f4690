/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_CONDITIONS_H
#define DAEMON_CONDITIONS_H

#include "ca/key_manager.h"
#include "daemon/reload.h"

/* The jobs that check what the next start needs: the state, the keys, and the configured files. */
struct conditions {
	struct server *server;
	struct key_manager *keys;
	struct reloader *reloader;
};

void conditions_start(struct conditions *conditions); /* in a task; the struct must outlive its loop */

#endif
