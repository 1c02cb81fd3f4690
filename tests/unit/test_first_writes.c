/* SPDX-License-Identifier: Apache-2.0 */
/* When an API loop pauses its handshakes for the writes of new connections. */
#include "api/call/first_writes.h"
#include "lib/test.h"

enum { MANY = 32, START_MS = 50000 };

static struct first_writes *writes;
static struct first_write pending[2 * MANY];
static int n_pending;

static void reset(void)
{
	first_writes_free(writes);
	writes = first_writes_new();
	n_pending = 0;
}

static void connect_and_write(int n, int64_t accepted_ms, int64_t now_ms)
{
	while (n-- > 0)
		first_writes_begin(writes, &pending[n_pending++], &(int64_t){ accepted_ms }, now_ms);
}

TEST(handshakes_pause_while_many_first_writes_are_late)
{
	reset();
	connect_and_write(MANY - 1, START_MS, START_MS);
	CHECK(!first_writes_are_behind(writes, START_MS + 500));
	connect_and_write(1, START_MS, START_MS);
	CHECK(!first_writes_are_behind(writes, START_MS + 99));
	CHECK(first_writes_are_behind(writes, START_MS + 100));
	first_writes_end(writes, &pending[0], true, START_MS + 200);
	CHECK(!first_writes_are_behind(writes, START_MS + 200));
}

TEST(writes_that_have_stopped_do_not_pause_handshakes)
{
	reset();
	connect_and_write(2 * MANY, START_MS, START_MS);
	CHECK(first_writes_are_behind(writes, START_MS + 999));
	CHECK(!first_writes_are_behind(writes, START_MS + 1000));
	first_writes_end(writes, &pending[0], false, START_MS + 2000); /* a timeout is no progress */
	CHECK(!first_writes_are_behind(writes, START_MS + 2000));
	first_writes_end(writes, &pending[1], true, START_MS + 3000);
	CHECK(first_writes_are_behind(writes, START_MS + 3999));
	CHECK(!first_writes_are_behind(writes, START_MS + 4000));
}

TEST(writes_of_established_connections_do_not_pause_handshakes)
{
	int64_t accepted_ms = START_MS;

	reset();
	connect_and_write(MANY, START_MS - 10000, START_MS);
	while (n_pending < 2 * MANY) /* on one new connection */
		first_writes_begin(writes, &pending[n_pending++], &accepted_ms, START_MS);
	CHECK(!first_writes_are_behind(writes, START_MS + 500));
	while (n_pending > 0)
		first_writes_end(writes, &pending[--n_pending], true, START_MS + 500);
	connect_and_write(MANY, START_MS + 500, START_MS + 500);
	CHECK(first_writes_are_behind(writes, START_MS + 600));
}

TEST(renewals_are_batched_only_while_handshakes_wait_longer)
{
	CHECK_NUM(first_writes_batch_delay_ms(-5000, 7010), 0);
	CHECK_NUM(first_writes_batch_delay_ms(250, 7010), 0);
	for (int64_t wall_ms = 7000; wall_ms < 7250; wall_ms++)
		CHECK_NUM(wall_ms + first_writes_batch_delay_ms(2000, wall_ms), 7250);
}
