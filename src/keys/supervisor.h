/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KEYS_SUPERVISOR_H
#define KEYS_SUPERVISOR_H

#include "keys/connection.h"

/* Keeps the key process running. A thread replaces the process if it exits or does not answer. Thread-safe. */

/* `reload` prepares each replacement through the connection `fd`, before any other request can reach it. */
enum code key_supervisor_start(enum code (*reload)(int *fd, struct err *err), struct err *err);
void key_supervisor_stop(void); /* also if it has not started */

/* UNAVAILABLE, with the cause, while the key process cannot answer. Never waits. */
enum code key_supervisor_check(struct err *err);

/* Like key_exchange, but connects if *fd is -1. If the process has exited, waits briefly for the next one, and repeats
 * the request. With a NULL `fd`, the call has a connection of its own. */
enum code key_supervisor_call(int *fd, struct key_call *call, struct err *err);

#endif
