/* SPDX-License-Identifier: Apache-2.0 */
/* The order in which an overloaded API loop starts its handshakes. */
#include "api/handshake_queue.h"
#include "lib/test.h"

#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CLIENTS = 400, FLOOD = 1, OTHER = 2 };

static struct handshake_queue queue = { .watcher = -1 };
static struct client {
	struct waiting_socket waiting;
	int fd;
	bool was_dropped;
} clients[CLIENTS];
static int n_clients;

static void reset(void)
{
	struct err err = { 0 };

	while (n_clients > 0) {
		n_clients--;
		close(clients[n_clients].fd);
		close(clients[n_clients].waiting.socket.fd);
	}
	handshake_queue_done(&queue);
	CHECK_CODE(handshake_queue_init(&queue, &err), CODE_OK);
}

static int arrive(uint8_t address, const char *hello, int64_t now_ms)
{
	struct client *client = &clients[n_clients];
	int fds[2];

	CHECK_NUM(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
	CHECK_NUM(write(fds[1], hello, strlen(hello)), strlen(hello));
	*client = (struct client){ .waiting.socket = { .fd = fds[0], .from.ip = { address } }, .fd = fds[1] };
	handshake_queue_add(&queue, &client->waiting, now_ms);
	return n_clients++;
}

static int next(int64_t now_ms)
{
	struct waiting_socket *waiting = handshake_queue_next(&queue, false, now_ms);

	return waiting != NULL ? (int)((struct client *)waiting - clients) : -1;
}

static int turns_until(int client, int64_t now_ms)
{
	int turns = 1;

	for (int taken; (taken = next(now_ms)) != client; turns++)
		CHECK(taken >= 0);
	return turns;
}

static void drop(struct waiting_socket *waiting)
{
	((struct client *)waiting)->was_dropped = true;
}

TEST(a_short_queue_keeps_the_order_of_arrival)
{
	reset();
	for (int i = 0; i < 10; i++)
		arrive(FLOOD, "hello", 1000);
	for (int i = 0; i < 10; i++)
		CHECK_NUM(next(i < 5 ? 1000 : 1500), i);
	CHECK_NUM(next(1500), -1);
	CHECK(handshake_queue_is_empty(&queue));
}

static void leave(int client, int64_t now_ms)
{
	shutdown(clients[client].fd, SHUT_WR);
	handshake_queue_sweep(&queue, now_ms, drop);
	CHECK(clients[client].was_dropped);
}

TEST(a_queue_that_is_behind_serves_the_newest_first_only_while_clients_give_up)
{
	reset();
	for (int i = 0; i < 10; i++)
		arrive(FLOOD, "hello", 1000 + 100 * i);
	leave(arrive(FLOOD, "health check", 1900), 1950);
	CHECK_NUM(next(1950), 0);
	CHECK_NUM(handshake_queue_delay_ms(&queue, false, 3000), 1900);
	CHECK_NUM(handshake_queue_delay_ms(&queue, true, 3000), 0);
	CHECK_NUM(next(3000), 1);
	leave(2, 3000);
	CHECK_NUM(next(3000), 9);
	CHECK_NUM(next(7999), 8);
	CHECK_NUM(next(8000), 3);
}

TEST(another_address_and_an_administrator_pass_a_flood)
{
	int other, administrator;

	reset();
	for (int i = 0; i < 50; i++)
		arrive(FLOOD, "hello", 1000);
	other = arrive(OTHER, "hello", 1000);
	assert_in_range(turns_until(other, 1100), 1, 4);
	administrator = arrive(FLOOD, "hello with " TLS_INTERACTIVE, 1100);
	for (int i = 0; i < 40; i++)
		arrive(FLOOD, "hello", 1100);
	assert_in_range(turns_until(administrator, 5000), 1, 2);
}

TEST(only_an_administrator_passes_a_pause)
{
	int administrator;

	reset();
	arrive(FLOOD, "hello", 1000);
	administrator = arrive(FLOOD, TLS_INTERACTIVE, 1000);
	arrive(OTHER, "hello", 1100);
	CHECK(handshake_queue_next(&queue, true, 1100) == &clients[administrator].waiting);
	CHECK(handshake_queue_next(&queue, true, 1100) == NULL);
	CHECK_NUM(next(1100), 0);
}

TEST(a_flood_that_claims_to_be_interactive_gains_only_a_few_turns)
{
	reset();
	for (int i = 0; i < 90; i++)
		arrive(FLOOD, TLS_INTERACTIVE, 1000);
	assert_in_range(turns_until(arrive(OTHER, TLS_INTERACTIVE, 1000), 1100), 1, 10);
}

TEST(clients_that_have_left_or_waited_too_long_are_dropped)
{
	reset();
	for (int i = 0; i < CLIENTS; i++)
		arrive(FLOOD, "hello", 1000);
	for (int i = 0; i < CLIENTS; i += 2)
		shutdown(clients[i].fd, SHUT_WR);
	while (!handshake_queue_sweep(&queue, 2000, drop))
		;
	for (int i = 0; i < CLIENTS; i++)
		CHECK_NUM(clients[i].was_dropped, i % 2 == 0);
	CHECK_NUM(next(2000), CLIENTS - 1);
	while (!handshake_queue_sweep(&queue, 121000, drop))
		;
	CHECK(clients[1].was_dropped);
	CHECK(handshake_queue_is_empty(&queue));
}

TEST(an_administrator_whose_hello_comes_late_passes_a_flood)
{
	int administrator;

	reset();
	for (int i = 0; i < 10; i++)
		arrive(FLOOD, "hello", 1000);
	administrator = arrive(FLOOD, "PROXY header", 1000);
	for (int i = 0; i < 40; i++)
		arrive(FLOOD, "hello", 1000);
	handshake_queue_sweep(&queue, 1100, drop);
	CHECK(write(clients[administrator].fd, TLS_INTERACTIVE, strlen(TLS_INTERACTIVE)) > 0);
	handshake_queue_sweep(&queue, 1200, drop);
	assert_in_range(turns_until(administrator, 5000), 1, 2);
}

TEST(a_socket_that_has_had_its_turn_is_not_dropped)
{
	reset();
	arrive(FLOOD, "hello", 1000);
	CHECK_NUM(next(1100), 0);
	shutdown(clients[0].fd, SHUT_WR);
	handshake_queue_sweep(&queue, 1200, drop);
	CHECK(!clients[0].was_dropped);
}

TEST(a_sweep_drops_a_limited_number_of_sockets)
{
	reset();
	for (int i = 0; i <= HANDSHAKE_DROPS_MAX; i++)
		shutdown(clients[arrive(FLOOD, "hello", 1000)].fd, SHUT_WR);
	CHECK(!handshake_queue_sweep(&queue, 1100, drop));
	CHECK(!handshake_queue_is_empty(&queue));
	CHECK(handshake_queue_sweep(&queue, 1100, drop));
	CHECK(handshake_queue_is_empty(&queue));
}

TEST(that_limit_also_holds_for_sockets_that_have_waited_too_long)
{
	reset();
	for (int i = 0; i <= HANDSHAKE_DROPS_MAX; i++)
		arrive(FLOOD, "", 1000); /* data would count against the limit, too */
	CHECK(!handshake_queue_sweep(&queue, 121000, drop));
	CHECK(!handshake_queue_is_empty(&queue));
	CHECK(handshake_queue_sweep(&queue, 121000, drop));
	CHECK(handshake_queue_is_empty(&queue));
}

TEST(a_flood_is_shed_first_and_an_administrator_never)
{
	int other, administrator;

	reset();
	other = arrive(OTHER, "hello", 1000);
	administrator = arrive(FLOOD, TLS_INTERACTIVE, 1000);
	arrive(FLOOD, "hello", 1000);
	arrive(FLOOD, "hello", 1000);
	handshake_queue_sweep(&queue, 1100, drop);
	CHECK(handshake_queue_shed(&queue, false, 1999) == NULL);
	CHECK(handshake_queue_shed(&queue, true, 1100) == &clients[2].waiting);
	CHECK(handshake_queue_shed(&queue, false, 2000) == &clients[3].waiting);
	CHECK(handshake_queue_shed(&queue, false, 2000) == &clients[other].waiting);
	CHECK(handshake_queue_shed(&queue, false, 2000) == NULL);
	CHECK_NUM(next(2000), administrator);
}

TEST(agents_whose_svids_expire_soonest_get_their_handshakes_first)
{
	static const char *const hellos[] = { "hello",        "hello",        TLS_URGENT,     TLS_URGENT "9",
					      TLS_URGENT "/", TLS_URGENT "1", TLS_URGENT "5", TLS_URGENT "2" };
	static const int order[] = { 0, 6, 7, 5, 1, 2, 3, 4, -1 };

	reset();
	for (size_t i = 0; i < sizeof hellos / sizeof hellos[0]; i++)
		arrive(FLOOD, hellos[i], 1000);
	for (size_t i = 0; i < sizeof order / sizeof order[0]; i++)
		CHECK_NUM(next(1100), order[i]);
}

TEST(a_flood_that_claims_to_be_urgent_starves_nobody)
{
	int neighbor, other;

	reset();
	arrive(FLOOD, "hello", 1000);
	neighbor = arrive(FLOOD, "hello", 1000);
	for (int i = 0; i < 90; i++)
		arrive(FLOOD, TLS_URGENT "5", 1000);
	other = arrive(OTHER, "hello", 1000);
	assert_in_range(turns_until(other, 1100), 1, 4);
	assert_in_range(turns_until(neighbor, 1100), 1, 4);
}
