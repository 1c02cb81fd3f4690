/* SPDX-License-Identifier: Apache-2.0 */
/* A race (net/race.h) on a loop: a handle for each of its places, which is made once and never again, as libuv closes a
 * handle later than it is told to. */
#include "net/dialing.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/resolve.h"
#include "base/task.h"
#include "net/race.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

struct dialing {
	uv_timer_t timer;
	uv_poll_t polls[RACE_PLACES];
	enum { UNUSED, POLLED, CLOSING } states[RACE_PLACES];
	struct loop *loop;
	struct race *race;
	dialing_fn *done; /* NULL: cancelled */
	void *ctx;
	int handles; /* that will still be closed */
	char host[DIALING_HOST_MAX], port[DIALING_PORT_MAX];
	enum { FAILED_TO_CONNECT, FAILED_TO_RESOLVE, FAILED_WITH_EXPLANATION } failure;
};

static void handle_closed(uv_handle_t *handle)
{
	struct dialing *d = handle->data;

	if (--d->handles == 0)
		free(d);
}

static void stop_poll(struct dialing *d, size_t place)
{
	if (d->states[place] != POLLED)
		return;
	d->states[place] = CLOSING;
	uv_close((uv_handle_t *)&d->polls[place], handle_closed);
}

static void finish(struct dialing *d, int fd, int number, const char *why)
{
	dialing_fn *done = d->done;
	void *ctx = d->ctx;

	for (size_t i = 0; i < RACE_PLACES; i++)
		stop_poll(d, i);
	uv_close((uv_handle_t *)&d->timer, handle_closed);
	race_free(d->race); /* last: closing a handle uses the descriptor's number, which may be another thread's file
			       at once */
	d->race = NULL;
	if (done != NULL)
		done(ctx, fd, number, why);
}

static void lose(struct dialing *d)
{
	const struct race_loss loss = race_loss(d->race);
	struct err err = { 0 };
	int number = loss.number == ECONNREFUSED && !loss.refused ? EHOSTUNREACH : loss.number;

	if (race_explain(d->race, &err)) {
		d->failure = FAILED_WITH_EXPLANATION;
		finish(d, -1, number, err.text);
	} else if (loss.lookup != 0 || loss.unanswered) {
		d->failure = FAILED_TO_RESOLVE;
		err_set(&err, CODE_UNAVAILABLE, "lookup %s: %s", d->host,
			loss.unanswered ? "i/o timeout" : resolve_error(loss.lookup));
		finish(d, -1, number, err.text);
	} else {
		err_errno(&err, CODE_UNAVAILABLE, loss.number, "", NULL);
		finish(d, -1, number, err.text + strlen(": "));
	}
}

static void go_on(struct dialing *d);

static void on_poll(uv_poll_t *poll, int status __attribute__((unused)), int events __attribute__((unused)))
{
	go_on(poll->data);
}

static void on_timer(uv_timer_t *timer)
{
	go_on(timer->data);
}

/* Polls what the race waits for now, and nothing else. */
static void watch(struct dialing *d)
{
	for (size_t i = 0; i < RACE_PLACES; i++) {
		short events;
		int fd = race_fd(d->race, i, &events);

		if (fd < 0) {
			stop_poll(d, i);
		} else if (d->states[i] == UNUSED && uv_poll_init(loop_uv(d->loop), &d->polls[i], fd) == 0) {
			d->states[i] = POLLED;
			d->polls[i].data = d;
			d->handles++;
			uv_poll_start(&d->polls[i], events == POLLIN ? UV_READABLE : UV_WRITABLE, on_poll);
		}
	}
}

static void go_on(struct dialing *d)
{
	enum race_state state = race_go_on(d->race);
	int64_t left = race_due_ms(d->race) - clock_mono_ms();

	if (state == RACE_WON) {
		finish(d, race_take(d->race), 0, "");
	} else if (state == RACE_LOST) {
		lose(d);
	} else {
		watch(d);
		uv_timer_start(&d->timer, on_timer, left > 0 ? (uint64_t)left : 0, 0);
	}
}

bool dialing_split(const char *address, char host[DIALING_HOST_MAX], char port[DIALING_PORT_MAX])
{
	const char *colon = strrchr(address, ':');
	size_t len = colon != NULL ? (size_t)(colon - address) : 0;

	if (len > 1 && address[0] == '[' && address[len - 1] == ']') {
		address++;
		len -= 2;
	}
	if (len == 0 || len >= DIALING_HOST_MAX || strlen(colon + 1) >= DIALING_PORT_MAX)
		return false;
	snprintf(host, DIALING_HOST_MAX, "%.*s", (int)len, address);
	snprintf(port, DIALING_PORT_MAX, "%s", colon + 1);
	return true;
}

