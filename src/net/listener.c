/* SPDX-License-Identifier: Apache-2.0 */
/* accept4 until there is nothing left, once a turn at most ACCEPTS_A_TURN, so that a flood of connections does not keep
 * the loop from its other work. */
#include "net/listener.h"

#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/file_access.h"
#include "base/ip_port.h"
#include "base/log.h"
#include "base/resolve.h"
#include "net/place.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum {
	BACKLOG = 4096,
	ACCEPTS_A_TURN = 64,
	PAUSE_MS = 100,
	ROOM_MS = 10,
	BEHIND_MS = 1,
	WARN_AGAIN_MS = 60 * 1000,
	PORT_TRIES = 20
};

/* One of its sockets: a name may have several addresses. */
struct socket {
	uv_poll_t poll;
	int fd;
	struct listener *listener;
};

struct listener {
	struct socket sockets[RESOLVE_MAX];
	size_t n_sockets;
	uv_timer_t pause;
	int open_handles;
	bool tcp;
	dev_t device; /* of the UNIX socket's file */
	ino_t inode;
	int64_t warned_ms;
	listener_fn *accepted;
	void *ctx;
	bool (*make_room)(void *ctx); /* NULL: nobody can */
	void *room_ctx;
	bool (*is_behind)(void *ctx); /* NULL: never */
	bool has_share;
	enum conn_share share;
	char address[256];
};

/* --- accepting --- */

static void readable(uv_poll_t *poll, int status, int events);

static void listen_on(struct listener *l)
{
	for (size_t i = 0; i < l->n_sockets; i++)
		uv_poll_start(&l->sockets[i].poll, UV_READABLE, readable);
}

static void pause_over(uv_timer_t *timer)
{
	listen_on(timer->data);
}

static void pause_for(struct listener *l, uint64_t ms)
{
	for (size_t i = 0; i < l->n_sockets; i++)
		uv_poll_stop(&l->sockets[i].poll);
	uv_timer_start(&l->pause, pause_over, ms, 0);
}

static void take_a_break(struct listener *l, int why)
{
	bool room = (why == EMFILE || why == ENFILE) && l->make_room != NULL && l->make_room(l->room_ctx);

	if (log_is_due(&l->warned_ms, WARN_AGAIN_MS))
		log_warn("Cannot accept new connections; retrying", KV("address", l->address),
			 KV("error", strerror(why)), KV("subsystem_name", "endpoints"));
	pause_for(l, room ? ROOM_MS : PAUSE_MS);
}

static bool passes(int why) /* the connection's own trouble: the next one may do */
{
	return why == ECONNABORTED || why == EINTR || why == EPROTO || why == EPERM || why == ENETDOWN ||
	       why == ENOPROTOOPT || why == EHOSTDOWN || why == ENONET || why == EHOSTUNREACH || why == EOPNOTSUPP ||
	       why == ENETUNREACH;
}

