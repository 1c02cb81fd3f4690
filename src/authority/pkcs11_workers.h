/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_PKCS11_WORKERS_H
#define AUTHORITY_PKCS11_WORKERS_H

#include "authority/pkcs11_token.h"

#include <stdint.h>

/* The threads that call a PKCS #11 module. They replace base/offload.h here, because a loop that stops waits for its
 * offloaded jobs, and a call to a module may never return.
 *
 * At most settings->sessions calls run at a time, shared fairly between the owners of the tasks (base/fair_queue.h).
 * The functions wait with task_wait in a task, and block elsewhere. */
struct pkcs11_workers;

/* Copies the settings, and connects to the token. */
enum code pkcs11_workers_open(const struct pkcs11_settings *settings, struct pkcs11_workers **out, struct err *err);

/* Disconnects, or gives up after a few seconds if the module hangs. The process then skips its exit handlers, because
 * those of the module could hang too. No call may be waiting. */
void pkcs11_workers_close(struct pkcs11_workers *workers);

struct pkcs11_call {
	pkcs11_operation *operation;
	void *args; /* the operation gets a copy, which is copied back if it succeeds */
	size_t size;
	void (*discard)(void *args); /* frees the results in a copy that is not copied back; may be NULL */
	int64_t timeout_ms;          /* includes the wait for a session */
};

/* Returns the operation's result, DEADLINE_EXCEEDED or CANCELLED. After the latter two the operation may still run. */
enum code pkcs11_workers_call(struct pkcs11_workers *workers, const struct pkcs11_call *call, struct err *err);

#endif
