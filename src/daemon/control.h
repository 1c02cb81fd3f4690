/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_CONTROL_H
#define DAEMON_CONTROL_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

/* The control socket of the systemd service, $RUNTIME_DIRECTORY/control.sock, through which `reload` and `restart` talk
 * to the running server. It is not part of the gRPC API, because a request can carry an open file, and because its
 * path must not depend on a configuration file that is being edited.
 *
 * A connection carries one request, which is a command byte and a text, and one reply, which is a status code byte
 * and a text. A new CLI talks to the previous release's server during an upgrade, so never redefine a command. */

#define CONTROL_DELIVERY_SOCKET "monitor.sock" /* see monitor_deliver_config */

enum control_command {
	CONTROL_RELOAD = 'r', /* `fd` is the file and `text` its path, or else `text` says why it cannot be opened */
	CONTROL_CHECK = 'c',  /* like CONTROL_RELOAD, but applies nothing */
	CONTROL_LOCK = 'l',   /* restart_lock_take */
	CONTROL_UNLOCK = 'u',
};

struct control_request {
	enum control_command command;
	const char *text;
	int fd; /* -1: none */
};

/* The path of a file in the service's runtime directory, or NULL if the process has no such directory. */
const char *control_runtime_path(const char *name, struct arena *arena);

/* --- the server --- */

struct control;

/* Runs in a task of its own. On success, `reply` goes to the client. */
typedef enum code control_fn(void *ctx, const struct control_request *request, struct buf *reply, struct err *err);

/* Listens on this thread's loop. Returns NULL outside of a systemd service, and after logging a failure. */
struct control *control_open(control_fn *handle, void *ctx, struct arena *arena);
void control_close(struct control *control); /* NULL is fine */

/* --- a command --- */

const char *control_service_path(const char *name, struct arena *arena); /* in the server's runtime directory */

/* Returns the handler's result. UNIMPLEMENTED if no server listens at the socket. */
enum code control_call(const struct control_request *request, struct arena *arena, const char **reply, struct err *err);

#endif