static void refuse(uv_timer_t *timer)
{
	struct dialing *d = timer->data;
	struct err err = { 0 };

	err_set(&err, CODE_INVALID_ARGUMENT, "address \"%s\" is not in the form HOST:PORT", d->host);
	finish(d, -1, EINVAL, err.text);
}

struct dialing *dialing_start(struct loop *loop, const char *address, int64_t timeout_ms, dialing_fn *done, void *ctx)
{
	struct dialing *d = xcalloc(1, sizeof *d);
	bool good = dialing_split(address, d->host, d->port);

	d->loop = loop;
	d->done = done;
	d->ctx = ctx;
	d->handles = 1;
	uv_timer_init(loop_uv(loop), &d->timer);
	d->timer.data = d;
	if (good)
		d->race = race_new(d->host, d->port, clock_mono_ms() + timeout_ms);
	else
		snprintf(d->host, sizeof d->host, "%s", address);
	uv_timer_start(&d->timer, good ? on_timer : refuse, 0, 0);
	return d;
}

void dialing_cancel(struct dialing *d)
{
	if (d == NULL)
		return;
	d->done = NULL;
	finish(d, -1, 0, "");
}

/* --- for tasks --- */

enum {
	BACKLOG_RETRY_MS = 10,
	SMALL_SEGMENT = 1024, /* with all headers, below the least MTU of IPv6 */
};

struct waiter {
	struct wait wait;
	struct dialing *dialing;
	const char *address;
	int fd;
	enum code rc;
	struct err *err;
};

static void wake_waiter(void *ctx, int fd, int number, const char *why)
{
	struct waiter *waiter = ctx;
	const struct dialing *d = waiter->dialing;
	enum code rc = number == ETIMEDOUT ? CODE_DEADLINE_EXCEEDED : CODE_UNAVAILABLE;

	waiter->fd = fd;
	if (fd >= 0)
		waiter->rc = CODE_OK;
	else if (d->failure == FAILED_TO_CONNECT)
		waiter->rc = err_set(waiter->err, rc, "dial tcp %s: connect: %s", waiter->address, why);
	else
		waiter->rc = err_set(waiter->err, rc, "%s%s", d->failure == FAILED_TO_RESOLVE ? "dial tcp: " : "", why);
	wait_done(&waiter->wait);
}

/* Keepalive probes find a dead host or network in about 20 s. Unlike a PING, a probe does not wake the server. */
static void set_options(int fd)
{
	enum { KEEP_IDLE_S = 15, KEEP_INTERVAL_S = 2, KEEP_COUNT = 3 };

	setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){ KEEP_IDLE_S }, sizeof(int));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &(int){ KEEP_INTERVAL_S }, sizeof(int));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &(int){ KEEP_COUNT }, sizeof(int));
	setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){ 1 }, sizeof(int));
}

static enum code connect_tcp(const char *address, int64_t timeout_ms, int segment_max, int *fd, struct err *err)
{
	struct waiter waiter = { .address = address, .err = err };
	enum code rc;

	if (strchr(address, ':') == NULL)
		return err_set(err, CODE_UNAVAILABLE, "dial tcp: address %s: missing port in address", address);
	waiter.dialing = dialing_start(loop_self(), address, timeout_ms, wake_waiter, &waiter);
	if (waiter.dialing->race != NULL)
		race_limit_segments(waiter.dialing->race, segment_max);
	rc = task_wait(&waiter.wait, INT64_MAX);
	if (!waiter.wait.done) {
		dialing_cancel(waiter.dialing);
		return err_set(err, rc, "the request was canceled");
	}
	TRY(waiter.rc);
	set_options(waiter.fd);
	*fd = waiter.fd;
	return CODE_OK;
}

enum code dialing_connect(const char *address, int64_t timeout_ms, int *fd, struct err *err)
{
	return connect_tcp(address, timeout_ms, 0, fd, err);
}

enum code dialing_connect_small(const char *address, int64_t timeout_ms, int *fd, struct err *err)
{
	return connect_tcp(address, timeout_ms, SMALL_SEGMENT, fd, err);
}

int dialing_connect_unix(const char *path, int64_t timeout_ms, int *out)
{
	struct sockaddr_un at = { .sun_family = AF_UNIX };
	int64_t deadline_ms = clock_mono_ms() + timeout_ms;
	int fd, number;

	if ((size_t)snprintf(at.sun_path, sizeof at.sun_path, "%s", path) >= sizeof at.sun_path)
		return ENAMETOOLONG;
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return errno;
	do /* no event says when a full backlog has room */
		number = connect(fd, (const struct sockaddr *)&at, sizeof at) == 0 ? 0 : errno;
	while (number == EAGAIN && clock_mono_ms() < deadline_ms && task_sleep(BACKLOG_RETRY_MS) == CODE_OK);
	if (number == 0)
		*out = fd;
	else
		close(fd);
	return number;
}
