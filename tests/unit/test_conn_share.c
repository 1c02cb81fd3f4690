/* SPDX-License-Identifier: Apache-2.0 */
/* The division of the open file limit, and the choice of the connection to evict. */
#include "net/conn_share.h"

#include "base/clock.h"
#include "lib/test.h"
#include "net/conn.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/fixture.h"

enum { FILES = 256, SHARE = FILES / 16 };

static int64_t now_ms = 1000;

static int64_t read_clock(void *ctx __attribute__((unused)))
{
	return now_ms;
}

static void limit_files(rlim_t files)
{
	static const struct clock clock = { read_clock, read_clock };
	struct rlimit limit;

	clock_use(&clock);
	getrlimit(RLIMIT_NOFILE, &limit);
	limit.rlim_cur = files;
	CHECK_NUM(setrlimit(RLIMIT_NOFILE, &limit), 0);
}

struct accepted {
	int near, far;
	struct conn_slot *slot;
};

/* A connection to the bundle endpoint from 127.0.0.`host`. */
static struct accepted from_host(int host)
{
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr = { htonl(INADDR_LOOPBACK) } }, source = at;
	int listener = socket(AF_INET, SOCK_STREAM, 0);
	struct accepted conn = { .far = socket(AF_INET, SOCK_STREAM, 0) };
	socklen_t len = sizeof at;

	source.sin_addr.s_addr = htonl(INADDR_LOOPBACK - 1 + (uint32_t)host);
	CHECK(bind(listener, (struct sockaddr *)&at, len) == 0 && listen(listener, 1) == 0);
	CHECK_NUM(getsockname(listener, (struct sockaddr *)&at, &len), 0);
	CHECK_NUM(bind(conn.far, (struct sockaddr *)&source, len), 0);
	CHECK_NUM(connect(conn.far, (struct sockaddr *)&at, len), 0);
	conn.near = accept(listener, NULL, NULL);
	close(listener);
	now_ms++;
	conn.slot = conn_share_add(SHARE_BUNDLE, conn.near);
	return conn;
}

/* A connection to the admin socket, from this process or from a new one. */
static struct accepted from_process(bool is_other)
{
	struct sockaddr_un at = { .sun_family = AF_UNIX };
	int listener = socket(AF_UNIX, SOCK_STREAM, 0);
	struct accepted conn = { .far = socket(AF_UNIX, SOCK_STREAM, 0) };

	snprintf(at.sun_path, sizeof at.sun_path, "%s/share.sock", test_dir());
	unlink(at.sun_path);
	CHECK(bind(listener, (struct sockaddr *)&at, sizeof at) == 0 && listen(listener, 1) == 0);
	if (!is_other)
		CHECK_NUM(connect(conn.far, (struct sockaddr *)&at, sizeof at), 0);
	else if (fork() == 0)
		_exit(connect(conn.far, (struct sockaddr *)&at, sizeof at));
	else
		wait(NULL);
	conn.near = accept(listener, NULL, NULL);
	close(listener);
	now_ms++;
	conn.slot = conn_share_add(SHARE_ADMIN, conn.near);
	return conn;
}

static bool is_evicted(const struct accepted *conn)
{
	return poll(&(struct pollfd){ conn->near, POLLIN, 0 }, 1, 0) == 1;
}

/* Checks which connection was evicted (-1: none), and closes all. */
static void check_victim(struct accepted *conns, int n, int victim)
{
	for (int i = 0; i < n; i++) {
		CHECK_NUM(is_evicted(&conns[i]), i == victim);
		conn_slot_free(conns[i].slot);
		close(conns[i].near);
		close(conns[i].far);
	}
}

TEST(the_shares_leave_descriptors_for_the_data_directory)
{
	static const size_t limits[] = { 128, 256, 700, 1024, 4096 };

	for (size_t i = 0; i < sizeof limits / sizeof limits[0]; i++) {
		size_t sum = 0;

		limit_files(limits[i]);
		for (enum conn_share share = 0; share < SHARES; share++) {
			CHECK(conn_share_max(share) >= 4);
			sum += conn_share_max(share);
		}
		CHECK_NUM(limits[i] - sum, limits[i] < 4096 ? limits[i] / 8 * 3 + 16 : 512);
		CHECK(conn_share_max(SHARE_API) + 16 > limits[i] / 3);
	}
}

TEST(the_address_with_the_most_connections_loses_its_quietest)
{
	struct accepted conns[SHARE + 1];

	limit_files(FILES);
	for (int i = 0; i < SHARE; i++)
		conns[i] = from_host(i < 2 ? 1 : 2);
	now_ms += 10000;
	conn_slot_touch(conns[2].slot);
	conns[SHARE] = from_host(3);
	CHECK_NUM(conn_share_wait_ms(SHARE_BUNDLE), 0);
	check_victim(conns, SHARE + 1, 3);
}

TEST(a_burst_of_different_clients_waits_until_one_is_idle)
{
	struct accepted conns[SHARE + 1];

	limit_files(FILES);
	for (int i = 0; i <= SHARE; i++)
		conns[i] = from_host(1 + i);
	CHECK(conn_share_wait_ms(SHARE_BUNDLE) > 0);
	CHECK(!is_evicted(&conns[0]));
	now_ms += 500;
	CHECK_NUM(conn_share_wait_ms(SHARE_BUNDLE), 0);
	check_victim(conns, SHARE + 1, 0);
}

TEST(evicted_connections_count_until_they_are_closed)
{
	struct accepted conns[SHARE + 2];

	limit_files(FILES);
	for (int i = 0; i < SHARE + 2; i++)
		conns[i] = from_host(1);
	CHECK(conn_share_wait_ms(SHARE_BUNDLE) > 0);
	check_victim(conns, 1, 0);
	CHECK_NUM(conn_share_wait_ms(SHARE_BUNDLE), 0);
	check_victim(conns + 1, SHARE + 1, 0);
}

TEST(a_call_protects_its_connection_unless_one_process_has_most)
{
	static const struct {
		bool busy_are_others, newcomer_is_other;
		int victim;
	} cases[] = { { false, false, SHARE }, { false, true, 0 }, { true, true, -1 } };

	limit_files(FILES);
	for (size_t row = 0; row < sizeof cases / sizeof cases[0]; row++) {
		struct accepted conns[SHARE + 1];

		for (int i = 0; i < SHARE; i++) {
			conns[i] = from_process(cases[row].busy_are_others);
			conn_slot_set_busy(conns[i].slot, true);
		}
		now_ms += 10000;
		conns[SHARE] = from_process(cases[row].newcomer_is_other);
		check_victim(conns, SHARE + 1, cases[row].victim);
	}
}

TEST(a_connection_that_cannot_be_set_up_is_logged)
{
	struct conn_options options = { .fd = open("/dev/null", O_RDONLY) }; /* cannot be polled */
	struct conn_pool *pool;
	struct conn *conn;

	clock_use(NULL);
	dir = test_dir();
	arena = arena_new();
	loop = loop_new("share");
	pool = conn_pool_new(loop);
	CHECK_CODE(log_open(&(struct log_options){ .level = LOG_WARN, .file = path_of("log") }, &err), CODE_OK);
	options.slot = conn_share_add(SHARE_PLUGINS, options.fd);
	CHECK_CODE(conn_open(pool, &options, &conn, &err), CODE_INTERNAL);
	AWAIT(logged("Failed to set up an accepted connection") && logged("listener=\"plugin socket\""));
	loop_free(loop);
	conn_pool_free(pool);
	arena_free(arena);
}
