/* SPDX-License-Identifier: Apache-2.0 */
/* A request is small and sent with one sendmsg, so one recvmsg receives all of it. */
#include "daemon/control.h"

#include "base/fault.h"
#include "base/fd_passing.h"
#include "base/file.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/systemd.h"
#include "base/task.h"
#include "net/conn_limit.h"
#include "net/listener.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define SOCKET_NAME "control.sock"

enum { REQUEST_MAX = 2048, REPLY_MAX = 32 << 10, REQUEST_MS = 5000, REPLY_S = 60 };

const char *control_runtime_path(const char *name, struct arena *arena)
{
	const char *directories = getenv("RUNTIME_DIRECTORY"), *chosen = NULL;
	char *rest = directories != NULL ? arena_strdup(arena, directories) : NULL;

	/* A drop-in file can add directories, and systemd sorts them. */
	for (const char *at; (at = strsep(&rest, ":")) != NULL;)
		if (at[0] == '/' && (chosen == NULL || strcmp(strrchr(at, '/'), "/" NAME) == 0))
			chosen = at;
	return chosen != NULL ? arena_printf(arena, "%s/%s", chosen, name) : NULL;
}

/* --- the server --- */

struct control {
	struct listener *listener;
	control_fn *handle;
	void *ctx;
};

struct connection {
	const struct control *control;
	int fd;
	struct control_request request; /* its text is NULL if none has arrived */
	char bytes[REQUEST_MAX + 1];
};

static void receive_request(void *arg)
{
	struct connection *conn = arg;
	int timeout_ms = (int)fault_number("control.request_ms", REQUEST_MS);
	int n_ready = poll(&(struct pollfd){ .fd = conn->fd, .events = POLLIN }, 1, timeout_ms);
	size_t n_fds = 1;

	if (n_ready == 0)
		conn_limit_log(CONN_LIMIT_REQUEST_TIME, conn->fd, NULL);
	if (n_ready <= 0 ||
	    receive_with_fds(conn->fd, (struct iovec){ conn->bytes, REQUEST_MAX }, &conn->request.fd, &n_fds, 0) <= 0)
		return;
	conn->request.command = (enum control_command)conn->bytes[0];
	conn->request.text = conn->bytes + 1;
}

static void shorten(struct buf *text)
{
	static const char note[] = "(more changes are in the server's log)\n";

	if (text->len <= REPLY_MAX)
		return;
	text->len = REPLY_MAX - strlen(note);
	while (text->len > 0 && text->data[text->len - 1] != '\n')
		text->len--;
	buf_puts(text, note);
}

static void answer(struct connection *conn)
{
	OWN_BUF text = { 0 };
	OWN_BUF reply = { 0 };
	struct err err = { 0 };
	enum code rc = conn->control->handle(conn->control->ctx, &conn->request, &text, &err);

	shorten(&text);
	buf_put(&reply, (char)('A' + rc));
	buf_puts(&reply, rc == CODE_OK ? buf_text(&text) : err.text);
	send(conn->fd, reply.data, reply.len, MSG_NOSIGNAL); /* it fits into the socket's buffer */
}

static void close_connection(void *arg)
{
	struct connection *conn = arg;

	if (conn->request.fd >= 0)
		close(conn->request.fd);
	close(conn->fd);
	free(conn);
}

static void serve_connection(void *arg)
{
	struct connection *conn = arg;

	offload_wait(receive_request, conn);
	if (conn->request.text != NULL && !task_cancelled())
		answer(conn);
	close_connection(conn);
}

static bool is_trusted(int fd)
{
	struct ucred peer;
	socklen_t len = sizeof peer;

	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 && (peer.uid == 0 || peer.uid == geteuid());
}

static void accepted(void *control, int fd)
{
	struct connection *conn = xcalloc(1, sizeof *conn);

	conn->control = control;
	conn->fd = fd;
	conn->request.fd = -1;
	if (!is_trusted(fd) || task_spawn(loop_self(), "control request", serve_connection, conn) == NULL)
		close_connection(conn);
}

