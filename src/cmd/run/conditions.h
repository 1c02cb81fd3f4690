/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_RUN_CONDITIONS_H
#define CMD_RUN_CONDITIONS_H

#include "ca/key_manager.h"
#include "cmd/run/reload.h"

/* The jobs that check what the next start needs: the state, the keys, and the configured files. */
struct conditions {
	struct server *server;
	struct key_manager *keys;
	struct reloader *reloader;
};

void conditions_start(struct conditions *conditions); /* in a task; the struct must outlive its loop */

#endif
