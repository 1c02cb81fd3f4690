/* SPDX-License-Identifier: Apache-2.0 */
/* `localhost` is two addresses without anybody being asked: what one of them does, the other has to make good. */
#include "base/clock.h"
#include "lib/fake_grpc.h"
#include "lib/test.h"
#include "net/dialing.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

/* Less than the two minutes after which the kernel gives up: a dial that waits for a silent address fails. */
enum { TIME_MS = 60000, FILLERS = 8 };

struct fixture {
	struct loop *loop;
	int calls, fd, number;
	char why[200], address[64];
};

static void done(void *ctx, int fd, int number, const char *why)
{
	struct fixture *f = ctx;

	f->calls++;
	f->fd = fd;
	f->number = number;
	snprintf(f->why, sizeof f->why, "%s", why);
	loop_stop(f->loop);
}

/* Port 0: any. Returns the port, or -1 if it is in use. */
static int listen_at(int family, int port, int backlog, int *fd)
{
	struct sockaddr_in6 six = { .sin6_family = AF_INET6,
				    .sin6_port = htons((uint16_t)port),
				    .sin6_addr = in6addr_loopback };
	struct sockaddr_in four = { .sin_family = AF_INET,
				    .sin_port = htons((uint16_t)port),
				    .sin_addr = { htonl(INADDR_LOOPBACK) } };
	struct sockaddr *at = family == AF_INET6 ? (struct sockaddr *)&six : (struct sockaddr *)&four;
	socklen_t len = family == AF_INET6 ? sizeof six : sizeof four;

	*fd = socket(family, SOCK_STREAM, 0);
	if (bind(*fd, at, len) != 0) {
		CHECK(port != 0 && errno == EADDRINUSE);
		close(*fd);
		return -1;
	}
	CHECK_NUM(listen(*fd, backlog), 0);
	CHECK_NUM(getsockname(*fd, at, &len), 0);
	return ntohs(family == AF_INET6 ? six.sin6_port : four.sin_port);
}

/* Nobody accepts there, and the queue is full: further packets are swallowed. */
static void fill(int port, int fds[FILLERS])
{
	struct sockaddr_in6 at = { .sin6_family = AF_INET6,
				   .sin6_port = htons((uint16_t)port),
				   .sin6_addr = in6addr_loopback };

	for (int i = 0; i < FILLERS; i++) {
		fds[i] = socket(AF_INET6, SOCK_STREAM | SOCK_NONBLOCK, 0);
		connect(fds[i], (struct sockaddr *)&at, sizeof at);
	}
	CHECK_NUM(poll(&(struct pollfd){ .fd = fds[0], .events = POLLOUT }, 1, TIME_MS), 1);
}

static void dial(struct fixture *f, const char *address)
{
	*f = (struct fixture){ .loop = loop_new("dialing") };
	snprintf(f->address, sizeof f->address, "%s", address);
	CHECK(dialing_start(f->loop, f->address, TIME_MS, done, f) != NULL);
	CHECK_NUM(f->calls, 0);
	loop_run(f->loop);
	loop_free(f->loop);
	CHECK_NUM(f->calls, 1);
}

static const char *localhost(int port)
{
	static char text[64];

	snprintf(text, sizeof text, "localhost:%d", port);
	return text;
}

TEST(the_next_address_is_tried_when_one_refuses)
{
	for (int i = 0; i < 2; i++) {
		struct fixture f;
		int listener, port = listen_at(i == 0 ? AF_INET : AF_INET6, 0, 8, &listener);

		dial(&f, localhost(port));
		CHECK(f.fd >= 0);
		close(f.fd);
		close(listener);
	}
}

static void dial_in_a_task(void *port)
{
	struct err err = { 0 };
	int fd, is_on = 0, idle_s = 0;

	CHECK_CODE(dialing_connect(localhost(*(int *)port), TIME_MS, &fd, &err), CODE_OK);
	CHECK_NUM(getsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &is_on, &(socklen_t){ sizeof is_on }), 0);
	CHECK_NUM(getsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, &(socklen_t){ sizeof idle_s }), 0);
	CHECK(is_on && idle_s == 15);
	close(fd);
}

TEST(an_idle_connection_is_probed)
{
	int listener, port = listen_at(AF_INET, 0, 8, &listener);

	run_in_task(dial_in_a_task, &port);
	close(listener);
}

static void dial_with_small_packets(void *port)
{
	struct err err = { 0 };
	int fd;

	CHECK_CODE(dialing_connect_small("a:b:", TIME_MS, &fd, &err), CODE_UNAVAILABLE);
	CHECK_CODE(dialing_connect_small(localhost(*(int *)port), TIME_MS, &fd, &err), CODE_OK);
	close(fd);
}

TEST(the_server_sends_small_packets_too)
{
	int listener, port = listen_at(AF_INET, 0, 8, &listener), accepted, segment = 0;

	run_in_task(dial_with_small_packets, &port);
	accepted = accept(listener, NULL, NULL);
	CHECK_NUM(getsockopt(accepted, IPPROTO_TCP, TCP_MAXSEG, &segment, &(socklen_t){ sizeof segment }), 0);
	CHECK(segment > 0 && segment <= 1024);
	close(accepted);
	close(listener);
}

TEST(an_address_that_swallows_packets_is_not_waited_for)
{
	int dead, live, fillers[FILLERS], port = listen_at(AF_INET6, 0, 0, &dead);
	struct fixture f;

	while (listen_at(AF_INET, port, 8, &live) != port) { /* another process has the same port for IPv4 */
		close(dead);
		port = listen_at(AF_INET6, 0, 0, &dead);
	}
	fill(port, fillers);
	dial(&f, localhost(port));
	CHECK(f.fd >= 0);
	for (int i = 0; i < FILLERS; i++)
		close(fillers[i]);
	close(f.fd);
	close(dead);
	close(live);
}

TEST(refused_is_what_all_addresses_refuse)
{
	struct fixture f;
	int listener, port = listen_at(AF_INET, 0, 8, &listener);

	close(listener);
	dial(&f, localhost(port));
	CHECK_NUM(f.fd, -1);
	CHECK_NUM(f.number, ECONNREFUSED);
	CHECK_STR(f.why, "connection refused");
}

TEST(what_is_no_address_is_told_later)
{
	struct fixture f;

	dial(&f, "nowhere");
	CHECK_NUM(f.number, EINVAL);
	CHECK_STR(f.why, "address \"nowhere\" is not in the form HOST:PORT");
}

TEST(who_has_cancelled_hears_nothing)
{
	struct fixture f = { .loop = loop_new("dialing") };
	char named[256] = "";
	int listener, port = listen_at(AF_INET, 0, 8, &listener);
	struct dialing *dialing = dialing_start(f.loop, localhost(port), TIME_MS, done, &f);

	gethostname(named, sizeof named - 3);
	strcat(named, ":1");

	loop_turn(f.loop);
	if (f.calls == 0)
		dialing_cancel(dialing);
	dialing_cancel(dialing_start(f.loop, named, TIME_MS, done, &f)); /* its look-up goes on alone */
	loop_stop(f.loop);
	loop_run(f.loop);
	loop_free(f.loop);
	CHECK(f.calls == 0 || f.fd >= 0);
	if (f.calls > 0)
		close(f.fd);
	close(listener);
}