struct control *control_open(control_fn *handle, void *ctx, struct arena *arena)
{
	const char *path = control_runtime_path(SOCKET_NAME, arena);
	struct control *control = arena_zalloc(arena, sizeof *control);
	struct err err = { 0 };

	if (path == NULL || !systemd_listens())
		return NULL;
	if (listener_unix(loop_self(), path, &control->listener, &err) != CODE_OK) {
		log_warn("Failed to open the control socket; `systemctl reload` will fail", KV("error", err.text));
		return NULL;
	}
	control->handle = handle;
	control->ctx = ctx;
	listener_accept(control->listener, accepted, control);
	return control;
}

void control_close(struct control *control)
{
	if (control != NULL)
		listener_close(TAKE(control->listener));
}

/* --- a command --- */

/* systemd sets MAINPID for ExecReload. Without it, RUNTIME_DIRECTORY is that of another service, such as a
 * configuration manager that runs this command. */
const char *control_service_path(const char *name, struct arena *arena)
{
	const char *path = getenv("MAINPID") != NULL ? control_runtime_path(name, arena) : NULL;

	return path ?: arena_printf(arena, "/run/" NAME "/%s", name);
}

static enum code connect_to(int fd, const char *path, struct err *err)
{
	const struct timeval limit = { .tv_sec = REPLY_S };
	struct sockaddr_un address = { .sun_family = AF_UNIX };

	snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
	setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
	setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
	if (connect(fd, (const struct sockaddr *)&address, sizeof address) == 0)
		return CODE_OK;
	if (errno == EACCES)
		return err_set(err, CODE_PERMISSION_DENIED, "the current user cannot open %s; run the command as root",
			       path);
	if (errno != ENOENT && errno != ECONNREFUSED)
		return err_errno(err, CODE_UNAVAILABLE, errno, "connect", path);
	return err_set(err, CODE_UNIMPLEMENTED,
		       "no server is listening at %s: the service is stopped or is starting; without systemd, "
		       "send SIGHUP to the server",
		       path);
}

static bool send_request(int fd, const struct control_request *request, struct arena *arena)
{
	char *bytes = arena_printf(arena, "%c%.*s", (char)request->command, REQUEST_MAX - 1, request->text);

	return send_with_fds(fd, (struct iovec){ bytes, strlen(bytes) }, &request->fd, request->fd >= 0, 0) > 0;
}

static enum code exchange(int fd, const struct control_request *request, struct arena *arena, const char **reply,
			  struct err *err)
{
	OWN_BUF bytes = { 0 };
	int code;

	TRY(connect_to(fd, control_service_path(SOCKET_NAME, arena), err));
	errno = 0;
	if (!send_request(fd, request, arena) || !file_read_fd(fd, REPLY_MAX + 1, &bytes) || bytes.len == 0)
		return errno == EAGAIN
			       ? err_set(err, CODE_DEADLINE_EXCEEDED, "the server did not reply within %d s", REPLY_S)
			       : err_set(err, CODE_UNAVAILABLE,
					 "the server closed the control socket without a reply; it accepts only root");
	for (size_t i = 0; i < bytes.len; i++)
		if (bytes.data[i] < ' ' && bytes.data[i] != '\n')
			bytes.data[i] = ' ';
	code = bytes.data[0] - 'A';
	if (code < CODE_OK || code > CODE_UNAUTHENTICATED)
		code = CODE_UNKNOWN;
	if (code != CODE_OK)
		return err_set(err, (enum code)code, "%s", buf_text(&bytes) + 1);
	*reply = arena_strdup(arena, buf_text(&bytes) + 1);
	return CODE_OK;
}

enum code control_call(const struct control_request *request, struct arena *arena, const char **reply, struct err *err)
{
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	enum code rc;

	if (fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "socket", SOCKET_NAME);
	rc = exchange(fd, request, arena, reply, err);
	close(fd);
	return rc;
}
