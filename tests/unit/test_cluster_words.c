/* SPDX-License-Identifier: Apache-2.0 */
/* What three replicas say of themselves and to each other: who has applied an index, who knows a kind of command, whose
 * clock is right. */
#include "lib/trio.h"

#include "raft/admission.h"
#include "raft/clocks.c"

static uint64_t newest(struct trio *trio)
{
	uint64_t index = 0;

	for (int i = 0; i < NODES; i++) {
		struct replica_view view;

		if (trio->nodes[i].replica == NULL)
			continue;
		replica_view(trio->nodes[i].replica, &view);
		index = view.applied > index ? view.applied : index;
	}
	return index;
}

static void await_all(struct errand *errand)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *pending;

	errand->code = replica_await_all(errand->replica, (uint64_t)errand->n, clock_mono_ms() + WAIT_MS, arena, &pending, &errand->err);
	snprintf(errand->text, sizeof errand->text, "%s", pending == NULL ? "" : pending);
}

static void await_ports(struct errand *errand)
{
	errand->code = replica_await_ports(errand->replica, (uint64_t)errand->n, clock_mono_ms() + 2500, &errand->err);
	snprintf(errand->text, sizeof errand->text, "%s", errand->err.text);
	errand->code = CODE_OK;
}

/* What every member that answers says of itself is known to all within some seconds. */
static void await_census(struct server *node, size_t heard)
{
	for (int64_t end_ms = clock_mono_ms() + WAIT_MS;; usleep(20000)) {
		OWN_STRUCT(arena) arena = arena_new();
		struct replica_member *facts;
		size_t n = replica_members(node->replica, arena, &facts), good = 0;

		CHECK_NUM(n, NODES);
		for (size_t i = 0; i < n; i++)
			good += facts[i].heard_ms > 0 && facts[i].holds_ports &&
				facts[i].features == store_features() && facts[i].applied > 0 && facts[i].up &&
				llabs(facts[i].clock_ahead_ms) < 1000; /* a report that takes longer is dropped */
		if (good == heard)
			return;
		CHECK(clock_mono_ms() < end_ms);
	}
}

SLOW_TEST(v6_members_are_waited_for_and_those_that_are_not_are_named)
{
	struct errand all = { .fn = await_all }, ports = { .fn = await_ports };
	struct trio trio;

	make_trio(&trio);
	for (int i = 0; i < NODES; i++)
		replica_set_ports(trio.nodes[i].replica, true);
	for (int i = 0; i < NODES; i++)
		await_census(&trio.nodes[i], NODES);
	all.n = ports.n = (int)newest(&trio);
	for (int i = 0; i < NODES; i++) {
		all.replica = ports.replica = trio.nodes[i].replica;
		run(&all);
		CHECK_STR(all.text, "");
		run(&ports);
		CHECK_STR(ports.text, "");
	}
	stop(&trio.nodes[2]);
	all.replica = ports.replica = trio.nodes[await_leader(&trio)].replica;
	run(&all);
	CHECK_STR(all.text, "n3");
	run(&ports); /* its process is dead: it holds no port */
	CHECK_STR(ports.text, "");
	start(&trio.nodes[2]);
	started(&trio.nodes[2]);
	run(&(struct errand){ .replica = trio.nodes[2].replica, .fn = barrier });
	all.n = (int)newest(&trio);
	run(&all);
	CHECK_STR(all.text, ""); /* it holds no port yet, and has applied it */
	stand_still(&trio.nodes[2], true);
	run(&(struct errand){ .replica = all.replica, .fn = make_entry, .n = 1 });
	all.n = (int)newest(&trio);
	run(&all);
	CHECK_STR(all.text, "n3"); /* it answers, and has not */
	stand_still(&trio.nodes[2], false);
	end_trio(&trio);
}

TEST(v13_nothing_is_pruned_while_time_is_doubtful)
{
	struct server node;
	struct err err = { 0 };

	make_node(&node, 1);
	start(&node);
	started(&node);
	CHECK_CODE(replica_may_prune(node.replica, &err), CODE_OK);
	pthread_mutex_lock(&node.replica->lock);
	clocks_applied(node.replica, 60 * 1000, 0);
	CHECK_NUM(node.replica->clocks->stepped_ms, 0); /* it stood still */
	clocks_applied(node.replica, 60 * 1000 + 1, 0);
	pthread_mutex_unlock(&node.replica->lock);
	CHECK_CODE(replica_may_prune(node.replica, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "the cluster time was set back") != NULL);
	pthread_mutex_lock(&node.replica->lock);
	node.replica->clocks->stepped_ms -= CLOCK_STEP_MS;
	pthread_mutex_unlock(&node.replica->lock);
	CHECK_CODE(replica_may_prune(node.replica, &err), CODE_OK);
	stop(&node);
	node_close(node.home);
}

/* No member that answers has it: this node itself has not, and says so. */
TEST(v6_what_is_not_here_is_awaited_nowhere)
{
	struct errand errand;
	struct server node;

	make_node(&node, 1);
	start(&node);
	started(&node);
	errand = (struct errand){ .replica = node.replica, .fn = await_ports, .n = 1000 };
	run(&errand);
	CHECK(strstr(errand.text, "node 'n1' has not reached revision 1000") != NULL);
	stop(&node);
	node_close(node.home);
}