static void readable(uv_poll_t *poll, int status __attribute__((unused)), int events __attribute__((unused)))
{
	const struct socket *socket = poll->data;
	struct listener *l = socket->listener;

	for (int n = 0; n < ACCEPTS_A_TURN; n++) {
		int64_t wait_ms = l->has_share ? conn_share_wait_ms(l->share) : 0;
		int fd, one = 1;

		if (l->is_behind != NULL && l->is_behind(l->ctx))
			wait_ms = BEHIND_MS;
		if (wait_ms > 0) {
			pause_for(l, (uint64_t)wait_ms);
			return;
		}
		fd = accept4(socket->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
		if (fd >= 0) {
			if (l->tcp)
				setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
			l->accepted(l->ctx, fd);
		} else if (errno == EAGAIN || errno == EWOULDBLOCK) {
			return;
		} else if (!passes(errno)) {
			take_a_break(l, errno);
			return;
		}
	}
}

void listener_accept(struct listener *l, listener_fn *accepted, void *ctx)
{
	l->accepted = accepted;
	l->ctx = ctx;
	listen_on(l);
}

void listener_when_short(struct listener *l, bool (*make_room)(void *ctx), void *ctx)
{
	l->make_room = make_room;
	l->room_ctx = ctx;
}

void listener_hold_while(struct listener *l, bool (*is_behind)(void *ctx))
{
	l->is_behind = is_behind;
}

void listener_use_share(struct listener *l, enum conn_share share)
{
	l->has_share = true;
	l->share = share;
}

/* --- opening --- */

static struct listener *listener_new(struct loop *loop, const int *fds, size_t n, bool tcp)
{
	struct listener *l = xcalloc(1, sizeof *l);

	l->tcp = tcp;
	l->open_handles = 1;
	uv_timer_init(loop_uv(loop), &l->pause);
	l->pause.data = l;
	for (size_t i = 0; i < n; i++) {
		struct socket *socket = &l->sockets[l->n_sockets++];

		socket->fd = fds[i];
		socket->listener = l;
		uv_poll_init(loop_uv(loop), &socket->poll, socket->fd);
		socket->poll.data = socket;
		l->open_handles++;
	}
	return l;
}

static enum code failed(struct err *err, int fd, const char *network, const char *address, const char *call, int why)
{
	char what[320];

	if (fd >= 0)
		close(fd);
	snprintf(what, sizeof what, "listen %s %s: %s", network, address, call);
	if (why == EACCES && strcmp(network, "unix") == 0)
		return file_access_error(err, CODE_UNAVAILABLE, why, "listen unix", address);
	return err_errno(err, CODE_UNAVAILABLE, why, what, NULL);
}

static void describe(int fd, char out[256])
{
	struct sockaddr_storage at = { 0 };
	socklen_t len = sizeof at;
	char host[128] = "", port[16] = "";

	getsockname(fd, (struct sockaddr *)&at, &len);
	getnameinfo((struct sockaddr *)&at, len, host, sizeof host, port, sizeof port, NI_NUMERICHOST | NI_NUMERICSERV);
	snprintf(out, 256, at.ss_family == AF_INET6 ? "[%s]:%s" : "%s:%s", host, port);
}

/* 0, or errno; `call`: which one failed. */
static int bind_and_listen(const struct address *to, bool both, int *out, const char **call)
{
	int one = 1, only = !both, why = 0;
	int fd = socket(to->at.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

	*call = "socket";
	if (fd < 0)
		return errno;
	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
	if (to->at.ss_family == AF_INET6)
		setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &only, sizeof only);
	*call = "bind";
	if (bind(fd, (const struct sockaddr *)&to->at, to->len) != 0) {
		why = errno;
	} else if (listen(fd, BACKLOG) != 0) {
		*call = "listen";
		why = errno;
	}
	if (why != 0)
		close(fd);
	else
		*out = fd;
	return why;
}

static bool has_ipv6(void)
{
	int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);

	if (fd >= 0)
		close(fd);
	return fd >= 0;
}

static int port_of(int fd)
{
	struct ip_port endpoint;

	ip_port_here(fd, &endpoint);
	return endpoint.port;
}

static void set_port(struct address *to, int port)
{
	if (to->at.ss_family == AF_INET6)
		((struct sockaddr_in6 *)&to->at)->sin6_port = htons((uint16_t)port);
	else
		((struct sockaddr_in *)&to->at)->sin_port = htons((uint16_t)port);
}

struct binding {
	const char *text; /* as it was asked for */
	bool both;        /* IPv6 that takes IPv4, too */
	int fds[RESOLVE_MAX];
	size_t n;
	int why;          /* the first failure, ... */
	const char *call; /* ...and where */
	bool taken;       /* an address is in use by another */
};

/* The addresses of one family. */
static void bind_family(struct binding *b, struct addresses *all, int family, int port)
{
	for (size_t i = 0; i < all->n; i++) {
		struct address *to = &all->list[i];
		const char *call;
		int why;

		if ((to->at.ss_family == AF_INET) != (family == AF_INET))
			continue;
		set_port(to, port != 0 || b->n == 0 ? port : port_of(b->fds[0]));
		why = bind_and_listen(to, b->both, &b->fds[b->n], &call);
		if (why == 0)
			b->n++;
		else if (b->why == 0) {
			b->why = why;
			b->call = call;
		}
		b->taken = b->taken || why == EADDRINUSE;
	}
}

static void close_all(struct binding *b)
{
	while (b->n > 0)
		close(b->fds[--b->n]);
}

/* All that can be had: the machine may lack IPv6, or the name have an address of another machine. Where an address is
 * in use by another program, the rest has to do, and the log says so: what listens on one of them today shall not fail
 * to start. */
static enum code bind_all(struct binding *b, struct addresses *all, int port, struct err *err)
{
	for (int tries = PORT_TRIES; tries > 0; tries--) {
		b->why = 0;
		b->taken = false;
		bind_family(b, all, AF_INET, port); /* first: listener_address is an IPv4 one then, as Go's */
		bind_family(b, all, AF_INET6, port);
		if (port != 0 || !b->taken)
			break;
		if (tries > 1)
			close_all(b); /* the port that the first one got is not free on the others */
	}
	if (b->n == 0)
		return failed(err, -1, "tcp", b->text, b->call, b->why);
	if (b->taken)
		log_warn("Another process uses this port on one of the host name's addresses; clients that connect to "
			 "that address will not reach this server",
			 KV("address", b->text), KV("subsystem_name", "endpoints"));
	return CODE_OK;
}

struct known_name {
	struct known_name *next;
	struct addresses *addresses;
	char name[];
};

static struct addresses *copy_of(const struct addresses *from)
{
	return xmemdup(from, sizeof *from + from->n * sizeof from->list[0]);
}

