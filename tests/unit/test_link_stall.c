/* SPDX-License-Identifier: Apache-2.0 */
/* Connections that are open but pass nothing, and clients that crowd the peer port. */
#include "lib/link_nodes.h"

#include "base/fault.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>

enum { STALL_MS = 100 };

static struct link_status status_of(const struct node *from, const struct node *to)
{
	struct link_status status;

	CHECK(link_status(from->links, (uint64_t)(to - nodes), &status));
	return status;
}

/* Drops all packets of the connections that now exist to that port. TCP's own timeouts are turned off. */
static void black_hole(int port)
{
	/* No packet has this TTL. A socket filter would need CAP_NET_ADMIN on new kernels. */
	const int ttl = 255, off = 0;

	for (int fd = 3; fd < 512; fd++) {
		struct sockaddr_in here = { 0 }, there = { 0 };
		socklen_t n_here = sizeof here, n_there = sizeof there;

		if (getsockname(fd, (struct sockaddr *)&here, &n_here) != 0 || here.sin_family != AF_INET ||
		    getpeername(fd, (struct sockaddr *)&there, &n_there) != 0 ||
		    (ntohs(here.sin_port) != port && ntohs(there.sin_port) != port))
			continue;
		CHECK(setsockopt(fd, IPPROTO_IP, IP_MINTTL, &ttl, sizeof ttl) == 0);
		CHECK(setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &off, sizeof off) == 0);
		CHECK(setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &off, sizeof off) == 0);
	}
}

TEST(a_stuck_connection_is_replaced)
{
	struct node *a, *b;

	fault_number_set("link.stall_ms", STALL_MS);
	two_up(&a, &b);
	black_hole(b->port);
	CHECK(send_number(a, b, 7, 100, false));
	UNTIL(a->ups == 2);
	CHECK_NUM(status_of(a, b).replaced, 1);
	CHECK_NUM(a->deads + b->deads + a->refusals + b->refusals, 0);
	CHECK(send_number(a, b, 0, 100, false));
	UNTIL(b->messages == 1);
	CHECK_NUM(b->bad_order, 0);
	stop_all();
}

TEST(a_frozen_peer_keeps_its_connection)
{
	struct node *a, *b;

	fault_number_set("link.stall_ms", STALL_MS);
	two_up(&a, &b);
	CHECK(send_number(a, b, 0, 100, false));
	UNTIL_TURNING(loop_turn(a->loop), status_of(a, b).unanswered_ms > 8 * STALL_MS);
	CHECK(status_of(a, b).up);
	UNTIL(b->messages == 1 && status_of(a, b).unanswered_ms == 0);
	CHECK_NUM(a->downs, 0);
	stop_all();
}

static int connect_from(const char *source, int port)
{
	struct sockaddr_in from = { .sin_family = AF_INET }, to = { .sin_family = AF_INET };
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

	inet_pton(AF_INET, source, &from.sin_addr);
	inet_pton(AF_INET, "127.0.0.1", &to.sin_addr);
	to.sin_port = htons((uint16_t)port);
	CHECK(bind(fd, (struct sockaddr *)&from, sizeof from) == 0);
	CHECK(connect(fd, (struct sockaddr *)&to, sizeof to) == 0);
	return fd;
}

static bool is_closed(int fd)
{
	char byte;

	return recv(fd, &byte, 1, MSG_DONTWAIT) == 0;
}

TEST(a_noisy_client_displaces_only_its_own_connections)
{
	struct node *a = node(1);
	int slow_member = connect_from("127.0.0.2", a->port), noise[70];

	for (size_t i = 0; i < sizeof noise / sizeof noise[0]; i++)
		noise[i] = connect_from("127.0.0.3", a->port);
	UNTIL(is_closed(noise[0]));
	CHECK(!is_closed(slow_member));
	close(slow_member);
	for (size_t i = 0; i < sizeof noise / sizeof noise[0]; i++)
		close(noise[i]);
	stop_all();
}