/* Each name is looked up once, at start-up, because a loop that opens its port again must not wait for DNS. */
static int resolve_once(const char *name, struct addresses **out)
{
	static struct known_name *_Atomic known;
	struct known_name *item;
	int failure;

	for (item = known; item != NULL; item = item->next) {
		if (strcmp(item->name, name) == 0) {
			*out = copy_of(item->addresses);
			return 0;
		}
	}
	failure = resolve(name, NULL, out);
	if (failure != 0)
		return failure;
	item = xmalloc(sizeof *item + strlen(name) + 1);
	item->addresses = copy_of(*out);
	strcpy(item->name, name);
	item->next = known;
	while (!atomic_compare_exchange_weak(&known, &item->next, item))
		;
	return 0;
}

enum code listener_tcp(struct loop *loop, const char *address, int port, struct listener **out, struct err *err)
{
	bool every = strcmp(address, "0.0.0.0") == 0 || strcmp(address, "::") == 0 || address[0] == '\0';
	bool both = every && has_ipv6(); /* as Go */
	OWN_STRUCT(addresses) all = NULL;
	char text[256];
	struct binding binding = { .text = text, .both = both };
	struct listener *l;
	int failure = resolve_once(both ? "::" : every ? "0.0.0.0" : address, &all);

	if (failure != 0)
		return err_set(err, CODE_UNAVAILABLE, "listen tcp: lookup %s: %s", address, resolve_error(failure));
	snprintf(text, sizeof text, strchr(address, ':') != NULL ? "[%.200s]:%d" : "%.200s:%d", address, port);
	TRY(bind_all(&binding, all, port, err));
	l = listener_new(loop, binding.fds, binding.n, true);
	describe(binding.fds[0], l->address);
	*out = l;
	return CODE_OK;
}

enum code listener_unix_check(const char *path, struct err *err)
{
	const size_t max = sizeof((struct sockaddr_un *)NULL)->sun_path - 1;

	if (strlen(path) > max)
		return err_set(err, CODE_UNAVAILABLE, "listen unix %s: bind: the path is longer than %zu characters",
			       path, max);
	return CODE_OK;
}

enum code listener_unix(struct loop *loop, const char *path, struct listener **out, struct err *err)
{
	struct sockaddr_un at = { .sun_family = AF_UNIX };
	struct listener *l;
	struct stat st;
	int fd;

	TRY(listener_unix_check(path, err));
	strcpy(at.sun_path, path);
	TRY(place_prepare(path, err));
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return failed(err, fd, "unix", path, "socket", errno);
	fchmod(fd, 0600); /* the file is born with it: nobody gets in before the mode below */
	if (bind(fd, (struct sockaddr *)&at, sizeof at) != 0)
		return failed(err, fd, "unix", path, "bind", errno);
	if (chmod(path, 0770) != 0)
		return failed(err, fd, "unix", path, "chmod", errno);
	if (listen(fd, BACKLOG) != 0)
		return failed(err, fd, "unix", path, "listen", errno);
	if (lstat(path, &st) != 0)
		return failed(err, fd, "unix", path, "stat", errno);
	l = listener_new(loop, &fd, 1, false);
	l->device = st.st_dev;
	l->inode = st.st_ino;
	snprintf(l->address, sizeof l->address, "%s", path);
	*out = l;
	return CODE_OK;
}

enum code listener_rename(struct listener *l, const char *path, struct err *err)
{
	if (rename(l->address, path) != 0)
		return failed(err, -1, "unix", path, "rename", errno);
	snprintf(l->address, sizeof l->address, "%s", path);
	return CODE_OK;
}

const char *listener_address(const struct listener *l)
{
	return l->address;
}

int listener_port(const struct listener *l)
{
	const char *colon = l->tcp ? strrchr(l->address, ':') : NULL;

	return colon == NULL ? 0 : atoi(colon + 1);
}

/* --- closing --- */

static void handle_closed(uv_handle_t *handle)
{
	struct listener *l = handle->type == UV_TIMER ? handle->data : ((struct socket *)handle->data)->listener;

	if (--l->open_handles == 0)
		free(l);
}

bool listener_has_path(const struct listener *l)
{
	struct stat st;

	return lstat(l->address, &st) == 0 && st.st_dev == l->device && st.st_ino == l->inode;
}

void listener_close(struct listener *l)
{
	if (l == NULL)
		return;
	if (!l->tcp && listener_has_path(l)) /* a successor may have replaced the socket */
		unlink(l->address);
	uv_close((uv_handle_t *)&l->pause, handle_closed);
	for (size_t i = 0; i < l->n_sockets; i++) {
		uv_close((uv_handle_t *)&l->sockets[i].poll, handle_closed);
		close(l->sockets[i].fd); /* last: closing the handle uses the number, which may be another thread's file
					    at once */
	}
}
